//! Content digests, which identify blobs and manifests, and the hashers that compute them.
//!
//! Grammar: <https://github.com/opencontainers/image-spec/blob/main/descriptor.md#digests>. Only
//! registered algorithms are accepted, because the registry must be able to verify every digest.

use std::fmt;
use std::str::FromStr;

use sha2::digest::common::hazmat::SerializableState;
use sha2::{Digest as _, Sha256, Sha512};

use crate::limits::{DIGEST_BYTES_MAX, QUOTED_MAX};

/// The first byte of an encoded hash state. Version 1 is the format of `sha2` 0.11.
const HASH_STATE_VERSION: u8 = 1;

/// A registered digest algorithm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Algorithm {
    /// SHA-256, the default of the specification.
    #[default]
    Sha256,
    /// SHA-512.
    Sha512,
}

impl Algorithm {
    /// Every algorithm that is supported, in the order in which errors list them.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns the algorithm's name, as it appears before the colon.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "sha256",
            Self::Sha512 => "sha512",
        }
    }

    /// Returns the number of hexadecimal digits in the encoded part.
    pub(crate) fn hex_digits(self) -> usize {
        match self {
            Self::Sha256 => 64,
            Self::Sha512 => 128,
        }
    }

    /// Computes the digest of `content`.
    pub fn digest(self, content: &[u8]) -> Digest {
        let mut hasher = Hasher::new(self);
        hasher.update(content);
        hasher.finish()
    }
}

impl fmt::Display for Algorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Algorithm {
    type Err = DigestError;

    fn from_str(text: &str) -> Result<Self, DigestError> {
        Self::ALL
            .into_iter()
            .find(|algorithm| algorithm.name() == text)
            .ok_or_else(|| DigestError::UnsupportedAlgorithm(shorten(text)))
    }
}

/// An error from parsing a digest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DigestError {
    /// The text does not have the form `algorithm:encoded`.
    #[error(
        "`{0}` is not a digest; expected `algorithm:hex`, such as `sha256:` followed by 64 \
         hexadecimal digits"
    )]
    Malformed(String),
    /// The registry does not support the algorithm.
    #[error("digest algorithm `{0}` is not supported; use sha256 or sha512")]
    UnsupportedAlgorithm(String),
    /// The encoded part has the wrong length for the algorithm.
    #[error("a {algorithm} digest must have {expected} hexadecimal digits, not {actual}")]
    WrongLength {
        /// The digest's algorithm.
        algorithm: Algorithm,
        /// The required number of digits.
        expected: usize,
        /// The actual number of digits.
        actual: usize,
    },
    /// The encoded part is not lower-case hexadecimal.
    #[error("the encoded part of `{0}` is not lower-case hexadecimal")]
    NotHexadecimal(String),
}

/// A content digest, such as `sha256:e3b0…`. Equal content has equal digests.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest {
    algorithm: Algorithm,
    // Invariant: `<algorithm>:<lower-case hexadecimal digits>`, with the algorithm's digit count.
    text: Box<str>,
}

impl Digest {
    /// Returns the digest's algorithm.
    pub fn algorithm(&self) -> Algorithm {
        self.algorithm
    }

