//! The checkpoint payload of a multipart upload.
//!
//! Invariant: every encoding that was ever written stays decodable, so fields are added and never
//! changed.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;

use crate::checkpoint::Checkpoint;
use crate::error::{Error, Result};

/// A stored part.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Part {
    /// The part number, starting at 1. Numbers may have gaps.
    #[prost(uint32, tag = "1")]
    pub(crate) number: u32,
    /// The store's identifier for the part's content.
    #[prost(string, tag = "2")]
    pub(crate) tag: String,
}

/// The bytes after the last part, stored as a separate object.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Tail {
    /// The name of the tail object.
    #[prost(string, tag = "1")]
    pub(super) name: String,
    /// The size of the tail in bytes.
    #[prost(uint64, tag = "2")]
    pub(super) bytes: u64,
}

/// The location of the bytes that a checkpoint covers.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Payload {
    /// Whether the bytes are stored as the final object, so that nothing can be appended.
    #[prost(bool, tag = "1")]
    pub(super) is_sealed: bool,
    /// The multipart upload ID, or empty if no upload was started.
    #[prost(string, tag = "2")]
    pub(super) upload: String,
    /// The next part number. When the checkpoint was created, no part had used it or a higher one.
    #[prost(uint32, tag = "3")]
    pub(super) next_number: u32,
    /// The total size of the parts, or the size of the sealed object.
    #[prost(uint64, tag = "4")]
    pub(super) bytes: u64,
    /// The parts, ordered by number.
    #[prost(message, repeated, tag = "5")]
    pub(super) parts: Vec<Part>,
    /// The bytes after the last part, if there are any.
    #[prost(message, optional, tag = "6")]
    pub(super) tail: Option<Tail>,
}

impl Payload {
    pub(super) fn tail_bytes(&self) -> u64 {
        self.tail.as_ref().map_or(0, |tail| tail.bytes)
    }

    pub(super) fn checkpoint(&self, tag: &[u8]) -> Result<Checkpoint> {
        let mut encoded = BytesMut::with_capacity(tag.len() + self.encoded_len());
        encoded.put_slice(tag);
        encoded.put_slice(&self.encode_to_vec());
        Checkpoint::new(self.bytes + self.tail_bytes(), encoded.freeze())
    }

    /// Decodes the output of [`Self::checkpoint`]. Rejects another driver's checkpoint.
    pub(super) fn of(checkpoint: &Checkpoint, tag: &[u8]) -> Result<Self> {
        let Some(encoded) = checkpoint.payload().strip_prefix(tag) else {
            return Err(Error::invalid_checkpoint(
                "written by another driver or a newer version",
            ));
        };
        let payload = Self::decode(Bytes::copy_from_slice(encoded)).map_err(|error| {
            Error::invalid_checkpoint(format!("cannot decode payload: {error}"))
        })?;
        let named = payload.bytes.checked_add(payload.tail_bytes());
        if named != Some(checkpoint.offset()) {
            return Err(Error::invalid_checkpoint(format!(
                "offset is {} but the parts total {} bytes",
                checkpoint.offset(),
                payload.bytes.saturating_add(payload.tail_bytes())
            )));
        }
        Ok(payload)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{PART_NUMBER_MAX, PAYLOAD_BYTES_MAX};

    const TAG: &[u8] = b"s3-1";

    fn golden() -> Payload {
        Payload {
            is_sealed: false,
            upload: "u".to_owned(),
            next_number: 3,
            bytes: 10,
            parts: vec![
                Part {
                    number: 1,
                    tag: "a".to_owned(),
                },
                Part {
                    number: 2,
                    tag: "b".to_owned(),
                },
            ],
            tail: Some(Tail {
                name: "t".to_owned(),
                bytes: 4,
            }),
        }
    }

    #[test]
    fn golden_bytes_stay_the_same() {
        let checkpoint = golden().checkpoint(TAG).unwrap();
        let expected = b"s3-1\x12\x01u\x18\x03\x20\x0a\x2a\x05\x08\x01\x12\x01a\
                         \x2a\x05\x08\x02\x12\x01b\x32\x05\x0a\x01t\x10\x04";
        assert_eq!(checkpoint.payload().as_ref(), expected);
        assert_eq!(checkpoint.offset(), 14);
        assert_eq!(Payload::of(&checkpoint, TAG).unwrap(), golden());
    }

    #[test]
    fn other_drivers_and_other_sizes_are_refused() {
        let right = golden().checkpoint(TAG).unwrap();
        let wrong = [
            Checkpoint::new(13, right.payload().clone()).unwrap(),
            Checkpoint::new(u64::MAX, right.payload().clone()).unwrap(),
            Checkpoint::new(0, &b"fs1"[..]).unwrap(),
            Checkpoint::new(0, &b"s3-1\xff"[..]).unwrap(),
        ];
        for checkpoint in wrong {
            let error = Payload::of(&checkpoint, TAG).unwrap_err();
            assert_eq!(error.kind(), "invalid_checkpoint");
        }
    }

    #[test]
    fn all_parts_of_the_largest_upload_fit() {
        let tag = format!("\"{}\"", "f".repeat(32));
        let parts = (1..=PART_NUMBER_MAX)
            .map(|number| Part {
                number,
                tag: tag.clone(),
            })
            .collect();
        let payload = Payload { parts, ..golden() };
        assert!(payload.encoded_len() < PAYLOAD_BYTES_MAX);
        payload.checkpoint(TAG).unwrap();
    }
}
