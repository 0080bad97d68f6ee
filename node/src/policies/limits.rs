//! Limits of the policy workers.

use std::time::Duration;

/// How often an idle worker checks for work, and how often `policy.file` is read.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Delay after each background command, which leaves capacity for clients.
pub(super) const COMMAND_PAUSE: Duration = Duration::from_millis(10);

/// Removals at which a retention command is sent. Those of one tag are never split.
pub(super) const REMOVALS_PER_COMMAND: usize = 128;

/// Repositories that are read at a time.
pub(super) const REPOSITORIES_PER_PAGE: usize = 1_000;
