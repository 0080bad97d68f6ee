//! Bounds on what the registry accepts from scanners.

use std::time::Duration;

/// The shortest secret. It is too long to guess, so failed attempts need no rate limit.
pub(super) const SECRET_BYTES_MIN: usize = 32;

/// The shortest and the longest lease.
pub const LEASE_MIN: Duration = Duration::from_secs(1);
pub const LEASE_MAX: Duration = Duration::from_secs(600);

/// How long a request for a job waits for one, and how often it checks the queue.
pub(crate) const IDLE_WAIT: Duration = Duration::from_secs(5);
pub(super) const IDLE_CHECK: Duration = Duration::from_millis(200);

/// Reports that a node receives at a time. Others wait.
pub(super) const SUBMISSIONS_MAX: usize = 2;

/// How long a worker may take to send a report.
pub const SUBMISSION_TIMEOUT: Duration = Duration::from_secs(120);

/// Characters that are kept of the reason for a failure.
pub(super) const REASON_CHARS_MAX: usize = 400;

/// Failed scans that the status lists.
pub(super) const FAILURES_LISTED: usize = 100;

/// How long the report of a broken scanner stays a condition. Its worker repeats it sooner.
pub(super) const FAULT_TIME: Duration = Duration::from_secs(30);

/// How long a scanner may have jobs but no worker.
pub(super) const SILENCE_MAX: Duration = Duration::from_mins(15);

/// How long a scanner may have no worker before its verdicts count as outdated. By default, a worker
/// checks for a database this often.
pub(super) const UPDATE_SILENCE_MAX: Duration = Duration::from_hours(6);

/// The age from which a vulnerability database is a condition. It allows for a weekly transfer.
pub const DATABASE_AGE_MAX: Duration = Duration::from_hours(14 * 24);
