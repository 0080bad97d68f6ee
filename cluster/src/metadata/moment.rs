//! The time of a command. This module imports nothing.

/// The time at which a command is applied. It is the same on every replica.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    /// Cluster time: the highest timestamp of any command so far.
    pub(super) now_ms: u64,
    /// The leader's wall-clock time, used for push times and for display.
    pub(super) unix_ms: u64,
}
