//! The leader's two workers for each rule, and the progress that they record.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use roadstead_cluster::metadata::PULL_RULE_CREDENTIAL;
use roadstead_cluster::metadata::notices;
use roadstead_cluster::{events, unix_ms};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{AdvanceCursor, OpenCursor};
use roadstead_proto::rpc::replication::Change;
use roadstead_proto::rpc::state::{Cursor, Notice, Reconciliation};
use roadstead_storage::Backoff;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::follow::keep_deletions_whole;
use super::limits::{BATCH_EVENTS, EVENT_ATTEMPTS, POLL_INTERVAL, RETRY_MIN, SKIP_INTERVAL};
use super::pass::Pass;
use super::rule::Rule;
use super::{Error, REPLICATION_AGENT, cursor_name};
use crate::base::error::{Source, outcome};
use crate::base::mutex::lock;
use crate::base::runtime::leader::{self, LeaderWorker};
use crate::config::Direction;
use crate::content::audit::field;
use crate::exchange::event_feed::{Feed, Subscription};

/// Runs the workers of a rule until the task is aborted or Raft stops.
pub(super) async fn run(rule: Arc<Rule>, feed: Feed) {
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
    pub(crate) async fn reconcile(
        &self,
        is_dry_run: bool,
        listener: Option<mpsc::Sender<Change>>,
    ) -> Result<(), Source> {
        let mut pass = Pass {
            is_dry_run,
            listener,
            ..Pass::new(&self.route)
        };
        let result = if is_dry_run {
            pass.reconcile().boxed().await
        } else {
            let state = self.cursor().await?.reconciliation;
            if state.is_none() {
                // The initial copy counts as lag.
                self.record_behind(String::new()).await?;
            }
            self.while_leading(pass.reconcile().boxed()).await?
        };
        if let Err(error) = result {
            pass.fail(String::new(), error).await;
        }
        match pass.error {
            _ if is_dry_run => Ok(()),
            Some(error) => self.record_failure(&pass.failed, error).await,
            None => {
                self.record(Reconciliation {
                    succeeded_unix_ms: unix_ms(),
                    ..Reconciliation::default()
                })
                .await
            }
        }
    }

    /// Abandons `work` when leadership moves or the rule changes, because other workers repeat it.
    async fn while_leading(
        &self,
        work: BoxFuture<'_, Result<(), Error>>,
    ) -> Result<Result<(), Error>, Source> {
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

    async fn cursor(&self) -> Result<Cursor, Source> {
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

    async fn advance(&self, position: u64, error: String) -> Result<(), Source> {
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

    async fn record_failure(&self, image: &str, error: String) -> Result<(), Source> {
        self.needs_repair.store(true, Ordering::Relaxed);
        self.report_failure(image, &error).await?;
        self.record_behind(error).await
    }

    /// Tells webhooks of a failure, unless the rule has already failed in the same way.
    async fn report_failure(&self, image: &str, error: &str) -> Result<(), Source> {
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

/// Follows the event log. It retries a batch during an outage, and leaves what the target
/// rejects, or what keeps failing on its own, to the [`Reconciler`].
struct Follower {
    rule: Arc<Rule>,
    subscription: Subscription,
    /// The failed attempts at each image, and the rule's transferred bytes after the first.
    failures: HashMap<String, (u32, u64)>,
}

impl Follower {
    fn new(rule: Arc<Rule>, feed: &Feed) -> Self {
        Self {
            subscription: feed.subscribe(Arc::<Rule>::clone(&rule)),
            rule,
            failures: HashMap::new(),
        }
    }

    /// Counts an attempt, and returns whether the batch must be repeated. While no transfer
    /// succeeds, the target's storage may be down, and skipped events would be lost.
    fn must_retry(&mut self, failed: Vec<String>) -> bool {
        let bytes = self.rule.route.counters.bytes.get();
        let earlier = std::mem::take(&mut self.failures);
        for image in failed {
            let (attempts, before) = earlier.get(&image).copied().unwrap_or((0, bytes));
            self.failures
                .insert(image, (attempts.saturating_add(1), before));
        }
        self.failures.iter().any(|(image, (attempts, before))| {
            image.is_empty() || *attempts < EVENT_ATTEMPTS || *before == bytes
        })
    }
}

impl LeaderWorker for Follower {
    const NAME: &'static str = "replication events";
    const HAS_OWN_CONDITION: bool = true;
    const RETRY_MAX: Duration = Duration::from_secs(30);

    async fn step(&mut self) -> Result<Duration, Source> {
        let rule = &Arc::clone(&self.rule);
        let (metadata, name) = (rule.local.metadata(), cursor_name(&rule.config.name));
        let (cursor, last) = metadata
            .read_local(|view| Ok((events::cursor(view, &name)?, events::bounds(view)?.last)))?;
        if rule.check_current().is_err() {
            return Ok(POLL_INTERVAL);
        } else if !rule.follows_events() {
            if cursor.is_some_and(|cursor| cursor.position < last) {
                rule.advance(last, String::new()).await?;
            }
            return Ok(SKIP_INTERVAL);
        } else if !self.subscription.has_work().await? {
            return Ok(Duration::ZERO);
        } else if rule.obstacle().await?.is_some() {
            return Ok(POLL_INTERVAL);
        }
        let cursor = rule.cursor().await?;
        let start = self.subscription.position(&cursor);
        let mut batch = metadata.read_local(|view| events::after(view, start, BATCH_EVENTS))?;
        metadata.confirm_registry().await?;
        if batch.len() == BATCH_EVENTS {
            keep_deletions_whole(&mut batch);
        }
        // Repeating the batch would spend each allowance on the same events.
        let mut pass = Pass {
            is_patient: true,
            ..Pass::new(&rule.route)
        };
        let result = rule.while_leading(pass.follow(&batch).boxed()).await?;
        if let Err(error) = result {
            pass.fail(String::new(), error).await;
        }
        let must_retry = self.must_retry(pass.retryable);
        match pass.error {
            Some(error) if must_retry => {
                if error != cursor.error {
                    rule.report_failure(&pass.failed, &error).await?;
                    rule.advance(start, error.clone()).await?;
                }
                return Err(error.into());
            }
            Some(error) => rule.record_failure(&pass.failed, error).await?,
            None => {}
        }
        self.failures.clear();
        let position = batch.last().map_or(start, |event| event.sequence);
        rule.advance(position, String::new()).await?;
        Ok(if position < last {
            Duration::ZERO
        } else {
            POLL_INTERVAL
        })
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
        }
        let retry_after = lock(&self.rule.route.progress).retry_after;
        let delay = if let Some(delay) = retry_after {
            delay
        } else if needs_repair.load(Ordering::Relaxed) {
            self.retry.min(interval)
        } else {
            interval
        };
        if self.finished.is_none_or(|at| at.elapsed() >= delay) {
            let is_retry = needs_repair.swap(false, Ordering::Relaxed);
            self.retries = if is_retry && retry_after.is_none() {
                self.retries.saturating_add(1)
            } else {
                0
            };
            self.retry = Backoff::new(RETRY_MIN, interval).delay(self.retries);
            self.finished = None;
            self.rule.reconcile(false, None).await?;
            self.finished = Some(Instant::now());
        }
        Ok(POLL_INTERVAL)
    }
}
