//! The `archive` section: the copy of the metadata in the object store.

use super::cluster::{ClusterConfig, DataDirectory};
use super::reader::Section;
use super::schema::Key;
use super::storage::{Driver, StorageConfig};

pub(super) const KEYS: &[Key] = &[
    Key::boolean(
        "enabled",
        "Continuously copy the metadata to the object store.",
    )
    .default("true"),
    Key::boolean(
        "synchronous",
        "Acknowledge pushes and deletes only after they are archived. Not available in a cluster.",
    )
    .default("`true` on an object store without `cluster.datadir`"),
];

/// How the metadata is archived. The leader's values apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Archive {
    pub(crate) is_enabled: bool,
    pub(crate) is_synchronous: bool,
    /// The node has no data directory, and restores its metadata at every start.
    pub(crate) is_only_copy: bool,
}

impl Archive {
    pub(super) fn read(
        root: &mut Section<'_>,
        storage: &StorageConfig,
        cluster: &ClusterConfig,
    ) -> Self {
        let mut section = root.section("archive");
        let is_persistent = !matches!(storage.driver, Driver::InMemory);
        let is_clustered = cluster.group.is_some();
        let is_only_copy =
            is_persistent && !is_clustered && cluster.data == DataDirectory::Temporary;
        let is_enabled = section.boolean("enabled", true);
        let is_synchronous = section.boolean("synchronous", is_only_copy);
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
            section.report().error(section.origin(), message);
        }
        Self {
            is_enabled: is_only_copy || (is_enabled && is_persistent && !storage.is_read_only),
            is_synchronous,
            is_only_copy,
        }
    }
}
