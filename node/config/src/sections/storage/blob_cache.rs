//! The `storage.blobcache` section: the cache of blobs on the node's disk.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;

use crate::reading::As;
use crate::values::size::{Reserve, SizeOrShare};
use crate::{DataDirectory, NodeConfig};

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct BlobCache {
    /// Keep pulled blobs on the node's disk. Applies only to object stores.
    #[serde(rename = "enabled")]
    #[schemars(extend("otherwise" = "`true` with `storage.redirect.disable` and a data or cache directory"))]
    is_enabled: Option<bool>,
    /// Directory for cached blobs. Each node needs its own.
    #[schemars(extend("otherwise" = "`blobcache` in `cluster.datadir`"))]
    pub directory: Option<PathBuf>,
    /// Maximum size of the cache. Also accepts a percentage of its volume.
    #[serde(with = "As::<Option<SizeOrShare>>")]
    #[schemars(extend("otherwise" = "the smaller of `20GiB` and `10%`"))]
    size: Option<Reserve>,
}

impl BlobCache {
    /// Returns the size of the cache on a volume of `total` bytes.
    pub fn size_on(&self, total: u64) -> u64 {
        self.size
            .map_or((total / 10).min(20 << 30), |size| size.of(total))
    }
}

impl NodeConfig {
    /// Returns the settings of the blob cache, if the node has one.
    pub fn blob_cache(&self) -> Option<&BlobCache> {
        let cache = &self.storage.blob_cache;
        let has_disk = cache.directory.is_some() || self.cluster.data != DataDirectory::Temporary;
        let by_default = has_disk && !self.storage.may_redirect();
        let is_enabled = self.storage.driver.is_object_store()
            && cache.is_enabled.unwrap_or(by_default)
            && !matches!(cache.size, Some(Reserve::Bytes(0) | Reserve::Percent(0)));
        is_enabled.then_some(cache)
    }
}
