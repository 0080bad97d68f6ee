//! The leader's two workers for each rule, and the progress that they record.

pub(crate) mod execute;
mod follow;
pub(crate) mod pass;
pub mod resume;

use roadstead_cluster::boxed;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use roadstead_base::error::{Source, outcome};
use roadstead_base::runtime::leader;
use roadstead_base::runtime::leader::LeaderWorker;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::metadata::PULL_RULE_CREDENTIAL;
use roadstead_cluster::metadata::events::notices;
use roadstead_cluster::{events, unix_ms};
use roadstead_config::Direction;
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{AdvanceCursor, OpenCursor};
use roadstead_proto::rpc::replication::Change;
use roadstead_proto::rpc::state::{Cursor, Notice, Reconciliation};
use roadstead_registry::audit::event_feed::Feed;
use roadstead_registry::audit::field;
use roadstead_remote::patiently;
use roadstead_storage::Backoff;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};

use self::follow::Follower;
use self::pass::{Pass, Tally};
use crate::limits::{POLL_INTERVAL, RETRY_MIN};
use crate::rule::forwarding::OTHER_PRODUCT;
use crate::rule::{Rule, forwarding};
use crate::{Error, REPLICATION_AGENT, cursor_name};

/// Runs the workers of a rule until the task is aborted or Raft stops.
pub(crate) async fn run(rule: Arc<Rule>, feed: Feed) {
    let metadata = rule.local.metadata();
    let follow = leader::run(metadata.clone(), Follower::new(Arc::clone(&rule), &feed));
    let reconcile = async {
        if !rule.config.is_manual {
            leader::run(metadata.clone(), Reconciler::new(Arc::clone(&rule))).await;
        }
    };
    tokio::join!(follow.boxed(), reconcile.boxed());
}

impl Rule {
    /// Compares both sites and repairs the target. Failures to copy are reported as changes.
    #[boxed]
    pub async fn reconcile(
        &self,
        is_dry_run: bool,
        listener: Option<mpsc::Sender<Change>>,
    ) -> Result<(), Source> {
        let is_requested = listener.is_some();
        let pass = Pass::run(&self.route, (is_dry_run, listener), |pass| {
            async move { pass.reconcile().await }.boxed()
        });
        if is_dry_run {
            pass.await;
            return Ok(());
        }
        let cursor = self.cursor().await?;
        if cursor.reconciliation.is_none() {
            // The initial copy counts as lag.
            self.record_behind(String::new()).await?;
        }
        let last = self
            .local
            .metadata()
            .read_local(|view| events::bounds(view))?
            .last;
        let tally = match is_requested {
            true => self.leading(pass.boxed()).await?,
            false => self.patiently_leading(pass.boxed(), true).await?,
        };
        self.record_forwarding(tally.error.is_none().then_some(last))
            .await?;
        match tally.error {
            Some(error) => self.record_failure(&tally.failed, error).await,
            None => {
                self.has_succeeded.notify_one();
                self.record(Reconciliation {
                    succeeded_unix_ms: unix_ms(),
                    ..Reconciliation::default()
                })
                .await
            }
        }
    }

    /// Stores where a rule's deletions begin and whom they go to, before its cursor moves on.
    ///
    /// Another product cannot show that a tag was pushed again, so the deletions up to `done` are not
    /// repeated there.
    pub(crate) async fn record_forwarding(&self, done: Option<u64>) -> Result<(), Source> {
        let (cursor, mut wanted) = self.local.metadata().read_local(|view| {
            let cursor = events::cursor(view, &cursor_name(self.name()))?;
            Ok((cursor, forwarding::of(view, &self.config)?))
        })?;
        wanted.peer = lock(&self.route.progress)
            .peer
            .clone()
            .unwrap_or(wanted.peer);
        if wanted.peer == OTHER_PRODUCT && self.config.deletes {
            wanted.after = wanted.after.max(done.unwrap_or(0));
        }
        if wanted.after == u64::MAX {
            wanted.after = unix_ms();
        }
        let is_changed = cursor.is_some_and(|it| it.forwarding.as_ref() != Some(&wanted));
        if is_changed {
            self.update(AdvanceCursor {
                forwarding: Some(wanted),
                ..AdvanceCursor::default()
            })
            .await?;
        }
        Ok(())
    }

