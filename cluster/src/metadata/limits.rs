//! Bounds on the work of one `apply`. Larger operations are split into steps.
//!
//! These limits are part of the state machine's semantics: every replica must always use the same
//! values for a given log entry. Changing one requires a new command variant.

/// From feature level 4, the limits on the tags, referrers, references and links of a deletion's
/// step, on the rows of a step in the trash, and on a step of the scan queue's sweep are divided by
/// this. Every other command waits while a step is applied.
pub(crate) const SHORT_STEP_DIVISOR: usize = 4;

/// The `step_items` of a command that takes a full step.
pub(crate) const FULL_STEP_ITEMS: usize = 64;

/// Bytes of manifests after which a step ends. Ordinary manifests reach the limits on rows first.
pub(super) const MANIFEST_BYTES_PER_STEP: u64 = 2 << 20;

/// The first page of manifests that a step reads, and the factor by which each next one grows.
pub(super) const MANIFEST_PAGE_GROWTH: usize = 4;

/// Tags that one step of a manifest's deletion removes.
pub const TAGS_PER_DELETION_STEP: usize = 256;

/// Referrers that one step of a manifest's deletion releases.
pub const REFERRERS_PER_DELETION_STEP: usize = 256;

/// Manifests that one step of a repository's deletion removes.
pub const MANIFESTS_PER_DELETION_STEP: usize = 64;

/// References to blobs and child manifests after which a step of a repository's deletion ends. The
/// step's last manifest may exceed the limit, as the deletion of a single manifest may.
pub const CONTENTS_PER_DELETION_STEP: usize = 1_024;

/// Links that one step of a repository's deletion removes.
pub const LINKS_PER_DELETION_STEP: usize = 256;

/// Referencing manifests that a refused blob deletion lists, as documented for the HTTP response.
pub(crate) const REFERENCES_NAMED_MAX: usize = 10;

/// Recorded responses that one command drops, counted separately for earlier boots and the current
/// one. A command adds one response, so any limit above one lets the table shrink.
pub(crate) const REQUESTS_DROPPED_MAX: usize = 16;

/// Commit records that one commit examines and, if they have expired, drops.
pub(crate) const COMMITTED_SWEPT_MAX: usize = 4;

/// How long the record of a committed upload is kept, in milliseconds.
pub(crate) const COMMITTED_FOR_MS: u64 = 60 * 60 * 1000;

/// User accounts in a cluster.
pub const ACCOUNTS_MAX: u64 = 100_000;

/// Browser sessions of one user. Another sign-in ends the oldest.
pub const ACCOUNT_SESSIONS_MAX: usize = 16;

/// Personal tokens of one user, including expired ones.
pub const ACCOUNT_TOKENS_MAX: usize = 32;

/// Bytes in a command that changes an account, most of which are group names.
pub(crate) const ACCOUNT_CHANGE_BYTES_MAX: usize = 64 << 10;

/// Robot accounts in a cluster.
pub const ROBOTS_MAX: u64 = 10_000;

/// Bytes in a robot's name, secret hash and credential ID, and in each glob and action.
pub const ROBOT_FIELD_BYTES_MAX: usize = 256;

/// Bytes in a robot's description.
pub const ROBOT_DESCRIPTION_BYTES_MAX: usize = 1_024;

/// Grants of one robot.
pub const ROBOT_GRANTS_MAX: usize = 64;

/// Actions in one grant.
pub const ROBOT_ACTIONS_MAX: usize = 8;

/// Encoded bytes of one resource.
pub const RESOURCE_BYTES_MAX: usize = 256 << 10;

/// Resources that one command creates, replaces or deletes.
pub const RESOURCE_CHANGES_MAX: usize = 20_000;

/// Revisions of the resource store for which the changed names are kept.
pub const RESOURCE_JOURNAL_LENGTH: u64 = 64;

/// Encoded bytes of a published signing key, including its ID and algorithm.
pub(crate) const SIGNING_KEY_BYTES_MAX: usize = 4_096;

/// Events that one trim removes.
pub const EVENTS_PER_TRIM: usize = 1_024;

