//! Bounds on the structure of an image.

/// Levels of indexes and attachments below an image.
pub const DEPTH_MAX: usize = 16;
/// Characters of a platform's name that are shown.
pub(super) const PLATFORM_CHARS_MAX: usize = 64;
