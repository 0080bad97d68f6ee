//! Compares the names that have just changed at the source, without waiting for a reconciliation.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use roadstead_base::error::Source;
use roadstead_base::live_settings::Version;
use roadstead_base::runtime::leader::LeaderWorker;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::changes::{self, Names};
use roadstead_cluster::events;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Cursor, Event};
use roadstead_registry::audit::event_feed::{Consumer, Feed, Subscription};
use tokio::time::Instant;

use super::pass::{Pass, Tally};
use crate::cursor_name;
use crate::limits::{BATCH_EVENTS, CHANGES_INTERVAL, EVENT_ATTEMPTS, POLL_INTERVAL, SKIP_INTERVAL};
use crate::rule::Rule;

impl Consumer for Rule {
    fn cursor_name(&self) -> String {
        cursor_name(&self.config.name)
    }

    fn version(&self) -> Option<&Version> {
        self.version.as_ref()
    }

    fn wants(&self, event: &Event) -> bool {
        match event.kind() {
            Kind::ManifestPush => self.config.target_of(&event.repository).is_some(),
            // The feed saves cursors late. If it passed a deletion, a rule that is then changed to
            // select more would still send it.
            kind => matches!(kind, Kind::TagDelete | Kind::ManifestDelete),
        }
    }
}

/// Follows the event log, or the changes at a pull rule's source. It retries a batch during an outage,
/// and leaves to reconciliation what the target rejects or what keeps failing on its own.
pub(crate) struct Follower {
    rule: Arc<Rule>,
    subscription: Subscription,
    /// The failed attempts at each image, and the rule's transferred bytes after the first.
    failures: HashMap<String, (u32, u64)>,
    /// The position at a pull rule's source.
    position: Option<String>,
    /// When a rule that does not follow events last moved its cursor.
    skipped: Option<Instant>,
}

impl Follower {
    pub(crate) fn new(rule: Arc<Rule>, feed: &Feed) -> Self {
        Self {
            subscription: feed.subscribe(Arc::<Rule>::clone(&rule)),
            rule,
            failures: HashMap::new(),
            position: None,
            skipped: None,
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

    async fn compare(&self, names: Names) -> Result<Tally, Source> {
        let pass = Pass::run(&self.rule.route, (false, None), |pass| {
            async move { pass.follow(names).await }.boxed()
        });
        self.rule.patiently_leading(pass.boxed(), false).await
    }

    /// Fails if the batch must be repeated. The cursor then stays at `start`.
    async fn conclude(&mut self, tally: Tally, cursor: &Cursor, start: u64) -> Result<(), Source> {
        let (must_retry, rule) = (self.must_retry(tally.retryable), &self.rule);
        match tally.error {
            Some(error) if must_retry => {
                if error != cursor.error {
                    rule.report_failure(&tally.failed, &error).await?;
                    rule.advance(start, error.clone()).await?;
                }
                return Err(error.into());
            }
            Some(error) => rule.record_failure(&tally.failed, error).await?,
            None => {}
        }
        self.failures.clear();
        Ok(())
    }

    /// Asks the source of a pull rule for its changes, once a reconciliation has found that it has them.
    async fn poll(&mut self, cursor: &Cursor) -> Result<(), Source> {
        let rule = &Arc::clone(&self.rule);
        let since = self
            .position
            .clone()
            .or_else(|| lock(&rule.route.progress).began_at.clone());
        if since.is_none() || rule.config.is_manual || rule.obstacle().await?.is_some() {
            return Ok(());
        }
        let (mut tally, mut position) = (Tally::default(), None);
        match rule.route.remote.changes(since.as_deref()).await {
            Ok(changes) => {
                match changes.names {
                    Some(names) if names.is_empty() => {}
                    Some(names) => tally = self.compare(names).await?,
                    None if changes.position.is_none() => {
                        lock(&rule.route.progress).began_at = None
                    }
                    None => rule.needs_repair.store(true, Ordering::Relaxed),
                }
                position = changes.position;
            }
            Err(error) => {
                (tally.error, tally.retryable) = (Some(error.to_string()), vec![String::new()]);
            }
        }
        self.conclude(tally, cursor, cursor.position).await?;
        self.position = position;
        Ok(())
    }
}

impl LeaderWorker for Follower {
    const NAME: &'static str = "replication events";
    const HAS_OWN_CONDITION: bool = true;
    const RETRY_MAX: Duration = Duration::from_secs(30);

    fn woken(&self) -> impl Future<Output = ()> + Send {
        self.rule.has_succeeded.notified()
    }

    async fn step(&mut self) -> Result<Duration, Source> {
        let rule = &Arc::clone(&self.rule);
        let (metadata, name) = (rule.local.metadata(), cursor_name(&rule.config.name));
        let (cursor, last) = metadata
            .read_local(|view| Ok((events::cursor(view, &name)?, events::bounds(view)?.last)))?;
        if rule.check_current().is_err() {
            return Ok(POLL_INTERVAL);
        }
        rule.record_forwarding(None).await?;
        if !rule.follows_events() {
            let cursor = cursor.unwrap_or_default();
            self.poll(&cursor).await?;
            let is_due = cursor.position < last
                && self.skipped.is_none_or(|at| at.elapsed() >= SKIP_INTERVAL);
            if is_due || !cursor.error.is_empty() {
                rule.advance(last, String::new()).await?;
                self.skipped = Some(Instant::now());
            }
            return Ok(if rule.config.is_manual {
                SKIP_INTERVAL
            } else {
                CHANGES_INTERVAL
            });
        }
        if !self.subscription.has_work().await? {
            return Ok(Duration::ZERO);
        } else if rule.obstacle().await?.is_some() {
            return Ok(POLL_INTERVAL);
        }
        let cursor = rule.cursor().await?;
        let start = self.subscription.position(&cursor);
        let batch = metadata.read_local(|view| events::after(view, start, BATCH_EVENTS))?;
        let mut names = changes::names(&batch);
        names.retain(|name, _| rule.config.target_of(name).is_some());
        if !names.is_empty() {
            let tally = self.compare(names).await?;
            self.conclude(tally, &cursor, start).await?;
        }
        let position = batch.last().map_or(start, |event| event.sequence);
        rule.advance(position, String::new()).await?;
        Ok(Duration::ZERO)
    }
}
