//! Notices a log that has stopped advancing, whatever the cause. Heartbeats and polls are small, and
//! can pass where entries do not.

use std::time::Duration;

use tokio::time::Instant;

/// The applied position at which the node has been behind, and since when.
#[derive(Debug, Default)]
pub(super) struct Progress(Option<(u64, Instant)>);

impl Progress {
    /// Takes the node's position and the entries that it lacks. Returns how long it has been stalled.
    pub(super) fn observe(&mut self, applied: u64, lag: u64) -> Duration {
        self.0
            .take_if(|(position, _)| *position != applied || lag == 0);
        if lag == 0 {
            return Duration::ZERO;
        }
        let (_, since) = self.0.get_or_insert_with(|| (applied, Instant::now()));
        since.elapsed()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_node_that_is_behind_and_applies_nothing_is_stalled() {
        let (mut progress, mut seconds) = (Progress::default(), Vec::new());
        for (applied, lag) in [
            (5, 0),
            (5, 0),
            (5, 1),
            (5, 9),
            (5, 9),
            (6, 9),
            (6, 9),
            (6, 0),
        ] {
            seconds.push(progress.observe(applied, lag).as_secs());
            advance(Duration::from_secs(1)).await;
        }
        assert_eq!(seconds, [0, 0, 0, 1, 2, 0, 1, 0]);
    }
}
