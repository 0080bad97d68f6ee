//! Limits of the use cases for resources.

use std::time::Duration;

/// Documents in one request, all of which take effect together.
pub const DOCUMENTS_MAX: usize = 10_000;

/// Plain passwords in one request. Each takes a hash.
pub(crate) const PASSWORDS_MAX: usize = 100;

/// The bcrypt cost of plain passwords.
pub(crate) const PASSWORD_COST: u32 = 10;

/// Replaced passwords of one user that a file cannot bring back. A plain password is tried on each.
pub(crate) const FORMER_PASSWORDS_MAX: usize = 10;

/// Resources in a cluster, without robots. Every node keeps them in memory.
pub(crate) const RESOURCES_MAX: usize = 100_000;

/// Robots of one project.
pub const PROJECT_ROBOTS_MAX: usize = 100;

/// Webhook resources in a cluster. With the rules and the file's settings, their cursors stay below
/// the limit of the event log.
pub const WEBHOOKS_MAX: usize = 500;

/// Webhooks of one project.
pub const PROJECT_WEBHOOKS_MAX: usize = 10;

/// Rows in one read of the search for pushed images below a new upstream.
pub(crate) const SCAN_ROWS: usize = 256;

/// Warnings about the documents of one request. Its deletions can add as many.
pub(crate) const WARNINGS_MAX: usize = 100;

/// Times that a change is planned before it gives way to concurrent ones.
pub(crate) const ATTEMPTS_MAX: u32 = 40;

/// The delay before the second attempt. It grows with each attempt.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(5);

/// How long the first change in a cluster waits for the other members.
pub(crate) const FIRST_CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Resources on one page.
pub(crate) const PAGE_MAX: usize = 1_000;

/// Encoded bytes after which a page ends, so that it fits in a gRPC message.
pub const PAGE_BYTES_MAX: usize = 2 << 20;

/// Robots on one page. A page of the largest accounts still fits in a gRPC message.
pub(crate) const ROBOT_PAGE_MAX: usize = 150;

/// Entries in the list of who has access to a repository. They fit in a gRPC message.
pub(crate) const HOLDERS_MAX: usize = 5_000;

/// Users that this list looks up in the directory at a time, and the time for all of them.
pub(crate) const HOLDER_LOOKUPS_MAX: usize = 4;
pub(crate) const HOLDER_LOOKUPS_TIMEOUT: Duration = Duration::from_secs(10);

/// Entries on a page of each list in the preview of a policy.
pub(crate) const PREVIEW_LISTED_MAX: usize = 100;

/// Time after which the preview of a policy reports what it has found so far.
pub(crate) const PREVIEW_TIMEOUT: Duration = Duration::from_secs(20);

/// Tags after which a retention preview ends.
pub(crate) const PREVIEW_TAGS_MAX: usize = 1_000;

/// Ranges of the event log that one page of a project's audit log searches.
pub(crate) const AUDIT_SEARCHES_MAX: usize = 50;

/// Rows in one read while the tags of a project are counted.
pub(crate) const COUNTED_ROWS: usize = 1_000;

/// A credential counts as in use for this long after its last use.
pub(crate) const IN_USE_FOR: Duration = Duration::from_hours(35 * 24);

/// The same for a secret that a rotation has replaced. It covers a daily job.
pub(crate) const PREVIOUS_IN_USE_FOR: Duration = Duration::from_hours(26);

/// Time between searches for expiring credentials, and what each credential adds to it.
pub(crate) const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);
pub(crate) const EXPIRY_INTERVAL_EACH: Duration = Duration::from_millis(5);

/// Use of a quota around a project from which the project's members are warned.
pub(crate) const QUOTA_WARNING_PERCENT: u64 = 90;

/// How far the time of an export may be ahead of this node's clock.
pub(crate) const EXPORT_CLOCK_SKEW: Duration = Duration::from_mins(5);

/// Repositories that are read to find out whether a pattern of a policy matches any.
pub(crate) const PATTERN_SAMPLE: usize = 256;

/// How often the leader looks for webhooks whose path it can now encrypt.
pub(crate) const PLAIN_PATHS_INTERVAL: Duration = Duration::from_secs(5);

/// Webhooks whose path one command encrypts.
pub(crate) const PLAIN_PATHS_BATCH: usize = 32;
