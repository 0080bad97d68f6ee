//! Bounds on signature rules.

use std::ops::RangeInclusive;

/// The largest key or certificate file.
pub(super) const PEM_BYTES_MAX: u64 = 64 << 10;
/// Maximum number of keys and certificates in one rule.
pub(super) const TRUSTED_MAX: usize = 32;
/// The sizes of RSA keys that can be verified.
pub(super) const RSA_BITS: RangeInclusive<usize> = 2048..=8192;
