//! Limits of bundles.

use std::time::Duration;

/// Files and directories in a layout.
pub(super) const FILES_MAX: usize = 500_000;

/// Bytes in the path of a file that is read.
pub(super) const PATH_BYTES_MAX: usize = 255;

/// Bytes in an extension header of a tar file, and in all of them.
pub(super) const EXTENSION_BYTES_MAX: u64 = 64 << 10;
pub(super) const EXTENSIONS_BYTES_MAX: u64 = 256 << 20;

/// Bytes in `index.json`.
pub(super) const INDEX_BYTES_MAX: u64 = 32 << 20;

/// Bytes in the list of contents.
pub(super) const CONTENTS_BYTES_MAX: u64 = 128 << 20;

/// Tags, referrers and images without a tag.
pub(super) const ENTRIES_MAX: usize = 100_000;

/// Bytes in all manifests, which are kept in memory.
pub(super) const MANIFESTS_BYTES_MAX: usize = 256 << 20;

/// References to manifests and blobs, counted again for each image that has them.
pub(super) const REFERENCES_MAX: usize = 4_000_000;

/// Parts of a bundle. With three digits, their names sort in order.
pub(super) const PARTS_MAX: usize = 999;

/// Bytes in a part. A smaller size has probably lost its unit.
pub(crate) const PART_BYTES_MIN: u64 = 64 << 10;

/// A compressed archive may expand by this factor, or to this size if that is larger.
pub(super) const EXPANSION_MAX: u64 = 100;
pub(super) const EXPANDED_BYTES_ALLOWED: u64 = 256 << 20;

/// The documents of a compressed archive, which are parsed in memory, may have this size whatever
/// their expansion.
pub(super) const EXPANDED_DOCUMENTS_ALLOWED: u64 = 4 << 20;

/// Bytes in an index from which absent platforms are removed.
pub(super) const REDUCED_BYTES_MAX: usize = 256 << 10;

/// Bytes in the config of an image from `podman save` or `crane pull`.
pub(super) const CONFIG_BYTES_MAX: u64 = 4 << 20;

/// Bytes of the signatures that a dry run offers for one image.
pub(super) const OFFERED_BYTES_MAX: u64 = 2 << 20;

/// Bundles in a row that pass on a blob which none of their images has.
pub(super) const CARRIED_MAX: usize = 8;

/// How long after an image's push an increment relies on its blobs for new images.
pub(super) const RELIED_ON_MS: u64 = 28 * 86_400_000;

/// Bytes in an inventory or a file of references.
pub(super) const LIST_BYTES_MAX: u64 = 256 << 20;

/// Bytes in a key or signature file.
pub(super) const KEY_BYTES_MAX: u64 = 64 << 10;

/// Repositories that are recorded as holders of one blob.
pub(super) const HOLDERS_MAX: usize = 3;

/// Requests with which one import searches other repositories for omitted blobs.
pub(super) const SEARCHES_MAX: usize = 20_000;

/// Concurrent transfers of large blobs.
pub(super) const TRANSFERS_MAX: usize = 4;

/// Images or small blobs that are handled concurrently. The client sends fewer requests to another product.
pub(super) const LOOKUPS_MAX: usize = 64;

/// Repositories that are imported concurrently.
pub(super) const REPOSITORIES_MAX: usize = 16;

/// Attempts to upload one blob.
pub(super) const UPLOAD_ATTEMPTS_MAX: u32 = 4;

/// Bytes in one read of a file.
pub(super) const CHUNK_BYTES: usize = 512 << 10;

/// Chunks of one blob between the network and the disk.
pub(super) const CHUNKS_QUEUED: usize = 8;

/// Time that one request waits for the registry's rate limit.
pub(super) const THROTTLED_MAX: Duration = Duration::from_secs(300);

/// Characters of a message that are printed.
pub(super) const MESSAGE_CHARS_MAX: usize = 4_000;
