//! Bounds and intervals of a pair of sites.

use std::time::Duration;

/// How often the leader contacts the other site.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// How often a request for a comparison, or its end, is noticed.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(250);

/// How long the other site may take to answer, and to answer with its accounts or descriptions.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a starting node delays its clients while it catches up with a site that answers.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(30);

/// How long one call waits for the comparisons of a promotion.
pub(super) const PROMOTION_WAIT: Duration = Duration::from_secs(10);

/// The messages of one exchange. It is enough for a full queue.
pub(super) const ROUNDS_MAX: usize = 512;

/// The accounts in one command, and the descriptions in one response.
pub(super) const ACCOUNTS_PER_COMMAND: usize = 128;
pub(super) const DESCRIPTIONS_PER_MESSAGE: usize = 64;

/// How often a follower compares all descriptions, because a repository may have left the trash.
pub(super) const DESCRIPTION_INTERVAL: Duration = Duration::from_secs(3_600);

/// The warnings of a transfer that the status shows.
pub(super) const WARNINGS_MAX: usize = 10;

/// How far the follower's accounts, or a site's images, may be behind before that is a problem.
pub(super) const ACCOUNT_LAG_MS: u64 = 10_000;
pub(super) const IMAGE_LAG_MS: u64 = 900_000;

/// How long a problem lasts before it is a condition.
pub(super) const PROBLEM_MS: u64 = 30_000;

/// How long a condition outlasts the leader that raised it.
pub(super) const CONDITION_TIME: Duration = Duration::from_secs(30);

/// How long the status says that changes were overwritten.
pub(super) const OVERWRITTEN_MS: u64 = 7 * 86_400_000;

/// An export is overdue after this many of its intervals, but not before the second limit.
pub(super) const EXPORT_INTERVALS: u64 = 3;
pub(super) const EXPORT_OVERDUE_MS: u64 = 900_000;

/// The characters of a site's name.
pub(super) const NAME_CHARS_MAX: usize = 100;
