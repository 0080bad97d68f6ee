//! Limits of bundles.

use std::time::Duration;

/// Files and directories in a layout.
pub(crate) const FILES_MAX: usize = 500_000;

/// Bytes in the path of a file that is read.
pub(crate) const PATH_BYTES_MAX: usize = 255;

/// Bytes in an extension header of a tar file, and in all of them.
pub(crate) const EXTENSION_BYTES_MAX: u64 = 64 << 10;
pub(crate) const EXTENSIONS_BYTES_MAX: u64 = 256 << 20;

/// Bytes in `index.json`.
pub(crate) const INDEX_BYTES_MAX: u64 = 32 << 20;

/// Bytes in the list of contents.
pub(crate) const CONTENTS_BYTES_MAX: u64 = 128 << 20;

/// Tags, referrers and images without a tag.
pub(crate) const ENTRIES_MAX: usize = 100_000;

/// Bytes in all manifests, which are kept in memory.
pub(crate) const MANIFESTS_BYTES_MAX: usize = 256 << 20;

/// References to manifests and blobs, counted again for each image that has them.
pub(crate) const REFERENCES_MAX: usize = 4_000_000;

/// Parts of a bundle. With three digits, their names sort in order.
pub(crate) const PARTS_MAX: usize = 999;

/// Bytes in a part. A smaller size has probably lost its unit.
pub const PART_BYTES_MIN: u64 = 64 << 10;

/// A compressed archive may expand by this factor, or to this size if that is larger.
pub(crate) const EXPANSION_MAX: u64 = 100;
pub(crate) const EXPANDED_BYTES_ALLOWED: u64 = 256 << 20;

/// The documents of a compressed archive, which are parsed in memory, may have this size whatever
/// their expansion.
pub(crate) const EXPANDED_DOCUMENTS_ALLOWED: u64 = 4 << 20;

/// Bytes in an index from which absent platforms are removed.
pub(crate) const REDUCED_BYTES_MAX: usize = 256 << 10;

/// Bytes in the config of an image from `podman save` or `crane pull`.
pub(crate) const CONFIG_BYTES_MAX: u64 = 4 << 20;

/// Bytes of the signatures that a dry run offers for one image.
pub(crate) const OFFERED_BYTES_MAX: u64 = 2 << 20;

/// Bundles in a row that pass on a blob which none of their images has.
pub(crate) const CARRIED_MAX: usize = 8;

/// How long after an image's push an increment relies on its blobs for new images.
pub(crate) const RELIED_ON_MS: u64 = 28 * 86_400_000;

/// Bytes in an inventory or a file of references.
pub(crate) const LIST_BYTES_MAX: u64 = 256 << 20;

/// Bytes in a key or signature file.
pub(crate) const KEY_BYTES_MAX: u64 = 64 << 10;

/// Repositories that are recorded as holders of one blob.
pub(crate) const HOLDERS_MAX: usize = 3;

/// Requests with which one import searches other repositories for omitted blobs.
pub(crate) const SEARCHES_MAX: usize = 20_000;

/// Concurrent transfers of large blobs.
pub(crate) const TRANSFERS_MAX: usize = 4;

/// Images or small blobs that are handled concurrently. The client sends fewer requests to another product.
pub(crate) const LOOKUPS_MAX: usize = 64;

/// Repositories that are imported concurrently.
pub(crate) const REPOSITORIES_MAX: usize = 16;

/// Attempts to upload one blob.
pub(crate) const UPLOAD_ATTEMPTS_MAX: u32 = 4;

/// Bytes in one read of a file.
pub(crate) const CHUNK_BYTES: usize = 512 << 10;

/// Chunks of one blob between the network and the disk.
pub(crate) const CHUNKS_QUEUED: usize = 8;

/// Time that one request waits for the registry's rate limit.
pub(crate) const THROTTLED_MAX: Duration = Duration::from_secs(300);

/// Characters of a message that are printed.
pub(crate) const MESSAGE_CHARS_MAX: usize = 4_000;
