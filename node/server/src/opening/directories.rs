//! The locations of a node's metadata and blobs.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use roadstead_base::error::Stopped;
use roadstead_base::integrity::disk_space::Disk;
use roadstead_cluster::Metadata;
use roadstead_config::{DataDirectory, Driver, NodeConfig};
use roadstead_restore::scratch::Scratch;
use roadstead_storage::filesystem::{make_private, make_private_or_warn};

use super::unmounted;

/// The metadata directory.
pub(crate) struct Directories {
    pub(crate) metadata: PathBuf,
    // The temporary directory, if any, which is removed on drop.
    _temporary: Option<Scratch>,
}

impl Directories {
    pub(crate) fn of(config: &NodeConfig) -> Result<Self, Stopped> {
        let roots = [Some(&config.storage.driver), config.storage.next.as_ref()].map(root);
        // During a move, the node may have left the first store for good.
        let used = roots[1].or(roots[0].filter(|_| config.storage.next.is_none()));
        used.map_or(Ok(()), |root| unmounted::check(root))
            .map_err(Stopped::Start)?;
        let (metadata, temporary) = match &config.cluster.data {
            DataDirectory::At(path) => (path.clone(), None),
            DataDirectory::Temporary => {
                let parent = std::env::temp_dir();
                let scratch = Scratch::new(&parent).map_err(|error| {
                    Stopped::Start(format!(
                        "cannot create a temporary directory in {}: {error}; set TMPDIR to a \
                         writable directory, or set `cluster.datadir`",
                        parent.display()
                    ))
                })?;
                (scratch.path().join("metadata"), Some(scratch))
            }
        };
        keep_private(&metadata);
        Ok(Self {
            metadata,
            _temporary: temporary,
        })
    }

    /// Returns the directories on local disks, whose free space must be monitored.
    pub(crate) fn on_disk(&self, config: &NodeConfig, metadata: &Metadata) -> Vec<Disk> {
        let roots = [Some(&config.storage.driver), config.storage.next.as_ref()].map(root);
        let device = |directory: &Path| fs::metadata(directory).ok().map(|found| found.dev());
        // During a move, the blobs may leave the disk of the metadata.
        let only_root = roots[0].filter(|_| config.storage.next.is_none());
        let mut disks = vec![Disk {
            directory: self.metadata.clone(),
            has_blobs: only_root.is_some_and(|root| device(root) == device(&self.metadata)),
            needed: Box::new(metadata.compaction_bytes()),
        }];
        disks.extend(roots.into_iter().flatten().map(|root| Disk {
            directory: root.clone(),
            has_blobs: true,
            needed: Box::new(|| 0),
        }));
        disks
    }
}

/// Closes an existing data directory to other users. If it belongs to another user or is open to
/// all, as a mount point can be, closes the directories in it instead.
fn keep_private(datadir: &Path) {
    if make_private(datadir).is_ok() {
        return;
    }
    for name in ["log", "snapshots", "state"] {
        make_private_or_warn(&datadir.join(name));
    }
}

/// Returns the directory of a `filesystem` driver.
pub(crate) fn root(driver: Option<&Driver>) -> Option<&PathBuf> {
    match driver? {
        Driver::Filesystem { root } => Some(root),
        _ => None,
    }
}

pub(crate) fn absolute(path: &Path) -> String {
    std::path::absolute(path)
        .unwrap_or_else(|_| path.to_owned())
        .display()
        .to_string()
}
