//! Writes a lost or corrupt marker again.
//!
//! A missing marker usually means the wrong store or a missing mount, so the repair needs evidence
//! in the store itself: the archive, heartbeats, or objects that the metadata references. Only
//! the operator can tell that an empty store replaces a lost one.

use roadstead_cluster::boxed;
use std::io;
use std::path::{Path, PathBuf};

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use roadstead_cluster::{FEATURE_LEVEL, Metadata, OpenError, Replay};
use roadstead_config::{DataDirectory, NodeConfig};
use roadstead_maintenance::archive;
use roadstead_maintenance::archive::Catalog;
use roadstead_maintenance::archive::backup_file::Backup;
use roadstead_maintenance::store_move::settings::open_main;
use roadstead_proto::rpc::admin::backup_piece::Piece;
use roadstead_proto::rpc::admin::{BackupHead, BackupPiece};
use roadstead_storage::{BlobStore, Error as StoreError, Marker, path};
use tokio::sync::mpsc;
use uuid::Uuid;

use crate::preview::Blobs;
use crate::scratch::Scratch;

/// Why the marker was not written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "nothing in the object store belongs to this registry; it is the wrong store, empty, or \
         not mounted. Check `storage`. If it is the right store but has no archive, stop the node \
         or pass `--backup FILE`. If the store is lost and you have no copy, also pass \
         `--store-lost`: the metadata is kept, and every image must be pushed again"
    )]
    NoEvidence,
    #[error(
        "`--store-lost` needs an empty store, but this one has blobs that the metadata does not \
         list; check `storage`"
    )]
    NotEmpty,
    #[error(
        "the object store was used by cluster {found}, but the metadata belongs to cluster {own}; \
         check `storage`"
    )]
    OtherCluster { found: Uuid, own: Uuid },
    #[error(
        "the object store was used by several clusters; stop the node or pass `--backup FILE` to \
         select one"
    )]
    Ambiguous,
    #[error("{}: {source}", .path.display())]
    Backup { path: PathBuf, source: io::Error },
    #[error("object store error: {0}")]
    Store(#[from] StoreError),
    #[error(transparent)]
    Archive(#[from] archive::Error),
    #[error(transparent)]
    DataDirectory(#[from] OpenError),
    #[error("cannot read the metadata: {0}")]
    Io(#[from] io::Error),
}

type Pieces = BoxStream<'static, io::Result<BackupPiece>>;

/// Returns the marker, and whether it had to be written. An intact marker is never replaced.
#[boxed]
pub async fn repair(
    config: &NodeConfig,
    backup: Option<&Path>,
    is_store_lost: bool,
) -> Result<(Marker, bool), Error> {
    let store = open_main(config).await?;
    let store = store.as_ref();
    if let Some(marker) = intact(store).await? {
        return Ok((marker, false));
    }
    let mut known = traces(store).await?;
    if let Some((head, pieces)) = local_metadata(config, backup).await? {
        let own = Marker {
            cluster_id: Uuid::try_parse(&head.cluster_id).map_err(io::Error::other)?,
            incarnation: head.incarnation,
        };
        let other = known.first().map(|marker| marker.cluster_id);
        known.retain(|marker| marker.cluster_id == own.cluster_id);
        if known.is_empty() && !has_blobs(store, pieces).await? {
            match other {
                Some(found) => {
                    let own = own.cluster_id;
                    return Err(Error::OtherCluster { found, own });
                }
                None if is_store_lost => require_empty(store).await?,
                None => return Err(Error::NoEvidence),
            }
        }
        let catalog = Catalog::load(store, own.cluster_id).await?;
        known.extend(catalog.newest.map(|timeline| timeline.marker()));
        known.push(own);
    }
    // The highest incarnation, so that nodes from before a restore stay fenced.
    let marker = known.iter().max_by_key(|marker| marker.incarnation);
    let marker = *marker.ok_or(Error::NoEvidence)?;
    if known.iter().any(|it| it.cluster_id != marker.cluster_id) {
        return Err(Error::Ambiguous);
    }
    if let Some(marker) = intact(store).await? {
        return Ok((marker, false));
    }
    store.write_marker(&marker).await?;
    Ok((marker, true))
}

/// Refuses the blobs of another registry, which the sweep would delete.
async fn require_empty(store: &dyn BlobStore) -> Result<(), Error> {
    let mut objects = store.list(path::OBJECTS_PREFIX);
    while let Some(object) = objects.try_next().await? {
        if !object.unfinished {
            return Err(Error::NotEmpty);
        }
    }
    Ok(())
}

async fn intact(store: &dyn BlobStore) -> Result<Option<Marker>, StoreError> {
    match store.read_marker().await {
        // The owner is then derived from the other objects.
        Err(StoreError::Corrupt { .. } | StoreError::Unreadable { .. }) => Ok(None),
        result => result,
    }
}

/// Returns the markers under which the last timeline and the heartbeats were written.
async fn traces(store: &dyn BlobStore) -> Result<Vec<Marker>, Error> {
    // No cluster has the nil ID, so every timeline counts as foreign.
    let last = Catalog::load(store, Uuid::nil()).await?.foreign;
    let mut markers = Vec::from_iter(last.map(|timeline| timeline.marker()));
    let mut heartbeats = store.list(path::HEARTBEATS_PREFIX);
    while let Some(entry) = heartbeats.next().await {
        match entry {
            Ok(object) => markers.extend(marker_of_heartbeat(object.key.as_str())),
            Err(StoreError::InvalidKey { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(markers)
}

fn marker_of_heartbeat(key: &str) -> Option<Marker> {
    let (marker, _number) = key
        .strip_prefix(path::HEARTBEATS_PREFIX)?
        .rsplit_once('-')?;
    let (cluster_id, incarnation) = marker.rsplit_once('-')?;
    Some(Marker {
        cluster_id: cluster_id.parse().ok()?,
        incarnation: incarnation.parse().ok()?,
    })
}

/// Opens the backup file, or else the data directory of a stopped node.
async fn local_metadata(
    config: &NodeConfig,
    backup: Option<&Path>,
) -> Result<Option<(BackupHead, Pieces)>, Error> {
    if let Some(path) = backup {
        let unreadable = |source| Error::Backup {
            path: path.to_owned(),
            source,
        };
        let mut file = Backup::open(path).map_err(unreadable)?;
        let head = file.head().map_err(unreadable)?;
        return Ok(Some((head, file.pieces().boxed())));
    }
    let datadir = match &config.cluster.data {
        DataDirectory::At(datadir) if !Metadata::is_fresh(datadir) => datadir,
        _ => return Ok(None),
    };
    let mut pieces = match roadstead_cluster::salvage(datadir, "", FEATURE_LEVEL).await {
        Err(OpenError::Locked(_)) => return Ok(None),
        pieces => pieces?.map(Ok::<_, io::Error>).boxed(),
    };
    Ok(match pieces.try_next().await?.and_then(|it| it.piece) {
        Some(Piece::Head(head)) if !head.cluster_id.is_empty() => Some((head, pieces)),
        _ => None,
    })
}

async fn has_blobs(store: &dyn BlobStore, pieces: Pieces) -> io::Result<bool> {
    let scratch = Scratch::new(&std::env::temp_dir())?;
    let state = Replay::open(scratch.path(), pieces, FEATURE_LEVEL).await?;
    let events = mpsc::channel(1).0;
    let blobs = Blobs::check(&state, store, &events).await?;
    Ok(blobs.total > blobs.unavailable())
}