    /// Like [`Self::leading`], but requests wait for the end of a rate limit, which the status may show.
    pub(crate) async fn patiently_leading(
        &self,
        work: BoxFuture<'_, Tally>,
        shows_limits: bool,
    ) -> Result<Tally, Source> {
        let (sender, mut limits) = watch::channel(String::new());
        let show = async {
            while limits.changed().await.is_ok() {
                let error = limits.borrow_and_update().clone();
                tracing::warn!(rule = self.name(), error, "replication is rate limited");
                if shows_limits {
                    self.report_failure("", &error).await?;
                    self.record_behind(error).await?;
                }
            }
            Ok::<_, Source>(())
        };
        Ok(tokio::try_join!(self.leading(patiently(sender, work).boxed()), show.boxed())?.0)
    }

    /// Abandons `work` when leadership moves or the rule changes, because other workers repeat it.
    async fn leading(&self, work: BoxFuture<'_, Tally>) -> Result<Tally, Source> {
        let deposed = async {
            while self.local.metadata().status().is_leader
                && matches!(self.obstacle().await, Ok(None))
            {
                sleep(POLL_INTERVAL).await;
            }
        };
        let context = match self.config.direction {
            Direction::Push => self.local.context(REPLICATION_AGENT),
            Direction::Pull => {
                let credential = format!("{PULL_RULE_CREDENTIAL}{}", self.config.name);
                self.local.context_with(REPLICATION_AGENT, credential)
            }
        };
        tokio::select! {
            result = context.scope(work) => {
                self.check_current()?;
                Ok(result)
            }
            () = deposed => Err("this node is no longer the leader, or no longer owns the store".into()),
        }
    }

    pub(crate) async fn cursor(&self) -> Result<Cursor, Source> {
        let (metadata, name) = (self.local.metadata(), cursor_name(&self.config.name));
        loop {
            if let Some(cursor) = metadata.read(|view| events::cursor(view, &name)).await? {
                return Ok(cursor);
            } else if self.version.is_some() {
                return Err(Error::Retired.into());
            }
            let response = metadata
                .propose(Action::OpenCursor(OpenCursor { name: name.clone() }))
                .await?;
            if outcome(response).is_err() {
                return Err(
                    "too many event log cursors; run `roadstead replication forget`".into(),
                );
            }
        }
    }

    async fn update(&self, update: AdvanceCursor) -> Result<(), Source> {
        let name = cursor_name(&self.config.name);
        self.local
            .metadata()
            .propose(Action::AdvanceCursor(AdvanceCursor { name, ..update }))
            .await?;
        Ok(())
    }

    pub(crate) async fn advance(&self, position: u64, error: String) -> Result<(), Source> {
        self.update(AdvanceCursor {
            position,
            error,
            ..AdvanceCursor::default()
        })
        .await
    }

    async fn record(&self, state: Reconciliation) -> Result<(), Source> {
        self.update(AdvanceCursor {
            reconciliation: Some(state),
            ..AdvanceCursor::default()
        })
        .await
    }

    async fn record_behind(&self, error: String) -> Result<(), Source> {
        let mut state = self.cursor().await?.reconciliation.unwrap_or_default();
        state.behind_since_unix_ms.get_or_insert_with(unix_ms);
        self.record(Reconciliation { error, ..state }).await
    }

    pub(crate) async fn record_failure(&self, image: &str, error: String) -> Result<(), Source> {
        self.needs_repair.store(true, Ordering::Relaxed);
        self.report_failure(image, &error).await?;
        self.record_behind(error).await
    }

