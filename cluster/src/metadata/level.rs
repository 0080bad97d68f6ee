//! What each feature level adds. Levels keep new state away from members of an older release.
//!
//! A released level is frozen: its commands, rows and results never change. `command_level` assigns
//! commands to levels, and `Table::feature_level` tables. This module imports nothing.

/// The highest feature level that this release supports.
pub const FEATURE_LEVEL: u64 = 7;

/// Blobs, manifests, tags, uploads, members and garbage collection. Every release supports it.
pub(crate) const BASE: u64 = 1;

/// Robots, sessions, personal tokens and signing keys.
pub(crate) const ACCOUNTS: u64 = 2;
/// Events are recorded, and cursors follow them.
pub const EVENTS: u64 = 2;
/// Collection that overrides holds.
pub const FORCED_COLLECTION: u64 = 2;
/// The import of Distribution's files.
pub const IMPORT: u64 = 2;
/// The policy document, usage accounting and recorded pulls.
pub const POLICIES: u64 = 2;

/// Webhook deliveries are recorded.
pub const DELIVERIES: u64 = 3;
/// Repository descriptions.
pub const DESCRIPTIONS: u64 = 3;
/// An export can leave marks before the first import.
pub(crate) const EARLY_EXPORT_MARKS: u64 = 3;
/// Events can be evicted.
pub const EVENT_EVICTION: u64 = 3;
/// The signatures of an immutable image are protected.
pub(crate) const IMMUTABLE_SIGNATURES: u64 = 3;
/// Reports of the images in use.
pub const IN_USE: u64 = 3;
/// Events that change no content, such as an exceeded quota.
pub const NOTICES: u64 = 3;
/// Accounts record their admission and last use, robots their creator, and the audit log sign-ins
/// and the credential of each caller.
pub const PROVENANCE: u64 = 3;
/// Copied and imported tags record their push time and origin, and retention can use creation times.
pub const PUSH_TIMES: u64 = 3;
/// A quota refusal has typed details.
pub(crate) const QUOTA_DETAILS: u64 = 3;
/// The tags that retention removed are recorded.
pub(crate) const REMOVED_TAGS: u64 = 3;
/// Projects, users and the other resources.
pub const RESOURCES: u64 = 3;
/// Vulnerability scans, and the rules of the pull gate other than signatures.
pub const SCANS: u64 = 3;
/// The scrub's progress is replicated.
pub const SCRUB_PROGRESS: u64 = 3;
/// The `filesystem` driver may seal uploads.
pub const SEALED_UPLOADS: u64 = 3;
/// Moves between stores.
pub const STORE_MOVES: u64 = 3;
/// `SetTag` checks for damaged blobs.
pub(crate) const TAG_DAMAGE_CHECK: u64 = 3;
/// The trash, and the removal of an image as a unit.
pub const TRASH: u64 = 3;

/// Pulls of blobs without a manifest are recorded.
pub const BLOB_PULLS: u64 = 4;
/// One command can advance several cursors.
pub const CURSOR_BATCHES: u64 = 4;
/// Imported credentials and disabled robots.
pub(crate) const IMPORTED_CREDENTIALS: u64 = 4;
/// In-use reports record more than digests and workloads, and an image in use can stay in the trash
/// while others expire.
pub const IN_USE_DETAILS: u64 = 4;
/// A copied manifest can have the times of its first registry.
pub const ORIGIN_TIMES: u64 = 4;
/// Events are indexed by project.
pub(crate) const PROJECT_EVENTS: u64 = 4;
/// Pending blobs and manifests have their own limits.
pub(crate) const QUOTA_ALLOWANCES: u64 = 4;
/// The review of a restore is stored.
pub const RESTORE_REVIEW: u64 = 4;
/// A verdict belongs to a digest and a scanner, and lists aliases and packages.
pub const SHARED_SCANS: u64 = 4;
/// Long operations take shorter steps.
pub(crate) const SHORT_STEPS: u64 = 4;
/// Delegated projects, robots as members, renewals and overlapping secrets.
pub const TEAMS: u64 = 4;
/// A webhook resource can have a format.
pub const WEBHOOK_FORMATS: u64 = 4;

/// The names of deleted users and groups are recorded.
pub const DELETED_NAMES: u64 = 5;
/// The account of an LDAP user is tied to a directory entry.
pub const DIRECTORY_SUBJECTS: u64 = 5;
/// An import forgets a tag that both registries have deleted.
pub const FORGOTTEN_TAGS: u64 = 5;
/// A user remembers the passwords that administrators have replaced.
pub const FORMER_PASSWORDS: u64 = 5;
/// A webhook, upstream or replication rule can contain the certificates that it trusts.
pub const INLINE_CA: u64 = 5;
/// Each scanner keeps its own SBOM to rescan from, and a verdict says which packages it covers.
pub const INVENTORIES: u64 = 5;
/// A delegated project records which robots, webhooks and settings came from the platform.
pub const PLATFORM_PARTS: u64 = 5;
/// A replicated tag or referrer records the pull rules whose sources have had it. For replication, an
/// attachment from the trash counts as new only if it was restored by itself, and a copied referrer only
/// if it undid a revocation.
pub const PULL_RULES: u64 = 5;
/// A step ends early if its manifests are large.
pub(crate) const STEP_BYTES: u64 = 5;
/// An in-use source counts the reported tags that no repository has.
pub const UNRESOLVED_TAGS: u64 = 5;

/// The accounts of another site can be applied.
pub const ACCOUNT_EXPORTS: u64 = 6;
/// The last comparison of a replication rule is stored.
pub const COMPARISONS: u64 = 6;
/// An upstream resource can keep the tags that its registry has deleted.
pub const KEPT_TAGS: u64 = 6;
/// An exception to a vulnerability rule can name repositories, and webhooks can select the gate's notices.
pub const EXCEPTIONS: u64 = 6;
/// The proposer chooses the size of every step of a long operation.
pub(crate) const CHOSEN_STEPS: u64 = 6;

/// An account stores what its OpenID Connect provider last said, and an encrypted refresh token.
pub const PROVIDER_CHECKS: u64 = 7;
