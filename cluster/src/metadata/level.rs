//! What each feature level adds. Levels keep new state away from members of an older release.
//!
//! A released level is frozen: its commands, rows and results never change. `command_level` assigns
//! commands to levels, and `Table::feature_level` tables. This module imports nothing.

/// The highest feature level that this release supports.
pub const FEATURE_LEVEL: u64 = 8;

/// The lowest feature level at which a node serves: the highest of the previous release.
///
/// Only `apply` knows the levels up to this one, because it replays the logs of every release.
pub const FLOOR: u64 = 7;

/// Returns whether every release that can run at a level records its starts in the data directory.
pub(crate) fn records_every_boot(level: u64) -> bool {
    level > BASE
}

/// Blobs, manifests, tags, uploads, members and garbage collection. Every release supports it.
pub(super) const BASE: u64 = 1;

/// Events are recorded, and cursors follow them.
pub(super) const EVENTS: u64 = 2;
/// Collection that overrides holds.
pub(super) const FORCED_COLLECTION: u64 = 2;
/// The policy document, usage accounting and recorded pulls.
pub(super) const POLICIES: u64 = 2;

/// An export can leave marks before the first import.
pub(super) const EARLY_EXPORT_MARKS: u64 = 3;
/// The signatures of an immutable image are protected.
pub(super) const IMMUTABLE_SIGNATURES: u64 = 3;
/// Events that change no content, such as an exceeded quota.
pub(super) const NOTICES: u64 = 3;
/// Accounts record their admission and last use, robots their creator, and the audit log sign-ins
/// and the credential of each caller.
pub(super) const PROVENANCE: u64 = 3;
/// Copied and imported tags record their push time and origin, and retention can use creation times.
pub(super) const PUSH_TIMES: u64 = 3;
/// A quota refusal has typed details.
pub(super) const QUOTA_DETAILS: u64 = 3;
/// The tags that retention removed are recorded.
pub(super) const REMOVED_TAGS: u64 = 3;
/// `SetTag` checks for damaged blobs.
pub(super) const TAG_DAMAGE_CHECK: u64 = 3;
/// The trash, and the removal of an image as a unit.
pub(super) const TRASH: u64 = 3;

/// Imported credentials and disabled robots.
pub(super) const IMPORTED_CREDENTIALS: u64 = 4;
/// Events are indexed by project.
pub(super) const PROJECT_EVENTS: u64 = 4;
/// Pending blobs and manifests have their own limits.
pub(super) const QUOTA_ALLOWANCES: u64 = 4;
/// A verdict belongs to a digest and a scanner, and lists aliases and packages.
pub(super) const SHARED_SCANS: u64 = 4;
/// Long operations take shorter steps.
pub(super) const SHORT_STEPS: u64 = 4;
/// Delegated projects, robots as members, renewals and overlapping secrets.
pub(super) const TEAMS: u64 = 4;

/// The names of deleted users and groups are recorded.
pub(super) const DELETED_NAMES: u64 = 5;
/// An import forgets a tag that both registries have deleted.
pub(super) const FORGOTTEN_TAGS: u64 = 5;
/// Each scanner keeps its own SBOM to rescan from, and a verdict says which packages it covers.
pub(super) const INVENTORIES: u64 = 5;
/// A replicated tag or referrer records the pull rules whose sources have had it. For replication, an
/// attachment from the trash counts as new only if it was restored by itself, and a copied referrer only
/// if it undid a revocation.
pub(super) const PULL_RULES: u64 = 5;
/// A step ends early if its manifests are large.
pub(super) const STEP_BYTES: u64 = 5;

/// The proposer chooses the size of every step of a long operation.
pub(super) const CHOSEN_STEPS: u64 = 6;

/// The pushes that ID tokens have begun are recorded, and a workload can be revoked.
pub(super) const BEGUN_PUSHES: u64 = 7;
/// Deletions have rows, manifests the time of their last push, and damage and pulls are counted.
pub(super) const DELETED_ROWS: u64 = 7;
/// A verdict has a grace period for the end of life of its operating system.
pub(super) const END_OF_LIFE_GRACE: u64 = 7;
/// An account stores what its OpenID Connect provider last said, and an encrypted refresh token.
pub(super) const PROVIDER_CHECKS: u64 = 7;
/// Two sites form a pair, revocations are recorded, and exports carry them.
pub(super) const SITE_PAIRS: u64 = 7;
