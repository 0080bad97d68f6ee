//! Runs retention over all repositories, on a schedule or on request.

use std::sync::Arc;
use std::time::Duration;

use roadstead_cluster::metadata::import;
use roadstead_cluster::retention::{self, Expiry, Now};
use roadstead_cluster::{policy, read, unix_ms};
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::metadata::ApplyRetention;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::policy::{Policy, RetentionTotals};
use roadstead_proto::rpc::state::import::Phase;
use tokio::time::{Instant, sleep};

use super::limits::{COMMAND_PAUSE, POLL_INTERVAL, REMOVALS_PER_COMMAND, REPOSITORIES_PER_PAGE};
use super::{Policies, acting_as};
use crate::error::{Refused, RegistryError, Source, outcome};
use crate::registry::limits::PULLS_FLUSH_INTERVAL;
use crate::runtime::leader::LeaderWorker;

/// One pass over the repositories, in name order.
#[derive(Debug)]
pub(crate) struct Pass {
    policies: Policies,
    document: Arc<Policy>,
    filter: Option<RepositoryGlob>,
    page: std::vec::IntoIter<String>,
    last: Option<String>,
}

impl Pass {
    pub(crate) fn new(
        policies: Policies,
        document: Policy,
        filter: Option<RepositoryGlob>,
    ) -> Self {
        Self {
            policies,
            document: document.into(),
            filter,
            page: Vec::new().into_iter(),
            last: None,
        }
    }

    /// The next repository that has expired tags, and those tags.
    pub(crate) async fn next(&mut self) -> Result<Option<(String, Vec<Expiry>)>, RegistryError> {
        while let Some(name) = self.next_repository().await? {
            if self.filter.as_ref().is_none_or(|glob| glob.matches(&name))
                && retention::rule_for(&self.document, &name).is_some()
            {
                let expired = self.plan(name.clone()).await?;
                if !expired.is_empty() {
                    return Ok(Some((name, expired)));
                }
            }
        }
        Ok(None)
    }

    async fn next_repository(&mut self) -> Result<Option<String>, RegistryError> {
        if self.page.len() == 0 && !self.document.retention.is_empty() {
            tokio::task::yield_now().await;
            let last = self.last.as_deref();
            let page = self
                .policies
                .metadata
                .read(|view| read::repositories(view, last, REPOSITORIES_PER_PAGE));
            let names = page.await.map_err(RegistryError::metadata)?.items;
            self.last = names.last().cloned();
            self.page = names.into_iter();
        }
        Ok(self.page.next())
    }

    async fn plan(&self, repository: String) -> Result<Vec<Expiry>, RegistryError> {
        let metadata = self.policies.metadata.clone();
        let document = Arc::clone(&self.document);
        // Also a read barrier.
        let cluster_ms = metadata
            .cluster_time()
            .await
            .map_err(RegistryError::metadata)?;
        let now = Now {
            cluster_ms,
            unix_ms: unix_ms(),
        };
        let planned = tokio::task::spawn_blocking(move || {
            metadata.read_local(|view| retention::plan(view, &document, &repository, now))
        });
        let planned = planned
            .await
            .map_err(|error| RegistryError::Internal(error.into()))?;
        planned.map_err(RegistryError::metadata)
    }
}

impl Policies {
    /// Removes all expired tags, and reports the totals after each command.
    pub(crate) async fn run_retention(
        &self,
        progress: impl Fn(RetentionTotals),
    ) -> Result<RetentionTotals, RegistryError> {
        let mut totals = RetentionTotals::default();
        let stored = self.current().await?;
        let (revision, document) = (stored.revision, stored.policy.unwrap_or_default());
        self.check_may_remove(revision).await?;
        if document
            .retention
            .iter()
            .any(|rule| rule.keep_pulled_within_ms > 0)
        {
            // Lets every node record the pulls that preceded this run.
            sleep(2 * PULLS_FLUSH_INTERVAL).await;
        }
        let mut pass = Pass::new(self.clone(), document, None);
        while let Some((repository, expired)) = pass.next().await? {
            let mut expired = expired.into_iter();
            while expired.len() > 0 {
                let mut removals = Vec::new();
                while removals.len() < REMOVALS_PER_COMMAND
                    && let Some(expiry) = expired.next()
                {
                    removals.extend(expiry.removals);
                }
                let repository = repository.clone();
                let removed = self
                    .remove(ApplyRetention {
                        revision,
                        repository,
                        removals,
                    })
                    .await?;
                totals.tags += removed.tags;
                totals.manifests += removed.manifests;
                progress(totals);
                sleep(COMMAND_PAUSE).await;
            }
        }
        if totals.tags > 0 {
            tracing::info!(
                tags = totals.tags,
                manifests = totals.manifests,
                "retention run finished"
            );
        }
        Ok(totals)
    }

    async fn remove(&self, batch: ApplyRetention) -> Result<RetentionTotals, RegistryError> {
        self.check_may_remove(batch.revision).await?;
        let proposed = self.metadata.propose(Action::ApplyRetention(batch));
        let response = acting_as("retention")
            .scope(proposed)
            .await
            .map_err(RegistryError::metadata)?;
        let Outcome::Removed(removed) = outcome(response).map_err(Refused::other)? else {
            return Err(RegistryError::internal("unexpected response to retention"));
        };
        self.counts.removed_tags.inc_by(removed.tags);
        Ok(removed)
    }

    async fn check_may_remove(&self, revision: u64) -> Result<(), RegistryError> {
        let state = self.metadata.read(|view| {
            Ok((
                read::settings(view)?.unwrap_or_default(),
                policy::revision(view)?,
                import::state(view)?.phase(),
            ))
        });
        let (settings, current, import) = state.await.map_err(RegistryError::metadata)?;
        let reason = if settings.collection_paused {
            "retention does not run while garbage collection is paused; run `roadstead gc resume`"
        } else if settings.verify_due {
            "retention does not run until the store is verified; run `roadstead verify`"
        } else if (Phase::Images..Phase::Imported).contains(&import) {
            "retention does not run until the first import has finished"
        } else if current != revision {
            "the policy changed during the retention run; run it again"
        } else {
            return Ok(());
        };
        Err(RegistryError::CollectionStopped(reason.to_owned()))
    }
}

/// Runs retention at an interval. A policy change restarts the interval, so that the operator can
/// preview its effect.
pub(crate) struct Scheduler {
    policies: Policies,
    interval: Duration,
    revision: u64,
    since: Instant,
}

impl Scheduler {
    pub(crate) fn new(policies: Policies, interval: Duration) -> Self {
        Self {
            policies,
            interval,
            revision: 0,
            since: Instant::now(),
        }
    }
}

impl LeaderWorker for Scheduler {
    const NAME: &'static str = "retention";

    /// Gives other nodes time to record the pulls that they served without a leader.
    fn elected(&mut self) {
        self.since = Instant::now();
    }

    async fn step(&mut self) -> Result<Duration, Source> {
        let revision = self
            .policies
            .metadata
            .read_local(|view| policy::revision(view))?;
        if revision != self.revision {
            (self.revision, self.since) = (revision, Instant::now());
        } else if revision > 0 && self.since.elapsed() >= self.interval {
            match self.policies.run_retention(|_| ()).await {
                Ok(_) => {}
                Err(RegistryError::CollectionStopped(reason)) => {
                    tracing::info!(reason, "retention run skipped");
                }
                Err(error) => return Err(error.into()),
            }
            self.since = Instant::now();
        }
        Ok(POLL_INTERVAL)
    }
}
