//! Tags and references, which identify a manifest within a repository.
//!
//! A tag is mutable and a digest is not, so most functions take one or the other.

use std::fmt;
use std::str::FromStr;

use crate::digest::{Digest, DigestError, shorten};
use crate::limits::TAG_BYTES_MAX;

/// A tag: `[a-zA-Z0-9_][a-zA-Z0-9._-]{0,127}`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tag(Box<str>);

/// An error from parsing a tag.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{0}` is not a tag; expected 1 to 128 letters, digits, `_`, `.` or `-`, not starting with \
     `.` or `-`"
)]
pub struct TagError(String);

impl Tag {
    /// Returns the tag as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Tag {
    type Err = TagError;

    fn from_str(text: &str) -> Result<Self, TagError> {
        let is_word = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
        let mut bytes = text.bytes();
        let first = bytes.next().is_some_and(is_word);
        let rest = bytes.all(|b| is_word(b) || matches!(b, b'.' | b'-'));
        if first && rest && text.len() <= TAG_BYTES_MAX {
            Ok(Self(text.into()))
        } else {
            Err(TagError(shorten(text)))
        }
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The `<reference>` of the specification: a tag or a digest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reference {
    /// A reference by tag.
    Tag(Tag),
    /// A reference by digest.
    Digest(Digest),
}

/// An error from parsing a reference.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReferenceError {
    /// The text has no colon and is not a valid tag.
    #[error(transparent)]
    Tag(#[from] TagError),
    /// The text has a colon and is not a valid digest.
    #[error(transparent)]
    Digest(#[from] DigestError),
}

impl FromStr for Reference {
    type Err = ReferenceError;

    fn from_str(text: &str) -> Result<Self, ReferenceError> {
        if text.contains(':') {
            Ok(Self::Digest(text.parse()?))
        } else {
            Ok(Self::Tag(text.parse()?))
        }
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tag(tag) => tag.fmt(f),
            Self::Digest(digest) => digest.fmt(f),
        }
    }
}

impl serde::Serialize for Reference {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> serde::Deserialize<'de> for Reference {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_tags() {
        let longest = "a".repeat(TAG_BYTES_MAX);
        for text in ["latest", "v1.0", "_", "0", "A-b_c.d", &longest] {
            assert_eq!(text.parse::<Tag>().expect(text).as_str(), text);
        }
    }

    #[test]
    fn rejects_invalid_tags() {
        let too_long = "a".repeat(TAG_BYTES_MAX + 1);
        for text in ["", ".a", "-a", "a/b", "a b", "a+b", "ä", "a\n", &too_long] {
            assert!(text.parse::<Tag>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_reference_with_a_colon_is_parsed_as_a_digest() {
        assert!(matches!("latest".parse(), Ok(Reference::Tag(_))));
        assert!(matches!(
            "sha256:ab".parse::<Reference>(),
            Err(ReferenceError::Digest(_))
        ));
    }
}
