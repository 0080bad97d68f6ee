//! Limits on names, tags, digests, media types and manifests, with the reason for each.

use std::num::NonZeroUsize;

/// Maximum length of a digest in bytes: `sha512:` and 128 hexadecimal digits.
pub(crate) const DIGEST_BYTES_MAX: usize = 7 + 128;

/// Maximum length of a tag in bytes, from the specification's grammar.
pub(crate) const TAG_BYTES_MAX: usize = 128;

/// Maximum length of a repository name in bytes, as in Distribution and OCI clients.
pub const NAME_BYTES_MAX: usize = 255;

/// Maximum length of a media type in bytes. RFC 6838 allows 127 on each side of the slash.
pub(crate) const MEDIA_TYPE_BYTES_MAX: usize = 255;

/// Maximum JSON nesting depth. Real manifests have about five levels.
pub const NESTING_MAX: usize = 100;

/// Maximum number of descriptors in a manifest, because a single `apply` writes a row for each.
pub const DESCRIPTORS_MAX: usize = 10_000;

/// Maximum number of a pushed manifest's own annotations, which the log and the state each copy.
pub(crate) const ANNOTATIONS_MAX: usize = 10_000;

/// Maximum number of JSON values in a pushed manifest. A parsed value can take a hundred times the
/// memory of its text. An entry of an index has about ten.
pub(crate) const VALUES_MAX: usize = 15 * DESCRIPTORS_MAX;

/// Maximum number of characters of invalid input that an error quotes, so that errors and logs stay
/// bounded.
pub(crate) const QUOTED_MAX: usize = 80;

/// Maximum length of a platform's variant, such as `v7`.
pub const VARIANT_CHARS_MAX: usize = 16;

/// Maximum length of a tag pattern that is a regular expression.
pub(crate) const EXPRESSION_BYTES_MAX: usize = 256;

/// Maximum size of such an expression when it is compiled, which bounds the time of a match.
pub(crate) const EXPRESSION_PROGRAM_BYTES_MAX: usize = 32 << 10;

/// Compiled expressions that a process keeps.
pub(crate) const EXPRESSIONS_CACHED: NonZeroUsize = NonZeroUsize::new(1_024).unwrap();

/// Maximum length of a range of versions.
pub(crate) const RANGE_BYTES_MAX: usize = 256;
