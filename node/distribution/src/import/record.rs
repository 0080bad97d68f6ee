//! The file that an export writes next to each tag link.
//!
//! Distribution has no push time except the modification time of the link, which object stores
//! cannot set and most copy tools reset.

use bytes::Bytes;
use roadstead_proto::Digest;
use roadstead_proto::digest_tag::{DigestTag, Suffix};
use serde::Deserialize;
use serde_json::json;

use super::limits::RECORD_DELAY_MAX_MS;

#[derive(Deserialize)]
struct Record {
    digest: String,
    pushed_unix_ms: u64,
}

/// A tag in a Distribution tree.
pub(crate) struct StoredTag {
    pub(crate) digest: Digest,
    /// The modification time of the link; 0 if the store does not report it.
    pub(crate) modified_unix_ms: u64,
    /// The push time, where 0 means unknown. `None` unless an export wrote this value of the tag.
    pub(crate) recorded_unix_ms: Option<u64>,
}

impl StoredTag {
    /// Reads the tag's record. It is ignored if it is damaged, or if Distribution has written the
    /// link since.
    pub(super) fn read_record(&mut self, content: &[u8], written_unix_ms: u64) {
        let is_recent =
            self.modified_unix_ms <= written_unix_ms.saturating_add(RECORD_DELAY_MAX_MS);
        self.recorded_unix_ms = serde_json::from_slice::<Record>(content)
            .ok()
            .filter(|record| is_recent && record.digest == self.digest.as_str())
            .map(|record| record.pushed_unix_ms);
    }
}

/// The content of a record.
pub(crate) fn encode_record(digest: &Digest, pushed_unix_ms: u64) -> Bytes {
    let record = json!({ "digest": digest.as_str(), "pushed_unix_ms": pushed_unix_ms });
    record.to_string().into()
}

/// Whether a tag is named like one that lists referrers, `<algorithm>-<64 hex digits>`.
pub(super) fn is_referrers_tag(tag: &str) -> bool {
    DigestTag::parse(tag).is_some_and(|parsed| parsed.suffix == Suffix::None)
}