/// Consumers of the event log.
pub const CURSORS_MAX: usize = 1_024;

/// Maximum number of pull rules that a replicated tag or referrer records.
pub(crate) const PULL_RULES_PER_ROW: usize = 8;

/// Deliveries that are kept for each webhook.
pub const DELIVERIES_MAX: usize = 20;

/// Encoded bytes of a notice that a node proposes.
pub(crate) const NOTICE_BYTES_MAX: usize = 8 << 10;

/// Manifests whose first sighting is remembered beyond their removal.
pub(crate) const SIGHTINGS_MAX: u64 = 1_000_000;

/// Repositories that are searched for the earliest arrival of a manifest.
pub(crate) const SIGHTING_HOLDERS_MAX: usize = 256;

/// Encoded bytes of the policy document.
pub const POLICY_BYTES_MAX: usize = 1 << 20;

/// Path components in the longest prefix whose usage is tracked.
pub const PREFIX_DEPTH_MAX: usize = 8;

/// Rows that one step of the usage backfill visits.
pub(crate) const ROWS_PER_BACKFILL_STEP: usize = 256;

/// Rows that a scan of a whole repository reads at a time.
pub const ROWS_PER_SCAN: usize = 256;

/// Rows that a query across repositories reads at a time, and after it has skipped some.
pub(crate) const ROWS_PER_WALK: usize = 512;
pub(crate) const ROWS_AFTER_SKIP: usize = 32;

/// Tags that a deletion examines for immutable ones. If it affects more, it is refused.
pub(crate) const IMMUTABILITY_TAGS_MAX: usize = 100_000;

/// Parent indexes that a manifest's deletion examines for immutable tags. If there are more, it is
/// refused.
pub(crate) const IMMUTABILITY_INDEXES_MAX: usize = 10_000;

/// Age at which a recorded pull time is refreshed, unless a retention rule needs a finer one.
pub const PULL_RESOLUTION_MS: u64 = 10 * 60 * 1_000;

/// How long a removal makes manifests that name the removed content fail, in milliseconds.
pub(crate) const REMOVED_FOR_MS: u64 = 24 * 60 * 60 * 1_000;

/// Expired records of removals that one command drops.
pub(crate) const REMOVED_PER_TRIM: usize = 512;

/// Rows after which a command that restores, purges or expires trash ends. Its last image may exceed
/// the limit.
pub(crate) const TRASH_ROWS_PER_STEP: usize = 1_024;

/// Manifests and attached tags of one image that are restored together.
pub(crate) const TRASH_PARTS_MAX: usize = 16_384;

/// Bytes in the description of a repository.
pub const DESCRIPTION_BYTES_MAX: usize = 32 << 10;

/// In-use sources in a cluster.
pub const IN_USE_SOURCES_MAX: usize = 1_024;

/// Digests that one command adds to or removes from a source.
pub(crate) const IN_USE_IMAGES_PER_STEP: usize = 2_048;

/// Digests that one source protects. During a report, it may have twice as many.
pub const IN_USE_IMAGES_MAX: usize = 250_000;

/// Kinds of scanners whose databases are tracked.
pub(crate) const SCANNERS_MAX: usize = 8;

/// How long after its last request a worker counts as active, in milliseconds.
pub const SCANNER_SEEN_MS: u64 = 2 * 60 * 1_000;

/// Bytes of the encoded findings of one image. A scan with more fails.
pub(crate) const SCAN_FINDINGS_BYTES_MAX: usize = 256 << 10;

/// Bytes of the encoded aliases and package names of one image. A scan with more fails.
pub(crate) const SCAN_DETAILS_BYTES_MAX: usize = 512 << 10;

/// Repositories that get the changed verdict of a digest immediately. Others get it by their own scan.
pub(crate) const SCAN_COPIES_MAX: usize = 256;

/// Bytes of verdicts that one command reads from, or writes to, the other repositories of a digest.
pub(crate) const SCAN_COPIES_BYTES_MAX: usize = 8 << 20;

/// Repositories that are examined for the verdicts of a digest that arrives in another one.
pub(crate) const SCAN_DONORS_MAX: usize = 8;

