//! The segment format: a version line, then length-delimited Raft entries. The key ends with a
//! checksum of the content, so writing a key again cannot change it.

use bytes::Bytes;
use prost::Message;
use prost::encoding::encode_varint;
use roadstead_proto::digest::Algorithm;
use roadstead_proto::rpc::raft::Entry;
use roadstead_storage::BlobStore;

use super::Error;
use super::layout::{Segment, Timeline};
use super::limits::SEGMENT_BYTES_MAX;

pub(super) const FIRST_LINE: &[u8] = b"roadstead log segment 1\n";

pub(super) fn checksum(content: &[u8]) -> String {
    Algorithm::Sha256.digest(content).hex()[..32].to_owned()
}

fn encode(entries: &[Bytes]) -> Vec<u8> {
    let mut content = FIRST_LINE.to_vec();
    for entry in entries {
        encode_varint(entry.len() as u64, &mut content);
        content.extend_from_slice(entry);
    }
    content
}

/// Whether a segment was written with exactly these encoded entries. It is not read.
pub(super) fn consists_of(segment: &Segment, entries: &[Bytes]) -> bool {
    segment.key.as_str().ends_with(&checksum(&encode(entries)))
}

/// Stores one or more encoded entries, starting at index `first`.
pub(super) async fn write(
    store: &dyn BlobStore,
    timeline: Timeline,
    first: u64,
    entries: &[Bytes],
) -> Result<Segment, Error> {
    let content = encode(entries);
    let (last, size) = (first + entries.len() as u64 - 1, content.len() as u64);
    let key = timeline.segment_key(first, last, &checksum(&content))?;
    store.put(&key, content.into()).await?;
    Ok(Segment {
        first,
        last,
        key,
        size,
    })
}

/// Downloads a segment and checks that it contains exactly the entries in its name.
pub(super) async fn read(store: &dyn BlobStore, segment: &Segment) -> Result<Vec<Entry>, Error> {
    let reader = store
        .read(&segment.key, None)
        .await
        .map_err(Error::of_read)?;
    let content = reader
        .collect(SEGMENT_BYTES_MAX)
        .await
        .map_err(Error::of_read)?;
    decode(segment, &content).map_err(|reason| Error::Damaged(format!("{} {reason}", segment.key)))
}

pub(super) fn decode(segment: &Segment, content: &Bytes) -> Result<Vec<Entry>, &'static str> {
    if !segment.key.as_str().ends_with(&checksum(content)) {
        return Err("is corrupt (checksum mismatch)");
    }
    if !content.starts_with(FIRST_LINE) {
        return Err("has a format that requires a newer version of roadstead");
    }
    let mut rest = content.slice(FIRST_LINE.len()..);
    let mut entries = Vec::new();
    while !rest.is_empty() {
        let entry = Entry::decode_length_delimited(&mut rest);
        entries.push(entry.map_err(|_| "contains a malformed entry")?);
    }
    let indexes = entries.iter().map(|entry| entry.log_id.map(|id| id.index));
    if !indexes.eq((segment.first..=segment.last).map(Some)) {
        return Err("does not contain the entries in its name");
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_truncation_bit_flip_and_wrong_range_is_detected() {
        let content =
            Bytes::from_static(b"roadstead log segment 1\n\x08\x0a\x04\x08\x01\x10\x07\x12\x00");
        let segment = Segment {
            first: 7,
            last: 7,
            key: checksum(&content).parse().unwrap(),
            size: 0,
        };
        assert_eq!(decode(&segment, &content).unwrap().len(), 1);
        for at in 0..content.len() {
            let mut flipped = content.to_vec();
            flipped[at] ^= 1;
            assert!(decode(&segment, &flipped.into()).is_err(), "{at}");
            assert!(decode(&segment, &content.slice(..at)).is_err(), "{at}");
        }
        assert!(decode(&Segment { last: 8, ..segment }, &content).is_err());
    }
}