    /// Tells webhooks of a failure, unless the rule has already failed in the same way.
    pub(crate) async fn report_failure(&self, image: &str, error: &str) -> Result<(), Source> {
        let (metadata, cursor) = (self.local.metadata(), self.cursor().await?);
        // Repeats of one failure can differ in a number, such as the seconds of a rate limit.
        let cause = |text: &str| {
            let cause = text.strip_prefix(image)?;
            Some(cause.replace(|it: char| it.is_ascii_digit(), ""))
        };
        let known = [
            cursor.error,
            cursor.reconciliation.unwrap_or_default().error,
        ];
        if known.iter().any(|it| cause(it) == cause(error)) {
            return Ok(());
        }
        let (name, reference) = image.split_once(['@', ':']).unwrap_or((image, ""));
        let source = name
            .parse::<RepositoryName>()
            .ok()
            .and(self.config.source_of(name));
        let repository = match self.config.direction {
            Direction::Push => source,
            Direction::Pull => source.map(|_| name.to_owned()),
        };
        let (digest, tag) = if image.contains('@') {
            (reference, "")
        } else {
            ("", reference)
        };
        let texts = [
            ("rule", self.name()),
            ("direction", self.config.direction.as_str()),
            ("error", error),
        ];
        let notice = Notice {
            action: notices::REPLICATION_FAILED.to_owned(),
            repository: repository.unwrap_or_default(),
            digest: digest.to_owned(),
            tag: tag.to_owned(),
            texts: texts.map(|(key, it)| (key.to_owned(), field(it))).into(),
            // Without a scope, only administrators learn of the rule and its remote.
            ..Notice::default()
        };
        metadata.propose(Action::RecordNotice(notice)).await?;
        Ok(())
    }
}

/// Reconciles after an election, after each interval, and with backoff after a failure.
struct Reconciler {
    rule: Arc<Rule>,
    finished: Option<Instant>,
    /// The number of consecutive repeats after a failure, and the delay before the next one.
    retries: u32,
    retry: Duration,
    /// The events that had left the log unprocessed at the previous step.
    dropped: u64,
}

impl Reconciler {
    fn new(rule: Arc<Rule>) -> Self {
        Self {
            rule,
            finished: None,
            retries: 0,
            retry: RETRY_MIN,
            dropped: 0,
        }
    }
}

impl LeaderWorker for Reconciler {
    const NAME: &'static str = "replication";
    const HAS_OWN_CONDITION: bool = true;

    fn elected(&mut self) {
        self.finished = None;
    }

    async fn step(&mut self) -> Result<Duration, Source> {
        if self.rule.obstacle().await?.is_some() {
            self.finished = None;
            return Ok(POLL_INTERVAL);
        }
        let (interval, needs_repair) = (self.rule.config.interval, &self.rule.needs_repair);
        let (metadata, name) = (
            self.rule.local.metadata(),
            cursor_name(&self.rule.config.name),
        );
        let cursor = metadata.read_local(|view| events::cursor(view, &name))?;
        let dropped = cursor.unwrap_or_default().dropped;
        if self.rule.follows_events() && std::mem::replace(&mut self.dropped, dropped) < dropped {
            needs_repair.store(true, Ordering::Relaxed);
            lock(&self.rule.route.progress).untagged_since = 0;
        }
        let delay = if needs_repair.load(Ordering::Relaxed) {
            self.retry.min(interval)
        } else {
            interval
        };
        if self.finished.is_none_or(|at| at.elapsed() >= delay) {
            let is_retry = needs_repair.swap(false, Ordering::Relaxed);
            self.retries = if is_retry {
                self.retries.saturating_add(1)
            } else {
                0
            };
            self.retry = Backoff::new(RETRY_MIN, interval).delay(self.retries);
            self.finished = None;
            self.rule.reconcile(false, None).await?;
            self.finished = Some(Instant::now());
            if !needs_repair.load(Ordering::Relaxed) {
                (self.retries, self.retry) = (0, RETRY_MIN);
            }
        }
        Ok(POLL_INTERVAL)
    }
}