    /// Returns the whole digest, `algorithm:hex`.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the hexadecimal digits after the colon.
    pub fn hex(&self) -> &str {
        &self.text[self.algorithm.name().len() + 1..]
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for Digest {
    type Err = DigestError;

    fn from_str(text: &str) -> Result<Self, DigestError> {
        let Some((algorithm, encoded)) = text.split_once(':') else {
            return Err(DigestError::Malformed(shorten(text)));
        };
        if encoded.is_empty() || algorithm.is_empty() {
            return Err(DigestError::Malformed(shorten(text)));
        }
        let algorithm: Algorithm = algorithm.parse()?;
        if !encoded
            .bytes()
            .all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
        {
            return Err(DigestError::NotHexadecimal(shorten(text)));
        }
        let (expected, actual) = (algorithm.hex_digits(), encoded.len());
        if expected != actual {
            return Err(DigestError::WrongLength {
                algorithm,
                expected,
                actual,
            });
        }
        Ok(Self {
            algorithm,
            text: text.into(),
        })
    }
}

impl serde::Serialize for Digest {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> serde::Deserialize<'de> for Digest {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

/// An incremental hasher. Its state can be saved and then restored on another node.
#[derive(Debug, Clone)]
pub enum Hasher {
    /// Computes SHA-256.
    Sha256(Sha256),
    /// Computes SHA-512.
    Sha512(Sha512),
}

impl Hasher {
    /// Creates a hasher with no input.
    pub fn new(algorithm: Algorithm) -> Self {
        match algorithm {
            Algorithm::Sha256 => Self::Sha256(Sha256::new()),
            Algorithm::Sha512 => Self::Sha512(Sha512::new()),
        }
    }

    /// Returns the hasher's algorithm.
    pub fn algorithm(&self) -> Algorithm {
        match self {
            Self::Sha256(_) => Algorithm::Sha256,
            Self::Sha512(_) => Algorithm::Sha512,
        }
    }

    /// Hashes the next bytes of the content.
    pub fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Sha256(hasher) => roadstead_sha256::update(hasher, bytes),
            Self::Sha512(hasher) => hasher.update(bytes),
        }
    }

    /// Returns the digest of all input.
    pub fn finish(self) -> Digest {
        let algorithm = self.algorithm();
        let mut text = String::with_capacity(DIGEST_BYTES_MAX);
        text.push_str(algorithm.name());
        text.push(':');
        match self {
            Self::Sha256(hasher) => push_hex(&mut text, &hasher.finalize()),
            Self::Sha512(hasher) => push_hex(&mut text, &hasher.finalize()),
        }
        Digest {
            algorithm,
            text: text.into_boxed_str(),
        }
    }

    /// Encodes the state as a version byte, an algorithm byte and the serialized state of `sha2`.
    pub fn save(&self) -> Vec<u8> {
        let (algorithm, state) = match self {
            Self::Sha256(hasher) => (0, hasher.serialize().to_vec()),
            Self::Sha512(hasher) => (1, hasher.serialize().to_vec()),
        };
        let mut encoded = vec![HASH_STATE_VERSION, algorithm];
        encoded.extend_from_slice(&state);
        encoded
    }

    /// Restores a hasher from a saved state. Returns `None` if the state is damaged or has an
    /// unsupported version, in which case the caller must hash the content again.
    pub fn restore(encoded: &[u8]) -> Option<Self> {
        // The little-endian count of blocks follows the hash's eight words. No upload has 2^48
        // blocks, and `sha2` would panic on overflow when it converts a huge count to bits.
        let is_plausible =
            |count: Option<&[u8]>| count.is_some_and(|it| it[6..].iter().all(|byte| *byte == 0));
        match encoded {
            [HASH_STATE_VERSION, 0, state @ ..] if is_plausible(state.get(32..40)) => {
                Sha256::deserialize(state.try_into().ok()?)
                    .ok()
                    .map(Self::Sha256)
            }
            [HASH_STATE_VERSION, 1, state @ ..] if is_plausible(state.get(64..80)) => {
                Sha512::deserialize(state.try_into().ok()?)
                    .ok()
                    .map(Self::Sha512)
            }
            _ => None,
        }
    }
}

fn push_hex(text: &mut String, bytes: &[u8]) {
    for byte in bytes {
        for nibble in [byte >> 4, byte & 0xf] {
            text.push(char::from_digit(u32::from(nibble), 16).unwrap_or('0'));
        }
    }
}

/// Truncates user input, so that errors and logs stay bounded.
pub(crate) fn shorten(text: &str) -> String {
    match text.char_indices().nth(QUOTED_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EMPTY: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

    #[test]
    fn accepts_the_registered_algorithms() {
        let long = format!("sha512:{}", "a".repeat(128));
        for text in [EMPTY, long.as_str()] {
            let digest: Digest = text.parse().unwrap();
            assert_eq!(digest.to_string(), text);
            assert_eq!(format!("{}:{}", digest.algorithm(), digest.hex()), text);
            assert!(text.len() <= DIGEST_BYTES_MAX);
        }
    }

    #[test]
    fn rejects_invalid_digests() {
        let upper = EMPTY.to_uppercase();
        let short = &EMPTY[..EMPTY.len() - 1];
        let long = format!("{EMPTY}0");
        let huge = "x".repeat(1 << 20);
        for text in [
            "",
            ":",
            "sha256",
            "sha256:",
            ":abc",
            "md5:d41d8cd98f00b204e9800998ecf8427e",
            &upper,
            short,
            &long,
            "sha256:../../etc/passwd",
            "sha256:zz",
            "SHA256:00",
            &huge,
        ] {
            let error = text.parse::<Digest>().expect_err(text).to_string();
            assert!(error.chars().count() < 300, "{error}");
        }
    }

    #[test]
    fn hashes_known_content() {
        assert_eq!(Algorithm::Sha256.digest(b"").to_string(), EMPTY);
        assert!(
            Algorithm::Sha512
                .digest(b"abc")
                .hex()
                .starts_with("ddaf35a193617abacc417349")
        );
    }

    #[test]
    fn resumes_from_a_saved_state_at_any_offset() {
        let content: Vec<u8> = (0..1000u32).map(|n| (n % 251) as u8).collect();
        for algorithm in Algorithm::ALL {
            for split in [0, 1, 63, 64, 65, 127, 128, 129, 500, 1000] {
                let mut first = Hasher::new(algorithm);
                first.update(&content[..split]);
                let mut second = Hasher::restore(&first.save()).unwrap();
                assert_eq!(second.algorithm(), algorithm);
                second.update(&content[split..]);
                assert_eq!(
                    second.finish(),
                    algorithm.digest(&content),
                    "split at {split}"
                );
            }
        }
    }

    #[test]
    fn refuses_a_damaged_state() {
        let saved = Hasher::new(Algorithm::Sha256).save();
        assert!(Hasher::restore(&[]).is_none());
        assert!(Hasher::restore(&saved[..saved.len() - 1]).is_none());
        assert!(Hasher::restore(&[&saved[..], &[0]].concat()).is_none());
        assert!(Hasher::restore(&[&[9], &saved[1..]].concat()).is_none());
    }

    #[test]
    fn rejects_a_block_count_that_would_overflow() {
        for (algorithm, count) in [(Algorithm::Sha256, 34..42), (Algorithm::Sha512, 66..82)] {
            let mut saved = Hasher::new(algorithm).save();
            saved[count.start..count.start + 6].fill(0xff);
            let mut hasher = Hasher::restore(&saved).unwrap();
            hasher.update(&[0; 2048]);
            assert_eq!(hasher.finish().algorithm(), algorithm);
            saved[count].fill(0xff);
            assert!(Hasher::restore(&saved).is_none());
        }
    }

    /// Saved states stay on disk for the lifetime of an upload, so the encoding must not change
    /// unnoticed.
    #[test]
    fn saved_state_has_golden_bytes() {
        let mut hasher = Hasher::new(Algorithm::Sha256);
        hasher.update(b"abc");
        assert_eq!(
            Algorithm::Sha256.digest(&hasher.save()).hex()[..16],
            *"bc877d9e03859336",
        );
    }
}
