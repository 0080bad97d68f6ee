//! Limits of files that are read during their download.

/// Bytes at the end of a blob that no client receives until the digest is checked.
pub const WITHHELD_BYTES: u64 = 64 << 10;

/// Bytes in one read from a file.
pub(super) const READ_BYTES: u64 = 256 << 10;
