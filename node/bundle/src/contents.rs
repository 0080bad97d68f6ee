//! The list of a bundle's contents. Its signature covers everything else by digest.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_proto::{Digest, RepositoryName, Tag, platform};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::create::sent::Sent;
use crate::limits::{ENTRIES_MAX, HOLDERS_MAX, PARTS_MAX};

pub(crate) const CONTENTS: &str = "roadstead-contents.json";
pub(crate) const SIGNATURE: &str = "roadstead-contents.sig";
pub(crate) const VERSION: u32 = 1;

/// For each blob, some repositories that have it.
pub(crate) type Holders = BTreeMap<Digest, Vec<String>>;

pub(crate) fn add_holder(holders: &mut Holders, digest: &Digest, repository: &str) {
    let known = holders.entry(digest.clone()).or_default();
    if known.len() < HOLDERS_MAX && !known.iter().any(|it| it == repository) {
        known.push(repository.to_owned());
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Contents {
    pub(crate) bundle_version: u32,
    pub(crate) created_at_unix_ms: u64,
    /// The digest of `index.json`, which other tools read instead of `entries`.
    pub(crate) index: Digest,
    pub(crate) entries: Vec<Entry>,
    /// The blobs in the bundle, with their repositories at the source.
    pub(crate) blobs: Holders,
    /// The blobs that the receiver is expected to have.
    pub(crate) omitted: Holders,
    /// Other blobs that the receiver has, for the next `--since`, by the number of earlier bundles
    /// that did not need them either.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) carried: Vec<Holders>,
    /// What else the next `--since` must know of this bundle and the earlier ones.
    #[serde(default)]
    pub(crate) sent: Sent,
    /// The manifests that an index lists and the bundle may lack.
    pub(crate) absent: BTreeSet<Digest>,
    /// The platforms that each index lacks on purpose.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) omitted_platforms: BTreeMap<Digest, platform::Names>,
    /// Empty unless the bundle is split.
    pub(crate) parts: Vec<Part>,
}

impl Contents {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, Error> {
        #[derive(Deserialize)]
        struct Versioned {
            bundle_version: u32,
        }
        let invalid = |reason: String| Error::Bundle(format!("{CONTENTS} is invalid: {reason}"));
        let malformed = |error: serde_json::Error| invalid(error.to_string());
        let Versioned { bundle_version } = serde_json::from_slice(bytes).map_err(malformed)?;
        if bundle_version != VERSION {
            return Err(Error::Bundle(format!(
                "the bundle has format version {bundle_version}; use a newer release to read it"
            )));
        }
        let contents: Self = serde_json::from_slice(bytes).map_err(malformed)?;
        if contents.entries.len() > ENTRIES_MAX || contents.parts.len() > PARTS_MAX {
            return Err(invalid(format!(
                "it has more than {ENTRIES_MAX} entries or {PARTS_MAX} parts"
            )));
        }
        Ok(contents)
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) size: u64,
    pub(crate) digest: Digest,
}

/// The file name of the part at this position.
pub(crate) fn part_name(position: usize) -> String {
    format!("bundle.tar.{:03}", position + 1)
}

/// A tag, or a manifest without one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Fields", into = "Fields")]
pub(crate) struct Entry {
    pub(crate) repository: RepositoryName,
    pub(crate) tag: Option<Tag>,
    pub(crate) digest: Digest,
    /// When the tag got this digest. The later one wins a conflict.
    pub(crate) tag_time: Option<u64>,
    /// The time that orders the tag for retention.
    pub(crate) push_time: Option<u64>,
}

impl Entry {
    pub(crate) fn new(repository: &RepositoryName, tag: Option<Tag>, digest: &Digest) -> Self {
        Self {
            repository: repository.clone(),
            tag,
            digest: digest.clone(),
            tag_time: None,
            push_time: None,
        }
    }

    pub(crate) fn name(&self) -> String {
        match &self.tag {
            Some(tag) => format!("{}:{tag}", self.repository),
            None => format!("{}@{}", self.repository, self.digest),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Fields {
    repository: String,
    tag: Option<String>,
    digest: Digest,
    tag_time_unix_ms: Option<u64>,
    push_time_unix_ms: Option<u64>,
}

impl TryFrom<Fields> for Entry {
    type Error = String;

    fn try_from(fields: Fields) -> Result<Self, String> {
        let repository = fields.repository.parse::<RepositoryName>();
        let tag = fields.tag.map(|it| it.parse::<Tag>()).transpose();
        Ok(Self {
            repository: repository.map_err(|error| error.to_string())?,
            tag: tag.map_err(|error| error.to_string())?,
            digest: fields.digest,
            tag_time: fields.tag_time_unix_ms,
            push_time: fields.push_time_unix_ms,
        })
    }
}

impl From<Entry> for Fields {
    fn from(entry: Entry) -> Self {
        Self {
            repository: entry.repository.to_string(),
            tag: entry.tag.map(|it| it.to_string()),
            digest: entry.digest,
            tag_time_unix_ms: entry.tag_time,
            push_time_unix_ms: entry.push_time,
        }
    }
}
