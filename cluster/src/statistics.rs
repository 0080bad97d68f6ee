//! Measurements of Raft, independent of any metrics library.

use std::fmt::Debug;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use crate::consensus::Vote;
use crate::limits::SLOW_FLUSH_TIME;
use crate::mutex::lock;

/// Receives latencies. Called on the write path, so it must not block.
pub trait LatencyObserver: Debug + Send + Sync {
    /// A proposal from this node succeeded or failed, including forwarding and retries.
    fn proposal(&self, duration: Duration);
    /// The Raft log was synced to disk.
    fn fsync(&self, duration: Duration);
    /// A batch of log entries was applied. Reads that need them have waited for this.
    fn apply(&self, _duration: Duration) {}
}

/// This node's view of the cluster's health.
#[derive(Debug, Clone, Default)]
pub struct Statistics {
    /// Whether this node recently heard from a leader or, as the leader, from a quorum.
    pub has_leader: bool,
    /// The index of the last entry known to be committed.
    pub committed_index: u64,
    /// Committed entries that this node has not applied.
    pub apply_lag: u64,
    /// The number of voting members.
    pub voters: u64,
    /// Elections that this process has started.
    pub elections: u64,
    /// Terms in which this process has accepted a new leader.
    pub leader_changes: u64,
    /// Each peer's address and whether it responded recently. Empty unless this node is the leader.
    pub peers: Vec<(String, bool)>,
}

/// Collects measurements from the log store, the peer server and the handle.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    pub(crate) observer: OnceLock<Arc<dyn LatencyObserver>>,
    pub(crate) elections: TermCounter,
    pub(crate) leader_changes: TermCounter,
    leader_contact: Mutex<Option<Instant>>,
    slow_flushes_ms: AtomicU64,
    mean_flush: Mutex<Duration>,
}

impl Recorder {
    /// Records a flush of the log.
    pub(crate) fn flushed(&self, duration: Duration) {
        let mean = (self.mean_flush() * 15 + duration) / 16;
        *lock(&self.mean_flush) = mean;
        if duration > SLOW_FLUSH_TIME {
            self.slow_flushes_ms
                .fetch_add(crate::milliseconds(duration), Ordering::Relaxed);
        } else {
            self.slow_flushes_ms.store(0, Ordering::Relaxed);
        }
        if let Some(observer) = self.observer.get() {
            observer.fsync(duration);
        }
    }

    /// Returns a moving average of the recent flushes.
    pub(crate) fn mean_flush(&self) -> Duration {
        *lock(&self.mean_flush)
    }

    /// Returns the time spent in slow flushes since the last quick one.
    pub(crate) fn slow_flushes(&self) -> Duration {
        Duration::from_millis(self.slow_flushes_ms.load(Ordering::Relaxed))
    }

    /// Records that this node accepted entries or a heartbeat from the leader.
    pub(crate) fn leader_contact(&self) {
        *lock(&self.leader_contact) = Some(Instant::now());
    }

    pub(crate) fn since_leader_contact(&self) -> Option<Duration> {
        lock(&self.leader_contact).map(|at| at.elapsed())
    }

    /// Records a vote that `node` persisted. Unlike Raft's sampled metrics, votes miss no term.
    pub(crate) fn vote(&self, node: u64, vote: &Vote) {
        if vote.committed {
            self.leader_changes.record(vote.leader_id.term);
        } else if vote.leader_id.voted_for == node {
            self.elections.record(vote.leader_id.term);
        }
    }
}

/// Counts an event at most once per term.
#[derive(Debug, Default)]
pub(crate) struct TermCounter {
    last_term: AtomicU64,
    count: AtomicU64,
}

impl TermCounter {
    fn record(&self, term: u64) {
        if self.last_term.fetch_max(term, Ordering::Relaxed) < term {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn get(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }
}
