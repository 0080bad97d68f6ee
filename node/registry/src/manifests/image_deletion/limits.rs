//! Limits of image deletions.

/// Images that one request deletes.
pub(super) const IMAGES_MAX: usize = 500;

/// Tags of one image that one command removes.
pub(super) const TAGS_PER_COMMAND: usize = 64;

/// Tags of one image that a response names.
pub(super) const TAGS_NAMED_MAX: usize = 20;

/// Hexadecimal digits in the shortest digest that is accepted.
pub(super) const DIGITS_MIN: usize = 6;
