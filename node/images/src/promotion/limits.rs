//! Bounds on copying an image. An image beyond them is refused before anything is written.

use std::time::Duration;

/// Copies that a node runs at a time. Further ones wait.
pub(super) const COPIES_MAX: usize = 16;
/// Manifests of an image, with its platforms and attachments.
pub(super) const MANIFESTS_MAX: usize = 1_024;
/// The total size of those manifests, which a copy holds in memory.
pub(super) const MANIFEST_BYTES_MAX: usize = 16 << 20;
/// Distinct blobs of an image.
pub(super) const BLOBS_MAX: usize = 4_096;
/// Blobs that a copy checks or mounts concurrently.
pub(super) const BLOBS_IN_FLIGHT_MAX: usize = 8;
/// How long a blob in a local file is hashed. A larger one is checked only by its size.
pub(super) const BLOB_CHECK_TIMEOUT: Duration = Duration::from_millis(10);
/// Repositories, tags or manifests that are listed at a time.
pub(super) const PAGE_ROWS: usize = 1_000;
