//! Recognizes in the log when a leader's clock that was ahead was corrected.
//!
//! Each command has a wall-clock time and a cluster time, which never jumps. Their difference shows
//! how the wall clock has moved since a base. A step back towards the base's difference is a
//! correction. A step back away from it is not: it makes later commands look early.

use roadstead_proto::rpc::metadata::Command;

use super::limits::CLOCK_STEP_MS_MIN;

/// The leaders' wall clock, as the commands after a base show it.
#[derive(Clone, Copy, Debug)]
pub(super) struct WallClock {
    /// The wall-clock time of the base less its cluster time.
    origin_ms: i128,
    /// The cluster time of the last command.
    now_ms: i128,
    /// What the wall clock has gained on cluster time, by jumps and while there was no leader.
    gain_ms: i128,
}

impl WallClock {
    pub(super) fn new(unix_ms: u64, now_ms: u64) -> Self {
        let now_ms = i128::from(now_ms);
        Self {
            origin_ms: i128::from(unix_ms) - now_ms,
            now_ms,
            gain_ms: 0,
        }
    }

    /// Takes the next command, and returns whether it is the first after a correction.
    pub(super) fn observe(&mut self, command: &Command) -> bool {
        let former_gain_ms = self.gain_ms;
        self.now_ms = i128::from(command.now_ms);
        self.gain_ms = i128::from(command.unix_ms) - self.now_ms - self.origin_ms;
        self.gain_ms.abs() + CLOCK_STEP_MS_MIN <= former_gain_ms
    }

    /// Whether a correction could still set the clock back to `unix_ms`.
    pub(super) fn may_return_to(&self, unix_ms: u64) -> bool {
        let earliest_ms = self.origin_ms + self.now_ms - self.gain_ms;
        self.gain_ms >= CLOCK_STEP_MS_MIN && earliest_ms <= i128::from(unix_ms)
    }
}
