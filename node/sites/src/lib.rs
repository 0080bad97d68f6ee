//! A pair of sites. The state machine decides what each message changes; this crate carries the
//! messages, and has the use cases of `roadstead site`.

mod descriptions;
mod exchange;
mod levels;
mod limits;
pub mod metrics;
mod pairing;
mod promotion;
mod report;
mod status;
mod workers;

use roadstead_cluster::boxed;
use std::sync::Arc;

use roadstead_base::error::OperationError;
use roadstead_base::runtime::leader;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_cluster::metadata::pair;
use roadstead_cluster::{CommandError, Metadata, Opaque, read, unix_ms};
use roadstead_projects::Resources;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::sites::change_pair::Change;
use roadstead_proto::rpc::sites::{ChangePair, Pair, SiteStatus};
use roadstead_replication::{Replicator, Rule};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, SetOnce};
use tokio::time::{sleep, timeout};

use self::exchange::Failure;
use self::limits::{RETRY_DELAY, START_TIMEOUT};
use self::status::Assessment;

/// This node's handle to the pair.
#[derive(Debug, Clone)]
pub struct Sites {
    metadata: Metadata,
    resources: Opaque<Resources>,
    replicator: Replicator,
    descriptions: Arc<Mutex<descriptions::Wanted>>,
    has_started: Arc<SetOnce<()>>,
}

impl Sites {
    /// Starts the first exchange of this node, and the leader's workers.
    pub fn start(
        metadata: Metadata,
        resources: Resources,
        replicator: Replicator,
        runtime: &Handle,
    ) -> Self {
        let is_unpaired = matches!(metadata.read_rows(|view| pair::get(view)), Ok(None));
        let sites = Self {
            metadata: metadata.clone(),
            resources: Opaque::new(resources),
            replicator,
            descriptions: Arc::default(),
            has_started: Arc::new(SetOnce::new_with(is_unpaired.then_some(()))),
        };
        if !is_unpaired {
            runtime.spawn_boxed(sites.clone().catch_up());
        }
        let poller = workers::Poller::new(sites.clone());
        runtime.spawn_boxed(leader::run(metadata.clone(), poller));
        runtime.spawn_boxed(leader::run(metadata, workers::Comparer(sites.clone())));
        sites
    }

    /// Completes once this node knows what the other site has revoked while it was down, or has found
    /// that site silent. No login may be accepted before.
    #[boxed]
    pub async fn started(&self) {
        if !self.has_started.initialized() {
            Box::pin(self.has_started.wait()).await;
        }
    }

    async fn catch_up(self) {
        let attempts = async {
            while let Err(Failure::Local(_)) = self.exchange().await {
                sleep(RETRY_DELAY).await;
            }
        };
        if timeout(START_TIMEOUT, attempts).await.is_err() {
            tracing::warn!("serving without the latest accounts of the other site");
        }
        // Nothing else sets it.
        let _ = self.has_started.set(());
    }

    async fn pair(&self) -> Result<Option<Pair>, roadstead_cluster::Error> {
        Box::pin(self.metadata.read(|view| pair::get(view))).await
    }

    fn rule(&self, pair: &Pair) -> Option<Arc<Rule>> {
        self.replicator.rules(&pair.rule).pop()
    }

    async fn change(&self, change: Change) -> Result<(), CommandError> {
        let command = Box::new(ChangePair {
            change: Some(change),
        });
        Box::pin(self.metadata.execute(Action::ChangePair(command))).await
    }

    /// Contacts the other site, and describes the pair as it is then.
    async fn assess(&self) -> Result<Option<(Pair, Assessment)>, roadstead_cluster::Error> {
        if self.pair().await?.is_none() {
            return Ok(None);
        }
        let (pair, failure) = match self.exchange().await {
            Ok(pair) => (Some(pair), None),
            Err(failure) => (self.pair().await?, Some(failure)),
        };
        let Some(pair) = pair else {
            return Ok(None);
        };
        let own = self.report(&pair).await?;
        let assessment = status::assess(&pair, &own, failure.as_ref(), unix_ms());
        Ok(Some((pair, assessment)))
    }

    /// Returns the status, without the registry's URL.
    #[boxed]
    pub async fn status(&self) -> Result<SiteStatus, OperationError> {
        let (pair, found) = self.assess().await?.unwrap_or_default();
        let first = (self.metadata).read_local(|view| read::repositories(view, None, 1))?;
        let problems = found.problems.iter();
        Ok(SiteStatus {
            cluster_id: self.metadata.settings().await?.cluster_id,
            has_repositories: !first.items.is_empty(),
            registry_url: String::new(),
            problems: Vec::from_iter(problems.map(|it| format!("{}; {}", it.cause, it.remedy))),
            sites: found.sites,
            notes: found.notes,
            other_cluster_id: pair.other_cluster_id,
            rule: pair.rule,
            heard_at_unix_ms: pair.heard_at_unix_ms,
        })
    }
}
