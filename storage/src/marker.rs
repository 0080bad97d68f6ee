//! The marker, which records the cluster that owns a store. It only detects conflicts; it is not a
//! fence or a lock.
//!
//! The format is text, so that an operator can read it with `cat`:
//!
//! ```text
//! roadstead-marker 1
//! cluster 6f1c2b1e-8a8e-4c3e-9f43-0d8b8c1f7a55
//! incarnation 1
//! ```
//!
//! Invariant: each marker has exactly one encoding, and the decoder accepts no other.

use std::fmt;

use uuid::Uuid;

use crate::error::{Error, Result};
use crate::path::MARKER_KEY;

const FIRST_WORD: &str = "roadstead-marker";
const VERSION: u64 = 1;

/// Replaces the marker of a store that the registry has left. Older releases refuse its version.
const MOVED: &str = "roadstead-marker 2\nmoved-to ";

/// The cluster and incarnation that own a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The ID assigned to the cluster at bootstrap.
    pub cluster_id: Uuid,
    /// Increased by every restore, so that nodes from before the restore can detect it.
    pub incarnation: u64,
}

impl Marker {
    /// Returns the text to store.
    pub fn encode(&self) -> String {
        self.to_string()
    }

    /// Returns the text that replaces the marker once the registry has moved to `location`.
    pub fn encode_moved(location: &str) -> String {
        format!("{MOVED}{location}\n")
    }

    /// Decodes the output of [`Marker::encode`], in the current version or any earlier one.
    ///
    /// # Errors
    ///
    /// [`Error::Unsuitable`] for the output of [`Marker::encode_moved`], [`Error::NewerMarker`] for
    /// an unknown version, and [`Error::Corrupt`] for any other invalid input.
    pub fn decode(encoded: &[u8]) -> Result<Self> {
        let damaged = |reason: &str| {
            let repair = "run `roadstead cluster repair-marker --config FILE`";
            Error::corrupt(MARKER_KEY, format!("{reason}; {repair}"))
        };
        let text = std::str::from_utf8(encoded).map_err(|_| damaged("not valid UTF-8"))?;
        if let Some(location) = text.strip_prefix(MOVED) {
            let reason = format!(
                "the registry has moved from this store to {}; make that store the driver in \
                 `storage` and remove `storage.next` (see docs/guides/storage/moving.md)",
                location.trim_end()
            );
            return Err(Error::misconfigured("outdated settings", reason, None));
        }
        let mut lines = text.lines();
        let mut field = |name: &str| {
            lines
                .next()
                .and_then(|line| line.strip_prefix(name)?.strip_prefix(' '))
                .ok_or_else(|| damaged(&format!("missing {name:?} line")))
        };
        let version: u64 = field(FIRST_WORD)?
            .parse()
            .map_err(|_| damaged("the version is not a number"))?;
        if version != VERSION {
            return Err(Error::NewerMarker { version });
        }
        let cluster_id = Uuid::try_parse(field("cluster")?)
            .map_err(|_| damaged("the cluster id is not a UUID"))?;
        let incarnation = field("incarnation")?
            .parse()
            .map_err(|_| damaged("the incarnation is not a number"))?;
        let marker = Self {
            cluster_id,
            incarnation,
        };
        if marker.encode() != text {
            return Err(damaged(
                "unexpected formatting; the marker may have been edited",
            ));
        }
        Ok(marker)
    }
}

impl fmt::Display for Marker {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "{FIRST_WORD} {VERSION}")?;
        writeln!(formatter, "cluster {}", self.cluster_id.hyphenated())?;
        writeln!(formatter, "incarnation {}", self.incarnation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = "roadstead-marker 1\n\
                          cluster 6f1c2b1e-8a8e-4c3e-9f43-0d8b8c1f7a55\n\
                          incarnation 18446744073709551615\n";

    #[test]
    fn golden_text_stays_the_same() {
        let marker = Marker {
            cluster_id: Uuid::from_u128(0x6f1c_2b1e_8a8e_4c3e_9f43_0d8b_8c1f_7a55),
            incarnation: u64::MAX,
        };
        assert_eq!(marker.encode(), GOLDEN);
        assert_eq!(Marker::decode(GOLDEN.as_bytes()).unwrap(), marker);
    }

    #[test]
    fn every_truncation_is_refused() {
        for length in 0..GOLDEN.len() {
            let error = Marker::decode(&GOLDEN.as_bytes()[..length]).expect_err("cut short");
            assert_eq!(error.kind(), "corrupt", "{length} bytes");
        }
    }

    #[test]
    fn rejects_malformed_markers() {
        let upper_case = GOLDEN.replace("6f1c", "6F1C");
        let newer = GOLDEN.replace("marker 1", "marker 2");
        let padded = GOLDEN.replace("marker 1", "marker 01");
        let windows = GOLDEN.replace('\n', "\r\n");
        let signed = GOLDEN.replace("incarnation 1", "incarnation +1");
        let too_large = GOLDEN.replace("615\n", "616\n");
        let trailing = format!("{GOLDEN}more 1\n");
        let swapped = "roadstead-marker 1\nincarnation 1\n\
                       cluster 6f1c2b1e-8a8e-4c3e-9f43-0d8b8c1f7a55\n";
        let table: [(&[u8], &str); 10] = [
            (b"", "missing"),
            (b"\xff\xfe", "not valid UTF-8"),
            (b"hello\n", "missing"),
            (padded.as_bytes(), "formatting"),
            (upper_case.as_bytes(), "formatting"),
            (windows.as_bytes(), "formatting"),
            (signed.as_bytes(), "formatting"),
            (too_large.as_bytes(), "not a number"),
            (trailing.as_bytes(), "formatting"),
            (swapped.as_bytes(), "missing"),
        ];
        for (encoded, reason) in table {
            let error = Marker::decode(encoded).expect_err(reason);
            assert_eq!(error.kind(), "corrupt", "{reason}");
            assert!(error.to_string().contains(reason), "{reason}: {error}");
        }
        let error = Marker::decode(newer.as_bytes()).unwrap_err();
        assert!(
            matches!(error, Error::NewerMarker { version: 2 }),
            "{error}"
        );
    }
}
