//! The thresholds of conditions.

use std::time::Duration;

/// A certificate that expires within this time is a warning.
pub const CERTIFICATE_NOTICE: Duration = Duration::from_hours(14 * 24);

/// Difference between clocks that is tolerated. It exceeds the time in which a node collects
/// the members' status, so that a slow response is not mistaken for it.
pub const CLOCK_SKEW_MAX: Duration = Duration::from_secs(5);

/// Percentages of free disk space below which it is a warning and an error.
pub const DISK_LOW_PERCENT: u64 = 15;
pub(super) const DISK_FULL_PERCENT: u64 = 5;

/// Backlogs that are tolerated. They equal the thresholds of the alert rules.
pub const APPLY_LAG_MAX: u64 = 1_000;
pub(super) const ARCHIVE_LAG_MAX: Duration = Duration::from_secs(30);
pub(super) const DELIVERY_LAG_MAX: Duration = Duration::from_secs(900);
pub(super) const MAINTENANCE_LAG_MAX: Duration = Duration::from_hours(24);

/// Distance from the majority's clocks at which a node is sick: half of the leeway of tokens.
pub(super) const CLOCK_ERROR_MAX: Duration = Duration::from_secs(30);

/// How long new connections to a member must fail. It is longer than one timeout.
pub(super) const LINK_FAILURE_MIN: Duration = Duration::from_secs(3);

/// The round trip for which the default timing is meant, in milliseconds.
pub(super) const DEFAULT_ROUND_TRIP_MS: u64 = 200;

/// How many times as slow as the others a node must be to be sick. Nodes that are all short of CPU
/// time would otherwise step aside in turn.
pub(super) const SLOW_LINK_FACTOR: u64 = 3;

/// Election timeouts that a request should be able to wait: an election takes up to three.
pub(super) const PROPOSAL_ELECTIONS: u64 = 4;

/// Unapplied log entries above which the quorum does not count on a voter. A healthy follower
/// applies this many within moments.
pub(super) const VOTER_LAG_MAX: u64 = 1_000;

/// Free bytes on the metadata disk below which the quorum does not count on a voter.
pub(super) const VOTER_FREE_BYTES_MIN: u64 = 1 << 20;

/// How long a job may fail before it is stuck, in milliseconds. Elections and restarts take less.
pub(super) const JOB_FAILURE_MS: u64 = 60_000;

/// How long one bounded step of a job may take.
pub(super) const JOB_STEP_MAX: Duration = Duration::from_mins(15);

/// Conditions that one source lists. Peers request them every second.
pub(super) const LISTED_MAX: usize = 100;

/// The length of a cause in bytes.
pub(super) const CAUSE_BYTES_MAX: usize = 2_048;

/// Calls in a row that must fail before an outside service counts as failing.
pub(super) const DEPENDENCY_FAILURES: u32 = 3;

/// Time without a failed call after which it no longer does, in milliseconds.
pub(super) const DEPENDENCY_QUIET_MS: u64 = 15 * 60 * 1_000;
