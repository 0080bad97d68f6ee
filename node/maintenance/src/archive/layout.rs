//! The names of the archive's objects, and the content of a head.
//!
//! ```text
//! index/<timeline>.head
//! index/<timeline>.base.<index>.<unix ms>
//! log/<timeline>.<last index>.<first index>.<checksum>
//! ```

use std::fmt;

use roadstead_storage::path::{ARCHIVE_INDEX_PREFIX, ARCHIVE_LOG_PREFIX};
use roadstead_storage::{Marker, ObjectInfo, ObjectKey, Result};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::limits::SEGMENT_WEIGHT_MIN;

/// Segments whose last indexes differ only in five digits form a shard, which is listed by prefix.
/// The newest segments can thus be found without listing a long history.
pub(super) const SHARD_ENTRIES: u64 = 100_000;

/// Identifies a timeline. Later timelines compare greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timeline {
    pub(crate) number: u64,
    pub(crate) cluster_id: Uuid,
    pub(crate) incarnation: u64,
    /// Separates two writers that chose the same number.
    pub(crate) nonce: u32,
}

impl Timeline {
    /// The marker under which the timeline was written.
    pub fn marker(&self) -> Marker {
        Marker {
            cluster_id: self.cluster_id,
            incarnation: self.incarnation,
        }
    }

    /// Splits a key into its timeline and the remaining fields.
    pub(crate) fn of(key: &ObjectKey) -> Option<(Self, Vec<&str>)> {
        let mut fields = key.as_str().rsplit('/').next()?.split('.');
        let mut parts = fields.next()?.splitn(4, '_');
        let timeline = Self {
            number: parts.next()?.parse().ok()?,
            cluster_id: parts.next()?.parse().ok()?,
            incarnation: parts.next()?.parse().ok()?,
            nonce: u32::from_str_radix(parts.next()?, 16).ok()?,
        };
        Some((timeline, fields.collect()))
    }

    pub(super) fn head_key(&self) -> Result<ObjectKey> {
        format!("{ARCHIVE_INDEX_PREFIX}{self}.head").parse()
    }

    pub(super) fn base_key(&self, index: u64, unix_ms: u64) -> Result<ObjectKey> {
        format!("{ARCHIVE_INDEX_PREFIX}{self}.base.{index:020}.{unix_ms}").parse()
    }

    pub(super) fn segment_key(&self, first: u64, last: u64, checksum: &str) -> Result<ObjectKey> {
        format!("{}{last:020}.{first}.{checksum}", self.log_prefix()).parse()
    }

    pub(super) fn log_prefix(&self) -> String {
        format!("{ARCHIVE_LOG_PREFIX}{self}.")
    }

    pub(super) fn shard_prefix(&self, shard: u64) -> String {
        format!("{}{shard:015}", self.log_prefix())
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            number,
            cluster_id,
            incarnation,
            nonce,
        } = self;
        write!(f, "{number:08}_{cluster_id}_{incarnation}_{nonce:08x}")
    }
}

/// Returns whether a key is that of a head, the only object that is overwritten.
pub(crate) fn is_head(key: &ObjectKey) -> bool {
    Timeline::of(key).is_some_and(|(_, fields)| fields == ["head"])
}

/// A backup within a timeline. Later bases compare greater.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Base {
    pub(crate) timeline: Timeline,
    pub(crate) index: u64,
    pub(crate) unix_ms: u64,
    pub(crate) key: ObjectKey,
    pub(crate) size: u64,
}

impl Base {
    pub(crate) fn parse(object: &ObjectInfo) -> Option<Self> {
        let (timeline, fields) = Timeline::of(&object.key)?;
        let ["base", index, unix_ms] = fields[..] else {
            return None;
        };
        Some(Self {
            timeline,
            index: index.parse().ok()?,
            unix_ms: unix_ms.parse().ok()?,
            key: object.key.clone(),
            size: object.size,
        })
    }
}

/// The log entries `first..=last`. Segments may overlap.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Segment {
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) key: ObjectKey,
    pub(super) size: u64,
}

impl Segment {
    pub(super) fn parse(object: &ObjectInfo) -> Option<Self> {
        let (_, fields) = Timeline::of(&object.key)?;
        let [last, first, _checksum] = fields[..] else {
            return None;
        };
        let segment = Self {
            first: first.parse().ok()?,
            last: last.parse().ok()?,
            key: object.key.clone(),
            size: object.size,
        };
        (segment.first <= segment.last && !object.unfinished).then_some(segment)
    }

    /// The cost of restoring it, comparable to the size of a base.
    pub(super) fn weight(&self) -> u64 {
        self.size.max(SEGMENT_WEIGHT_MIN)
    }
}

/// The only object that is overwritten. It is stored as JSON and may lag behind the segments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The timeline reaches at least this entry, which reveals a lost final segment.
    pub(crate) index: u64,
    /// Changes with every update, which reveals a running writer.
    pub(crate) unix_ms: u64,
    /// `Settings::outruns` when the timeline began.
    pub(super) divergences: u64,
    /// `Settings::heartbeat`. A higher one in the store was written after this head.
    pub heartbeat: u64,
    pub is_synchronous: bool,
    /// The only member archived everything and shut down.
    pub is_closed: bool,
    /// The writer has a data directory, which a takeover would make unusable.
    #[serde(default)]
    pub has_data_directory: bool,
    /// When a node without a data directory first started after an operator's restore, or 0 if
    /// there was none. Each timeline of such a node inherits it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_unix_ms: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "00000003_00000000-0000-0000-0000-000000000007_2_000000ff";
    const TIMELINE: Timeline = Timeline {
        number: 3,
        cluster_id: Uuid::from_u128(7),
        incarnation: 2,
        nonce: 255,
    };

    fn object(name: &str) -> ObjectInfo {
        ObjectInfo {
            key: format!("roadstead/v1/archive/{name}").parse().unwrap(),
            size: 1,
            unfinished: false,
        }
    }

    #[test]
    fn stored_names_and_heads_stay_readable() {
        let base = Base::parse(&object(&format!(
            "index/{NAME}.base.00000000000000000009.5"
        )))
        .unwrap();
        assert_eq!((base.timeline, base.index, base.unix_ms), (TIMELINE, 9, 5));
        assert_eq!(base.key, TIMELINE.base_key(9, 5).unwrap());
        let segment =
            Segment::parse(&object(&format!("log/{NAME}.00000000000000000012.10.ab"))).unwrap();
        assert_eq!((segment.first, segment.last), (10, 12));
        assert_eq!(segment.key, TIMELINE.segment_key(10, 12, "ab").unwrap());
        let head = r#"{"index":0,"unix_ms":0,"divergences":0,"heartbeat":0,
            "is_synchronous":false,"is_closed":false}"#;
        assert_eq!(serde_json::from_str::<Head>(head).unwrap(), Head::default());
    }

    #[test]
    fn shard_prefix_matches_exactly_its_segments() {
        for last in [99_999, 100_000, 199_999, 200_000, 1_000_000] {
            let key = TIMELINE.segment_key(1, last, "ab").unwrap();
            let matches = key.as_str().starts_with(&TIMELINE.shard_prefix(1));
            assert_eq!(matches, last / SHARD_ENTRIES == 1, "{last}");
        }
    }

    #[test]
    fn other_files_are_not_archive_objects() {
        for name in [
            ".DS_Store",
            &format!("{NAME}.2.1.ab.bak"),
            &format!("{NAME}.1.2.ab"),
        ] {
            assert_eq!(Segment::parse(&object(name)), None, "{name}");
            assert_eq!(Base::parse(&object(name)), None, "{name}");
        }
    }
}
