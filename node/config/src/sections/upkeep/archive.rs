//! The `archive` section: the copy of the metadata in the object store.

use schemars::JsonSchema;
use serde::Deserialize;

use crate::reading::Place;
use crate::{ClusterConfig, DataDirectory, Driver, StorageConfig};

/// How the metadata is archived. The leader's values apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Archive {
    /// Continuously copy the metadata to the object store.
    #[serde(rename = "enabled")]
    #[schemars(extend("default" = true))]
    pub is_enabled: bool,
    /// Acknowledge pushes and deletes only after they are archived. Not available in a cluster.
    #[serde(rename = "synchronous")]
    #[schemars(extend("otherwise" = "`true` on an object store without `cluster.datadir`"))]
    pub is_synchronous: bool,
    /// The node has no data directory, and restores its metadata at every start.
    #[serde(skip)]
    pub is_only_copy: bool,
}

impl Archive {
    pub(crate) fn finish(
        self,
        at: &Place<'_>,
        storage: &StorageConfig,
        cluster: &ClusterConfig,
    ) -> Self {
        let is_persistent = !matches!(storage.driver, Driver::InMemory);
        let is_clustered = cluster.group.is_some();
        let is_only_copy =
            is_persistent && !is_clustered && cluster.data == DataDirectory::Temporary;
        let is_enabled = self.is_enabled;
        let is_synchronous = self.is_synchronous || is_only_copy && !at.has("synchronous");
        let conflict = if is_only_copy && !(is_enabled && is_synchronous) {
            Some(
                "without cluster.datadir, the archive is the only copy of the metadata and must \
                 be enabled and synchronous; set cluster.datadir or remove the archive section",
            )
        } else if is_synchronous && is_clustered {
            Some("archive.synchronous is not available in a cluster; remove it")
        } else if is_synchronous && !is_enabled {
            Some("archive.synchronous requires archive.enabled; remove one of them")
        } else {
            None
        };
        if let Some(message) = conflict {
            at.error(message);
        }
        Self {
            is_enabled: is_only_copy || (is_enabled && is_persistent && !storage.is_read_only),
            is_synchronous,
            is_only_copy,
        }
    }
}
