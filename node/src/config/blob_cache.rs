//! The `storage.blobcache` section: the cache of blobs on the node's disk.

use std::path::PathBuf;

use super::reader::{Section, expected};
use super::schema::Key;
use super::size::Reserve;
use super::{DataDirectory, NodeConfig};

pub(super) const KEYS: &[Key] = &[
    Key::boolean(
        "enabled",
        "Keep pulled blobs on the node's disk. Applies only to object stores.",
    )
    .default("`true` with `storage.redirect.disable` and a data or cache directory"),
    Key::string(
        "directory",
        "Directory for cached blobs. Each node needs its own.",
    )
    .default("`blobcache` in `cluster.datadir`"),
    Key::size(
        "size",
        "Maximum size of the cache. Also accepts a percentage of its volume.",
    )
    .default("the smaller of `20GiB` and `10%`"),
];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BlobCache {
    is_enabled: Option<bool>,
    pub(crate) directory: Option<PathBuf>,
    size: Option<Reserve>,
}

impl BlobCache {
    pub(super) fn read(section: &mut Section<'_>) -> Self {
        let is_given = section.node("enabled").is_some();
        let directory = section.parsed(
            "directory",
            expected("a directory", "/var/cache/roadstead"),
            |text| (!text.is_empty()).then(|| PathBuf::from(text)),
        );
        let wanted = expected("a size or a percentage below 100", "50GiB");
        Self {
            is_enabled: is_given.then(|| section.boolean("enabled", true)),
            directory,
            size: section.parsed("size", wanted, Reserve::parse),
        }
    }

    /// Returns the size of the cache on a volume of `total` bytes.
    pub(crate) fn size_on(&self, total: u64) -> u64 {
        self.size
            .map_or((total / 10).min(20 << 30), |size| size.of(total))
    }
}

impl NodeConfig {
    /// Returns the settings of the blob cache, if the node has one.
    pub(crate) fn blob_cache(&self) -> Option<&BlobCache> {
        let cache = &self.storage.blob_cache;
        let has_disk = cache.directory.is_some() || self.cluster.data != DataDirectory::Temporary;
        let by_default = has_disk && !self.storage.may_redirect();
        let is_enabled = self.storage.driver.is_object_store()
            && cache.is_enabled.unwrap_or(by_default)
            && !matches!(cache.size, Some(Reserve::Bytes(0) | Reserve::Percent(0)));
        is_enabled.then_some(cache)
    }
}
