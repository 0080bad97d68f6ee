//! Bounds on signature verification. Exceeding one never admits a pull.

use std::num::NonZeroUsize;
use std::time::Duration;

/// Indexes that are searched for a signature that covers a manifest.
pub(super) const INDEXES_MAX: usize = 1000;
/// Referrers that are searched for one manifest, including those of its indexes.
pub(super) const REFERRERS_MAX: usize = 10_000;
/// Referrers that are in memory at a time.
pub(super) const REFERRERS_PAGE: usize = 16;
/// Signatures that are checked for one manifest, newest first.
pub(super) const SIGNATURES_MAX: usize = 100;
/// The largest signature envelope or payload, and the largest config of an attachment.
pub(super) const ENVELOPE_BYTES_MAX: u64 = 256 << 10;
/// The largest manifest of a signature or another attachment.
pub(super) const MANIFEST_BYTES_MAX: u64 = 1 << 20;
/// Files in one attachment, or in all attachments of a referrers index.
pub(super) const ATTACHED_FILES_MAX: usize = 200;
/// Certificates in the chain of one signature.
pub(super) const CHAIN_LENGTH_MAX: usize = 8;
/// Manifests that a node verifies at a time.
pub(super) const CONCURRENT_VERIFICATIONS_MAX: usize = 16;
/// Results that a node caches.
pub(super) const CACHE_ENTRIES: NonZeroUsize = NonZeroUsize::new(16_384).expect("not zero");
/// Rejections expire because a certificate may become valid later.
pub(super) const REJECTION_SECONDS: i64 = 30;
/// Nesting in a COSE envelope.
pub(super) const CBOR_DEPTH_MAX: usize = 16;
/// A manifest and its indexes, for which a cache requests signatures from its upstream.
pub(super) const UPSTREAM_SUBJECTS_MAX: usize = 8;
/// The largest attached file that a cache fetches for inspection.
pub(super) const UPSTREAM_ATTACHMENT_BYTES_MAX: u64 = 128 << 20;
/// How long a pull waits for signatures from the upstream.
pub(super) const UPSTREAM_TIMEOUT: Duration = Duration::from_secs(15);
/// The delay before a cache requests the signatures of the same manifest again.
pub(super) const UPSTREAM_RETRY_DELAY: Duration = Duration::from_secs(10);
