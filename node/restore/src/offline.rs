//! Prepares a stopped node to run inside a maintenance command, such as `garbage-collect`.
//!
//! A job's configuration often differs from the service's, which may get settings from its
//! environment. The job must not impose it on the cluster or take the service's place.

use roadstead_cluster::boxed;
use std::path::Path;
use std::time::Duration;

use futures::StreamExt;
use roadstead_base::error::Source;
use roadstead_base::integrity::bootstrap;
use roadstead_cluster::{Metadata, Restore};
use roadstead_config::{DataDirectory, NodeConfig};
use roadstead_maintenance::archive::{Catalog, Recovery};
use roadstead_maintenance::store_move::settings::open_main;
use roadstead_storage::{BlobStore, Marker};

use crate::recovery;
use crate::recovery::{Owner, RecoveryError};
use crate::scratch::Scratch;

/// Keeps a temporary copy of the metadata until it is dropped.
#[derive(Debug)]
pub struct Prepared {
    _copy: Option<Scratch>,
}

/// Changes `config` so that the node does only what the command asks of it. For a dry run, the node
/// gets a copy of the metadata and writes nothing to the store.
#[boxed]
pub async fn prepare(config: &mut NodeConfig, is_dry_run: bool) -> Result<Prepared, Source> {
    disable_background_work(config);
    if !is_dry_run {
        if config.archive.is_only_copy {
            refuse_takeover(config).await?;
        }
        return Ok(Prepared { _copy: None });
    }
    let scratch = Scratch::new(&std::env::temp_dir())?;
    let copy = scratch.path().join("metadata");
    match &config.cluster.data {
        DataDirectory::At(datadir) => Metadata::copy_directory(datadir, &copy)?,
        DataDirectory::Temporary => Box::pin(read_archive(config, scratch.path(), &copy)).await?,
    }
    config.cluster.data = DataDirectory::At(copy);
    let archive = &mut config.archive;
    (archive.is_enabled, archive.is_synchronous) = (false, false);
    archive.is_only_copy = false;
    Ok(Prepared {
        _copy: Some(scratch),
    })
}

fn disable_background_work(config: &mut NodeConfig) {
    // This also stops retention and regular garbage collection.
    config.storage.is_read_only = true;
    config.is_maintenance = true;
    config.isolate();
    config.policies.file = None;
    config.audit.retention = Duration::from_secs(u32::MAX.into());
    config.audit.entries_max = u32::MAX;
    // Unset ages leave the cluster's settings unchanged.
    let collection = &mut config.collection;
    (collection.grace, collection.reading_delay) = (None, None);
    (collection.backup_retention, collection.untagged) = (None, None);
    config.storage.upload_purging.is_given = false;
}

async fn marker(store: &dyn BlobStore) -> Result<Marker, Source> {
    let marker = store.read_marker().await?;
    marker.ok_or_else(|| "the object store has no marker".into())
}

/// Fails if the registry normally has a data directory, because starting without one would fence
/// its node.
async fn refuse_takeover(config: &NodeConfig) -> Result<(), Source> {
    let store = open_main(config).await?;
    let marker = marker(store.as_ref()).await?;
    let catalog = Catalog::load(store.as_ref(), marker.cluster_id).await?;
    let head = catalog.head(store.as_ref()).await?;
    if head.is_some_and(|head| head.has_data_directory || !head.is_synchronous) {
        return Err(
            "this registry keeps its metadata in a data directory, but `cluster.datadir` is not \
             set; run this command with the service's configuration, environment and volume"
                .into(),
        );
    }
    Ok(())
}

/// Builds `datadir` from the archive without taking over the store.
async fn read_archive(config: &NodeConfig, scratch: &Path, datadir: &Path) -> Result<(), Source> {
    let store = open_main(config).await?;
    let marker = marker(store.as_ref()).await?;
    match recovery::find_owner(store.as_ref(), marker).await? {
        Owner::Running => return Err(RecoveryError::SecondReplica.into()),
        Owner::Unknown => return Err(RecoveryError::NeedsOperator.into()),
        Owner::Gone | Owner::NeverServed => {}
    }
    let recovery = Recovery {
        store: store.as_ref(),
        marker,
        at_unix_ms: None,
        scratch,
        feature_level_max: bootstrap::feature_level(None),
        progress: &|_, _| {},
    };
    let recovered = Box::pin(recovery.run()).await?;
    let restore = Restore {
        datadir,
        address: String::new(),
    };
    roadstead_cluster::restore(&restore, recovered.pieces.map(Ok)).await?;
    Ok(())
}
