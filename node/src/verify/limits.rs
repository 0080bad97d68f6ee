//! Limits of store verification.

/// Number of blobs or objects that `verify` checks between progress reports.
pub const VERIFIED_PER_STEP: usize = 256;

/// Number of blobs checked concurrently during a restore, when nothing else uses the store and
/// startup waits for the result. No test reaches it: the effect is visible only on a slow store.
pub const RESTORE_CHECK_CONCURRENCY: usize = 64;

/// Default rate at which `verify` reads blobs to hash them, in bytes per second. No test reaches
/// it: the rate limit is tested with a lower value.
pub const VERIFY_BYTES_PER_SECOND: u64 = 64 * 1024 * 1024;

/// Maximum number of repositories that a finding names.
pub const VERIFY_REPOSITORIES_NAMED: usize = 5;

/// Number of tags listed at a time in the search for incomplete images.
pub(super) const TAGS_PER_STEP: usize = 256;

/// Maximum number of manifests per image that are checked for missing content.
pub(super) const IMAGE_MANIFESTS_MAX: usize = 1_024;
