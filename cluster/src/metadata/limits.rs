//! The bounds of one `apply`: unbounded work is done in steps.
//!
//! These are part of the state machine's meaning: every replica must use the same ones for an
//! entry, for ever. Changing one is a new command variant.

/// Tags that one step of a manifest's deletion removes.
pub const TAGS_PER_DELETION_STEP: usize = 256;

/// Referrers that one such step tells that their subject goes.
pub const REFERRERS_PER_DELETION_STEP: usize = 256;

/// Manifests that one step of a repository's deletion removes.
pub const MANIFESTS_PER_DELETION_STEP: usize = 64;

/// Blobs and children that such a step lets go of before it ends; the last manifest may go beyond,
/// as one that is deleted by itself may.
pub const CONTENTS_PER_DELETION_STEP: usize = 1_024;

/// Links that such a step removes.
pub const LINKS_PER_DELETION_STEP: usize = 256;

/// Manifests that a refused blob deletion names, as the HTTP answer promises.
pub const REFERENCES_NAMED_MAX: usize = 10;

/// Answered requests that one command drops, of earlier boots and of this one each: it adds one, so
/// more than one is enough to shrink.
pub const REQUESTS_DROPPED_MAX: usize = 16;

/// Remembered commits that one commit looks at, and drops when they have expired.
pub const COMMITTED_SWEPT_MAX: usize = 4;

/// How long a commit is remembered, in milliseconds.
pub const COMMITTED_FOR_MS: u64 = 60 * 60 * 1000;

/// User accounts in a cluster.
pub const ACCOUNTS_MAX: u64 = 100_000;

/// Browser sessions of one user. Another sign-in ends the oldest.
pub const ACCOUNT_SESSIONS_MAX: usize = 16;

/// Personal tokens of one user, including expired ones.
pub const ACCOUNT_TOKENS_MAX: usize = 32;

/// Bytes in a command that changes an account, most of which are group names.
pub const ACCOUNT_CHANGE_BYTES_MAX: usize = 64 << 10;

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

/// Encoded bytes of a published signing key, including its ID and algorithm.
pub const SIGNING_KEY_BYTES_MAX: usize = 4_096;

/// Events that one trim removes.
pub const EVENTS_PER_TRIM: usize = 1_024;

/// Consumers of the event log.
pub const CURSORS_MAX: usize = 1_024;

/// Encoded bytes of the policy document.
pub const POLICY_BYTES_MAX: usize = 1 << 20;

/// Path components in the longest prefix whose usage is tracked.
pub const PREFIX_DEPTH_MAX: usize = 8;

/// Rows that one step of the usage backfill visits.
pub const ROWS_PER_BACKFILL_STEP: usize = 256;

/// Rows that a scan of a whole repository reads at a time.
pub const ROWS_PER_SCAN: usize = 256;

/// Tags that a deletion examines for immutable ones. If it affects more, it is refused.
pub const IMMUTABILITY_TAGS_MAX: usize = 100_000;

/// The same for the indexes that contain a manifest.
pub const IMMUTABILITY_INDEXES_MAX: usize = 10_000;

/// Age at which a recorded pull time is refreshed, unless a retention rule needs a finer one.
pub const PULL_RESOLUTION_MS: u64 = 10 * 60 * 1_000;

/// How long a removal makes manifests that name the removed content fail, in milliseconds.
pub const REMOVED_FOR_MS: u64 = 24 * 60 * 60 * 1_000;

/// Expired records of removals that one command drops.
pub const REMOVED_PER_TRIM: usize = 512;

/// Events that are searched for removed content below feature level 3.
pub const REMOVED_EVENTS_SEARCHED: usize = 10_000;
