//! Bounds and intervals of a pair of sites.

use std::time::Duration;

/// How often the leader contacts the other site.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// How often a request for a comparison, or its end, is noticed.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(250);

/// How long the other site may take to answer, and to answer with its accounts or descriptions.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a starting node delays its clients while it catches up with a site that answers.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(30);

/// How long one call waits for the comparisons of a promotion.
pub(crate) const PROMOTION_WAIT: Duration = Duration::from_secs(10);

/// The messages of one exchange. It is enough for a full queue.
pub(crate) const ROUNDS_MAX: usize = 512;

/// The accounts in one command, and the descriptions in one response.
pub(crate) const ACCOUNTS_PER_COMMAND: usize = 128;
pub(crate) const DESCRIPTIONS_PER_MESSAGE: usize = 64;

/// How often a follower compares all descriptions, because a repository may have left the trash.
pub(crate) const DESCRIPTION_INTERVAL: Duration = Duration::from_secs(3_600);

/// The warnings of a transfer that the status shows.
pub(crate) const WARNINGS_MAX: usize = 10;

/// How far the follower's accounts, or a site's images, may be behind before that is a problem.
pub(crate) const ACCOUNT_LAG_MS: u64 = 10_000;
pub(crate) const IMAGE_LAG_MS: u64 = 900_000;

/// How long a problem lasts before it is a condition.
pub(crate) const PROBLEM_MS: u64 = 30_000;

/// How long a condition outlasts the leader that raised it.
pub(crate) const CONDITION_TIME: Duration = Duration::from_secs(30);

/// How long the status says that changes were overwritten.
pub(crate) const OVERWRITTEN_MS: u64 = 7 * 86_400_000;

/// An export is overdue after this many of its intervals, but not before the second limit.
pub(crate) const EXPORT_INTERVALS: u64 = 3;
pub(crate) const EXPORT_OVERDUE_MS: u64 = 900_000;

/// The characters of a site's name.
pub(crate) const NAME_CHARS_MAX: usize = 100;
