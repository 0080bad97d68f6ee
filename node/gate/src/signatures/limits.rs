//! Bounds on signature verification. Exceeding one never admits a pull.
//!
//! Signatures, referrers and indexes are read in pages and have no total limit. Any pusher could
//! otherwise hide a valid signature behind that many invalid ones.

use std::num::NonZeroUsize;
use std::time::Duration;

/// Referrers that are in memory at a time.
pub(super) const REFERRERS_PAGE: usize = 16;
/// The last layers of each signature manifest, which are checked before any manifest's others.
pub(super) const FIRST_PASS_LAYERS: usize = 16;
/// Manifests whose other layers a node verifies at a time.
pub(super) const CONCURRENT_SECOND_PASSES_MAX: usize = 2;
/// The largest file of an attachment.
pub(super) const ATTACHMENT_BYTES_MAX: u64 = 128 << 20;
/// Attached files above [`ENVELOPE_BYTES_MAX`] that are in memory at a time.
pub(super) const CONCURRENT_LARGE_FILES_MAX: usize = 1;
/// How long an account may read a manifest that it pushed, in milliseconds.
pub(super) const READ_BACK_MS: u64 = 5 * 60_000;
/// The newest events that are searched for such pushes.
pub(super) const READ_BACK_EVENTS_MAX: u64 = 10_000;
/// Events that are in memory at a time.
pub(super) const READ_BACK_EVENTS_PAGE: usize = 256;
/// The largest signature envelope or payload, and the largest config of an attachment.
pub const ENVELOPE_BYTES_MAX: u64 = 256 << 10;
/// The largest manifest of a signature or another attachment.
pub(super) const MANIFEST_BYTES_MAX: u64 = 1 << 20;
/// Files in one attachment, or in all attachments of a referrers index.
pub(super) const ATTACHED_FILES_MAX: usize = 200;
/// Text from a keyless signature that a rejection quotes.
pub(super) const QUOTED_CHARS_MAX: usize = 256;
/// Certificates in the chain of one signature.
pub(super) const CHAIN_LENGTH_MAX: usize = 8;
/// Manifests that a node verifies at a time.
pub(super) const CONCURRENT_VERIFICATIONS_MAX: usize = 16;
/// Entries in each of a node's caches of rejections, attachments, pushes and fetches.
pub(super) const CACHE_ENTRIES: NonZeroUsize = NonZeroUsize::new(16_384).expect("not zero");
/// Rejections expire because damaged content may be repaired.
pub(super) const REJECTION_SECONDS: i64 = 600;
/// How long the rejection of a certificate that is not valid yet is cached.
pub(super) const EARLY_REJECTION_SECONDS: i64 = 30;
/// Nesting in a COSE envelope.
pub(super) const CBOR_DEPTH_MAX: usize = 16;
/// A manifest and its indexes, for which a cache requests signatures from its upstream.
pub(super) const UPSTREAM_SUBJECTS_MAX: usize = 8;
/// How long a pull waits for signatures from the upstream.
pub(super) const UPSTREAM_TIMEOUT: Duration = Duration::from_secs(15);
/// The delay before a cache requests the signatures of the same manifest again.
pub(super) const UPSTREAM_RETRY_DELAY: Duration = Duration::from_secs(10);
/// Signatures that are checked for the dry run of an import.
pub const OFFERED_MAX: usize = 64;