/// Digests whose verdicts are kept after the last repository has removed them.
pub(crate) const SCAN_KEPT_MAX: u64 = 100_000;

/// Tags that the notice of a scan names, and platforms that one push announces.
pub(crate) const SCAN_NOTICE_ITEMS_MAX: usize = 32;

/// The longest delay before a postponed scan is tried again, in milliseconds.
pub(crate) const SCAN_POSTPONED_MAX_MS: u64 = 15 * 60 * 1_000;

/// Bytes of manifests after which a step of the scan queue's sweep ends.
pub(crate) const SCAN_SWEEP_BYTES: u64 = 4 << 20;

/// Manifests below one index whose scans are read or requested.
pub(crate) const SCAN_PLATFORMS_MAX: usize = 1_024;

/// Indexes above one manifest that are examined for tags and workloads.
pub(crate) const SCAN_INDEXES_MAX: usize = 256;

/// Expired leases that one request for a job returns to the queue.
pub(crate) const SCAN_EXPIRIES_PER_LEASE: usize = 16;

/// Consecutive leases that may expire before the scan counts as failed.
pub(crate) const SCAN_LOST_LEASES_MAX: u32 = 3;

/// The delay before the first retry of a failed scan, in milliseconds.
pub const SCAN_RETRY_MIN_MS: u64 = 30 * 1_000;

/// The longest delay before a retry of a failed scan, in milliseconds.
pub(crate) const SCAN_RETRY_MAX_MS: u64 = 24 * 60 * 60 * 1_000;

/// The blobs that no manifest references yet may take this many times a quota.
pub(crate) const PENDING_QUOTA_FACTOR: u64 = 2;

/// The manifests under a quota may take as many bytes as the quota, within these bounds, and at
/// least this fraction of it.
pub(crate) const QUOTA_MANIFEST_BYTES: (u64, u64) = (1 << 20, 1 << 30);
pub(crate) const QUOTA_MANIFEST_DIVISOR: u64 = 1_000;

/// Deletions that are recorded for the repositories with the same first component.
pub const DELETED_PER_PROJECT: u64 = 1_000_000;

/// Records of deletions that are removed together.
pub(super) const DELETED_PER_EXPIRY: u64 = 16;

/// Events at the end of the audit log whose deletions become rows when the feature level is raised.
pub(super) const EVENTS_SEEDED_MAX: u64 = 10_000;

/// How far the clock of another site is believed to be ahead.
pub(super) const CLOCK_AHEAD_MAX_MS: u64 = 24 * 60 * 60 * 1_000;

/// Events that are searched for the changes since a position. After more, everything is compared.
pub(super) const EVENTS_SINCE_POSITION_MAX: u64 = 10_000;

/// The changes that wait for the other site of a pair. The oldest is dropped for a new one.
pub(crate) const PAIR_QUEUE_MAX: u64 = 100_000;

/// The queued changes in one message, and the size after which it takes no further one.
pub(crate) const PAIR_CHANGES_MAX: usize = 256;
pub(crate) const PAIR_CHANGES_BYTES: usize = 1 << 20;

/// How old the stored report of the other site may be while nothing changes.
pub const PAIR_REPORT_MS: u64 = 60_000;

/// Time after its expiry for which a workload's ID token can finish the pushes that it has begun.
pub const FINISHING_MS: u64 = 6 * 3_600_000;

/// Outdated rows of such pushes that each new one removes.
pub(super) const PUSHES_SWEPT_MAX: usize = 4;

/// Days before today whose traffic and sizes are kept.
pub const TRAFFIC_DAYS: u64 = 400;

/// Maximum number of accounts that a repository's traffic names in one period.
pub const TRAFFIC_ACCOUNTS_MAX: usize = 1_000;

/// Maximum number of pairs of repository and account that the traffic of one day names.
pub const TRAFFIC_ENTRIES_MAX: u64 = 100_000;

/// Maximum number of expired traffic rows that one command removes.
pub(super) const TRAFFIC_EXPIRED_MAX: usize = 512;
