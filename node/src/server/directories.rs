//! The locations of a node's metadata and blobs.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use roadstead_cluster::Metadata;
use roadstead_storage::s3;

use super::Stopped;
use super::scratch::Scratch;
use crate::config::{Config, DataDirectory, Driver};
use crate::integrity::disk_space::Disk;

/// The metadata directory and the blob location.
pub(super) struct Directories {
    pub(super) metadata: PathBuf,
    /// The blob location, for display.
    pub(super) data: String,
    // The temporary directory, if any, which is removed on drop.
    _temporary: Option<Scratch>,
}

impl Directories {
    pub(super) fn of(config: &Config) -> Result<Self, Stopped> {
        let data = match &config.storage.driver {
            Driver::Filesystem { root } => absolute(root),
            Driver::InMemory => "memory (not persistent)".to_owned(),
            Driver::S3(options) => bucket(options),
            Driver::Gcs(gcs) => format!("gs://{}/{}", gcs.bucket, gcs.root),
            Driver::Azure(azure) => format!(
                "azure://{}/{}/{}",
                azure.account, azure.container, azure.root
            ),
            Driver::Swift(swift) => format!("swift://{}/{}", swift.container, swift.prefix),
        };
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
        Ok(Self {
            metadata,
            data,
            _temporary: temporary,
        })
    }

    /// Returns the directories on local disks, whose free space must be monitored.
    pub(super) fn on_disk(&self, config: &Config, metadata: &Metadata) -> Vec<Disk> {
        let root = match &config.storage.driver {
            Driver::Filesystem { root } => Some(root),
            _ => None,
        };
        let device = |directory: &Path| fs::metadata(directory).ok().map(|found| found.dev());
        let mut disks = vec![Disk {
            directory: self.metadata.clone(),
            has_blobs: root.is_some_and(|root| device(root) == device(&self.metadata)),
            needed: Box::new(metadata.compaction_bytes()),
        }];
        if let Some(root) = root {
            disks.push(Disk {
                directory: root.clone(),
                has_blobs: true,
                needed: Box::new(|| 0),
            });
        }
        disks
    }
}

/// Formats a bucket as an `s3://` URL with its endpoint or region.
fn bucket(options: &s3::Options) -> String {
    let s3::Options { bucket, root, .. } = options;
    let location = format!("s3://{bucket}/{root}");
    match (&options.endpoint, &options.region) {
        (Some(endpoint), _) => format!("{location} at {endpoint}"),
        (None, Some(region)) => format!("{location} in {region}"),
        (None, None) => location,
    }
}

pub(super) fn absolute(path: &Path) -> String {
    std::path::absolute(path)
        .unwrap_or_else(|_| path.to_owned())
        .display()
        .to_string()
}
