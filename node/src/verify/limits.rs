//! Limits of store verification.

/// Blobs or objects that `verify` looks at before it says how far it is.
pub const VERIFIED_PER_STEP: usize = 256;

/// The same where a cluster is restored: nobody else needs the store yet, and the start waits for
/// all of them. No test reaches it: it would be seen only on a store that is slow.
pub const RESTORED_AT_ONCE: usize = 64;

/// Bytes that `verify` reads in a second to hash them, unless it is told otherwise. No test reaches
/// it: the pace is tested with fewer.
pub const VERIFY_BYTES_PER_SECOND: u64 = 64 * 1024 * 1024;

/// Repositories that a finding names.
pub const VERIFY_REPOSITORIES_NAMED: usize = 5;

/// Tags listed at a time in the search for incomplete images.
pub(super) const TAGS_PER_STEP: usize = 256;

/// Manifests of one image that are checked for absent content.
pub(super) const IMAGE_MANIFESTS_MAX: usize = 1_024;
