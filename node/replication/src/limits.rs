//! Limits of replication, per rule.

use std::num::NonZeroUsize;
use std::time::Duration;

/// Repositories whose listings a pass holds.
pub(crate) const REPOSITORIES_AT_ONCE: usize = 16;

/// Images and blobs that a pass transfers concurrently.
pub(crate) const IMAGES_AT_ONCE: usize = 128;
pub(crate) const SMALL_BLOBS_AT_ONCE: usize = 128;
pub(crate) const LARGE_BLOBS_AT_ONCE: usize = 16;

/// The divisor of those three limits if the remote has no listings.
pub(crate) const SLOWER_FOR_OTHERS: usize = 4;

/// Children, attachments or blobs of one manifest that are copied concurrently.
pub(crate) const PARTS_AT_ONCE: usize = 32;

/// Tags of one repository that are resolved, examined or deleted concurrently.
pub(crate) const QUESTIONS_AT_ONCE: usize = 16;

/// Steps, and reports of one step, by which a requested run may be ahead of its output.
pub(crate) const REPORTS_AHEAD_MAX: usize = 1_024;

/// Names in one repository beyond which it is compared as a whole.
pub(crate) const FOCUS_MAX: usize = 1_024;

/// One in this many reconciliations compares everything, whatever the sites say has changed.
pub(crate) const WHOLE_ROUNDS: usize = 10;

/// How often a pull rule asks a Roadstead source what has changed.
pub(crate) const CHANGES_INTERVAL: Duration = Duration::from_secs(5);

/// Blobs whose repository at the target is remembered for mounts.
pub(crate) const LOCATIONS_MAX: NonZeroUsize = NonZeroUsize::new(4_096).expect("not zero");

/// Bytes that pass the bandwidth limit together.
pub(crate) const PACED_BYTES: usize = 64 << 10;

/// Rows in one read of a local list.
pub(crate) const PAGE_ROWS: usize = 1_000;

/// Events between updates of the cursor.
pub(crate) const BATCH_EVENTS: usize = 1_024;

/// Attempts at one event before reconciliation takes over, if other transfers succeed.
pub(crate) const EVENT_ATTEMPTS: u32 = 5;

/// Times that a rule's prefix may occur in a name at the target. More indicate a loop.
pub(crate) const PREFIX_REPEATS_MAX: usize = 2;

/// How often an idle worker checks for work, and a busy one that it is still on the leader.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How often a rule that does not follow events moves its cursor, so that the log can be trimmed.
pub(crate) const SKIP_INTERVAL: Duration = Duration::from_secs(600);

/// Delay before a failed reconciliation is repeated. It doubles up to the rule's interval.
pub(crate) const RETRY_MIN: Duration = Duration::from_secs(2);

/// Former values of cosign's tag that are searched for a deleted signature.
pub(crate) const HISTORY_MAX: usize = 256;

/// Each reconciliation asks another product for the referrers of one in this many unchanged tags.
pub(crate) const THOROUGH_SHARE: usize = 10;

/// It asks for those of at least this many tags in each repository.
pub(crate) const THOROUGH_MIN: usize = 3;

/// Attempts to upload one blob in one pass.
pub(crate) const UPLOAD_ATTEMPTS_MAX: u32 = 4;

/// Times that a merge is repeated immediately, because the target's list has changed meanwhile.
pub(crate) const MERGE_REPEATS_MAX: u32 = 3;

/// Images that have a condition, because the target runs or refuses them.
pub(crate) const DIFFERENCES_MAX: usize = 100;

/// Findings that are stored with the result of a check.
pub(crate) const EXAMPLES_MAX: usize = 5;

/// The largest config that is read to find the platform of an untagged image.
pub(crate) const CONFIG_BYTES_MAX: u64 = 1 << 20;
