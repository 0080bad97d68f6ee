//! Bounds on signature rules.

use std::ops::RangeInclusive;

/// The largest key, certificate or trusted root file.
pub(super) const PEM_BYTES_MAX: u64 = 64 << 10;
/// Maximum number of keys, certificates and keyless identities in one rule.
pub(super) const TRUSTED_MAX: usize = 32;
/// The longest issuer or subject pattern of a keyless identity.
pub(super) const IDENTITY_BYTES_MAX: usize = 512;
/// The sizes of RSA keys that can be verified.
pub(super) const RSA_BITS: RangeInclusive<usize> = 2048..=8192;
