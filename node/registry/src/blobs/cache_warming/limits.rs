//! Limits of loading an image into the blob cache.

/// Maximum number of manifests in the image.
pub(super) const MANIFESTS_MAX: usize = 1_000;

/// Number of blobs that are loaded concurrently.
pub(super) const CONCURRENT_BLOBS: usize = 4;
