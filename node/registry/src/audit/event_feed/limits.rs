//! Limits of the event feed.

use std::time::Duration;

/// Events in one read of the log.
pub(super) const READ_EVENTS: usize = 256;

/// A consumer that is more events behind reads them itself, so that it does not delay the others.
pub(super) const WAITER_LAG_MAX: u64 = 2_048;

/// How often the feed checks the local log while any consumer waits.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Shortest delay before the cursors of waiting consumers are saved.
pub(super) const SAVE_DELAY_MIN: Duration = Duration::from_secs(1);

/// That delay for each waiting consumer, which limits the rate at which cursors are written.
pub(super) const SAVE_DELAY_PER_ROW: Duration = Duration::from_millis(20);
