//! Restores a data directory from the metadata archive.

use std::path::Path;
use std::sync::Arc;

use futures::StreamExt;
use roadstead_proto::rpc::admin::BackupHead;
use roadstead_storage::{BlobStore, Marker};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::limits::{OWNER_POLL_INTERVAL, TAKEOVER_ATTEMPTS};
use super::restore::{self, BlobCheck, Destination, Plan, RestoreError};
use super::scratch::Scratch;
use super::{bootstrap, open_store};
use crate::archive::limits::owner_timeout;
use crate::archive::{self, Catalog, Head, Recovery};
use crate::config::Config;
use crate::integrity::divergence;
use crate::verify::{Event, Report};

/// Why nothing was restored from the archive.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecoveryError {
    #[error(transparent)]
    Restore(#[from] RestoreError),
    #[error(transparent)]
    Archive(#[from] archive::Error),
    #[error("object store error: {0}")]
    Store(#[from] roadstead_storage::Error),
    #[error("cannot write the restored metadata: {0}")]
    Io(#[from] std::io::Error),
    #[error(
        "{0} blobs that existed at that time are missing or unreadable; nothing was restored. \
         Choose a later time, or pass `--allow-missing` and push the affected images again"
    )]
    MissingBlobs(u64),
    #[error(
        "another node is running on this object store. To replace it, stop it first. To run \
         several replicas, form a cluster: give each node `cluster.datadir`, `cluster.listen` and \
         `cluster.members` (see docs/cluster.md)"
    )]
    SecondReplica,
    #[error(
        "the object store belongs to a registry that keeps its metadata in a data directory, and \
         the archive may lack its last changes. Set `cluster.datadir` to that directory; if it is \
         lost, run `roadstead cluster restore --from-store --config FILE`"
    )]
    NeedsOperator,
}

/// How to restore.
pub(crate) struct Request<'a> {
    pub(crate) config: &'a Config,
    /// `None` for the latest state.
    pub(crate) at_unix_ms: Option<u64>,
    pub(crate) takes_over: bool,
    pub(crate) blobs: BlobCheck,
    pub(crate) events: &'a mpsc::Sender<Event>,
    /// Receives the bytes of the archive processed, and their total.
    pub(crate) progress: &'a (dyn Fn(u64, u64) + Sync),
}

/// The result of a restore.
#[derive(Debug)]
pub(crate) struct Restored {
    pub(crate) head: BackupHead,
    pub(crate) incarnation: u64,
    pub(crate) warnings: Vec<String>,
}

/// What the store reveals about the registry that last used it.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// It shut down cleanly, or was synchronous and has gone silent.
    Gone,
    /// It wrote the marker and nothing else.
    NeverServed,
    Running,
    /// Only the slower divergence check can tell.
    Unknown,
}

/// Determines whether the store's owner is running. Waits only if it may be synchronous.
pub(super) async fn find_owner(
    store: &dyn BlobStore,
    marker: Marker,
) -> Result<Owner, RecoveryError> {
    let heartbeat = divergence::last_heartbeat(store, &marker).await?;
    let catalog = Catalog::load(store, marker.cluster_id).await?;
    let head = catalog.head(store).await?;
    let is_current = catalog
        .newest
        .is_some_and(|timeline| timeline.marker() == marker);
    let if_silent = match &head {
        _ if !is_current && heartbeat > 0 => return Ok(Owner::Unknown),
        Some(head) if is_current && head.is_closed => {
            let has_run_since = heartbeat > head.heartbeat;
            return Ok(if has_run_since {
                Owner::Unknown
            } else {
                Owner::Gone
            });
        }
        Some(
            Head {
                is_synchronous: true,
                ..
            }
            | Head {
                is_closed: true, ..
            },
        ) => Owner::Gone,
        None if catalog.newest.is_none() => Owner::NeverServed,
        _ => return Ok(Owner::Unknown),
    };
    tracing::info!(timeout = ?owner_timeout(), "no clean shutdown recorded; checking for a running node");
    let deadline = Instant::now() + owner_timeout();
    while Instant::now() < deadline {
        sleep(OWNER_POLL_INTERVAL).await;
        let latest = Catalog::load(store, marker.cluster_id)
            .await?
            .head(store)
            .await?;
        if latest != head {
            let is_closed = latest.is_some_and(|head| head.is_closed);
            return Ok(if is_closed {
                Owner::Gone
            } else {
                Owner::Running
            });
        }
    }
    Ok(if_silent)
}

/// Runs `roadstead cluster restore --from-store`.
pub(crate) async fn restore_from_store(
    mut request: Request<'_>,
) -> Result<Restored, RecoveryError> {
    let destination = Destination::of(request.config)?;
    let store = open_store(request.config.storage.driver.clone()).await?;
    let marker = store.read_marker().await?.ok_or(RestoreError::NoMarker)?;
    if !request.takes_over {
        let waiting = Event::Progress("for running nodes", Report::default());
        let _ = request.events.send(waiting).await;
        match find_owner(store.as_ref(), marker).await? {
            Owner::Running => return Err(RestoreError::StillAlive.into()),
            Owner::Gone => request.takes_over = true,
            Owner::NeverServed | Owner::Unknown => {}
        }
    }
    let restored = recover(&request, &store, marker, &destination.datadir).await?;
    destination.finish(request.config, store).await?;
    Ok(restored)
}

/// Creates `datadir` and replaces `marker`, which fences the former owner.
pub(super) async fn recover(
    request: &Request<'_>,
    store: &Arc<dyn BlobStore>,
    mut marker: Marker,
    datadir: &Path,
) -> Result<Restored, RecoveryError> {
    let group = request.config.cluster.group.as_ref();
    let feature_level_max = bootstrap::feature_level(group.and_then(|group| group.feature_level));
    for attempt in 0..TAKEOVER_ATTEMPTS {
        let scratch = Scratch::new(datadir.parent().unwrap_or(datadir))?;
        let recovery = Recovery {
            store: store.as_ref(),
            marker,
            at_unix_ms: request.at_unix_ms,
            scratch: scratch.path(),
            feature_level_max,
            progress: request.progress,
        };
        let recovered = Box::pin(recovery.run()).await?;
        let plan = Plan {
            config: request.config,
            datadir,
            store,
            marker,
            takes_over: request.takes_over || attempt > 0,
            blobs: request.blobs,
            events: request.events,
        };
        let pieces = recovered.pieces.map(Ok).boxed();
        let installed = Box::pin(restore::install(&plan, &recovered.head, pieces)).await?;
        marker.incarnation = installed.map_err(|missing| RecoveryError::MissingBlobs(missing.0))?;
        // The former owner could acknowledge writes until the marker changed.
        let is_complete = async {
            if request.at_unix_ms.is_some() {
                return Ok(true);
            }
            let catalog = Catalog::load(store.as_ref(), marker.cluster_id).await?;
            let end = catalog.end(store.as_ref()).await?;
            Ok::<_, archive::Error>(end == Some((recovered.timeline, recovered.head.index)))
        }
        .await;
        if matches!(is_complete, Ok(true)) {
            return Ok(Restored {
                head: recovered.head,
                incarnation: marker.incarnation,
                warnings: recovered.warnings,
            });
        }
        std::fs::remove_dir_all(datadir)?;
        is_complete?;
    }
    Err(RestoreError::Overtaken.into())
}
