//! The size of the steps of long operations, where the proposer can choose it.

use std::time::Duration;

use super::Metadata;
use crate::limits::{STEP_ITEM_TIME, STEP_ITEMS_MAX, STEP_ITEMS_MIN};

impl Metadata {
    /// Returns how many tags and manifests to put in one command of a long operation.
    pub fn items_per_step(&self) -> usize {
        // The reads of a single node do not wait for the log.
        if self.is_sole_voter() {
            return STEP_ITEMS_MAX;
        }
        let round_trip_ms = |node| self.shared.peers.link(node).round_trip_ms;
        let longest_ms = self.settled_voters().into_iter().map(round_trip_ms).max();
        let round_trip = Duration::from_millis(longest_ms.unwrap_or(0));
        items_for(round_trip + self.shared.local.recorder.mean_flush())
    }
}

/// Reads on a cluster wait for the step before them, so steps are small. One that takes less time to
/// apply than to commit would only make the operation longer.
fn items_for(commit_time: Duration) -> usize {
    let items = commit_time.as_micros() / STEP_ITEM_TIME.as_micros();
    usize::try_from(items).map_or(STEP_ITEMS_MAX, |items| {
        items.clamp(STEP_ITEMS_MIN, STEP_ITEMS_MAX)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::statistics::Recorder;

    #[test]
    fn steps_are_small_only_where_commits_are_quick() {
        let commit_times = [0, 3, 10, 20, 200].map(Duration::from_millis);
        assert_eq!(commit_times.map(items_for), [12, 12, 33, 64, 64]);
    }

    #[test]
    fn steps_grow_with_a_slow_disk_but_not_with_one_slow_flush() {
        let recorder = Recorder::default();
        for (flushes, each_ms, items) in [(50, 1, 12), (1, 30, 12), (50, 30, 64), (50, 1, 12)] {
            for _ in 0..flushes {
                recorder.flushed(Duration::from_millis(each_ms));
            }
            assert_eq!(items_for(recorder.mean_flush()), items);
        }
    }
}
