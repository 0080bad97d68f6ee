//! Removes the events that exceed the configured age or number.

use std::time::Duration;

use roadstead_base::error::Source;
use roadstead_base::runtime::leader::LeaderWorker;
use roadstead_cluster::metadata::View;
use roadstead_cluster::metadata::limits::EVENTS_PER_TRIM;
use roadstead_cluster::{Metadata, events, milliseconds};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{EvictEvents, TrimEvents};

use super::shares::Shares;

const INTERVAL: Duration = Duration::from_secs(1);

/// Delay between full steps, which leaves capacity for clients.
const PAUSE: Duration = Duration::from_millis(20);

/// Events whose owner is read in one step.
const EVENTS_PER_SCAN: usize = 8 * EVENTS_PER_TRIM;

pub struct Trimmer {
    metadata: Metadata,
    limits: roadstead_config::Audit,
    /// Read from the log once it is full, and kept up to date from then on.
    shares: Shares,
}

impl Trimmer {
    pub fn new(metadata: Metadata, limits: roadstead_config::Audit) -> Self {
        Self {
            metadata,
            limits,
            shares: Shares::default(),
        }
    }

    /// Removes the events that have exceeded their retention. Returns whether more are due.
    async fn trim(&self) -> Result<bool, Source> {
        let metadata = &self.metadata;
        let now_ms = metadata.cluster_time().await?;
        let trim = TrimEvents {
            before_ms: now_ms.saturating_sub(milliseconds(self.limits.retention)),
            keep_max: u64::MAX,
        };
        let due = metadata
            .read_local(|view| events::trimmable(view, &trim))?
            .len();
        if due > 0 {
            metadata.propose(Action::TrimEvents(trim)).await?;
        }
        Ok(due == EVENTS_PER_TRIM)
    }

    /// Evicts events from the largest shares. Returns whether there is more to do.
    async fn evict(&mut self) -> Result<bool, Source> {
        let (limit, position) = (u64::from(self.limits.entries_max), self.shares.position);
        let read = |view: &dyn View| {
            let (log, length) = (events::bounds(view)?, events::length(view)?);
            if length <= limit {
                return Ok(None);
            }
            let unread = events::after(view, position.max(log.trimmed), EVENTS_PER_SCAN)?;
            Ok(Some((log, length, unread)))
        };
        let Some((log, length, unread)) = self.metadata.read_local(read)? else {
            return Ok(false);
        };
        // Taken, so that a failed or abandoned step starts over.
        let mut shares = std::mem::take(&mut self.shares);
        for event in &unread {
            shares.add(event);
        }
        if shares.position < log.last {
            self.shares = shares;
            return Ok(true);
        }
        if shares.trim(log.trimmed) != length {
            // A former leader's command was applied late.
            return Ok(false);
        }
        let sequences = shares.evict((length - limit).min(EVENTS_PER_TRIM as u64) as usize);
        let count = sequences.len();
        if count > 0 {
            let evict = Action::EvictEvents(EvictEvents { sequences });
            self.metadata.propose(evict).await?;
        }
        self.shares = shares;
        Ok(count == EVENTS_PER_TRIM)
    }
}

impl LeaderWorker for Trimmer {
    const NAME: &'static str = "event log trimming";

    fn elected(&mut self) {
        self.shares = Shares::default();
    }

    async fn step(&mut self) -> Result<Duration, Source> {
        let has_more = self.trim().await? || self.evict().await?;
        Ok(if has_more { PAUSE } else { INTERVAL })
    }
}
