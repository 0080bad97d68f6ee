//! The time of a command. This module imports nothing.

/// The time at which a command is applied. It is the same on every replica.
#[derive(Debug, Clone, Copy)]
pub(in crate::metadata) struct Moment {
    /// Cluster time: the highest timestamp of any command so far.
    pub(in crate::metadata) now_ms: u64,
    /// The leader's wall-clock time, used for push times and for display.
    pub(in crate::metadata) unix_ms: u64,
}
