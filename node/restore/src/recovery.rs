//! Restores a data directory from the metadata archive.

use std::path::Path;
use std::sync::Arc;

use futures::StreamExt;
use roadstead_base::integrity::{bootstrap, divergence};
use roadstead_config::NodeConfig;
use roadstead_maintenance::archive;
use roadstead_maintenance::archive::limits::owner_timeout;
use roadstead_maintenance::archive::{Catalog, Head, Recovery, Timeline};
use roadstead_proto::rpc::admin::BackupHead;
use roadstead_storage::{BlobStore, Marker};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::limits::{MARKER_TIMEOUT, OWNER_POLL_INTERVAL, TAKEOVER_ATTEMPTS};
use crate::scratch::Scratch;
use crate::takeover::Takeover;
use crate::{BlobCheck, Carried, Plan, RestoreError};

/// The reason why a restore from the archive failed.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error(transparent)]
    Restore(#[from] RestoreError),
    #[error(transparent)]
    Archive(#[from] archive::Error),
    #[error("object store error: {0}")]
    Store(#[from] roadstead_storage::Error),
    #[error("cannot write the restored metadata: {0}")]
    Io(#[from] std::io::Error),
    #[error(
        "{0} blobs that images needed at that time are missing or unreadable; nothing was restored. \
         `--dry-run` lists the tags. Choose a later time, or pass `--allow-missing` and push the \
         affected images again"
    )]
    MissingBlobs(u64),
    #[error(
        "another node is running on this object store. To replace it, stop it first. To run \
         several replicas, form a cluster: give each node `cluster.datadir`, `cluster.listen` and \
         `cluster.members` (see docs/guides/cluster.md)"
    )]
    SecondReplica,
    #[error(
        "the object store belongs to a registry that keeps its metadata in a data directory, and \
         the archive may lack its last changes. Set `cluster.datadir` to that directory; if it is \
         lost, run `roadstead cluster restore --from-store --config FILE`"
    )]
    NeedsOperator,
}

/// The result of [`recover`].
#[derive(Debug)]
pub(crate) struct Restored {
    pub(crate) head: BackupHead,
    pub(crate) warnings: Vec<String>,
    pub(crate) takeover: Takeover,
}

/// The state of the registry that last used the store.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// It shut down cleanly, or was synchronous and has stopped updating the archive.
    Gone,
    /// It wrote the marker and nothing else.
    NeverServed,
    Running,
    /// Only the slower divergence check can tell.
    Unknown,
}

/// Determines whether the store's owner is running. Waits only if it may be synchronous.
pub(crate) async fn find_owner(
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

/// Restores the latest state into `datadir` at the start of a node without a data directory, and
/// replaces `marker`, which fences the former owner, if the store accepts that.
pub(crate) async fn recover(
    config: &NodeConfig,
    store: &Arc<dyn BlobStore>,
    mut marker: Marker,
    datadir: &Path,
) -> Result<Restored, RecoveryError> {
    let events = mpsc::channel(1).0;
    for _ in 0..TAKEOVER_ATTEMPTS {
        let scratch = Scratch::new(datadir.parent().unwrap_or(datadir))?;
        let recovery = Recovery {
            store: store.as_ref(),
            marker,
            at_unix_ms: None,
            scratch: scratch.path(),
            feature_level_max: bootstrap::feature_level(None),
            progress: &|_, _| {},
        };
        let recovered = Box::pin(recovery.run()).await?;
        let (head, warnings) = (recovered.head, recovered.warnings);
        let plan = Plan {
            config,
            datadir,
            store,
            marker,
            takes_over: true,
            writes_marker: false,
            blobs: BlobCheck::Skip,
            carried: Carried::default(),
            events: &events,
        };
        let pieces = recovered.pieces.map(Ok);
        let incarnation = Box::pin(crate::install(&plan, &head, pieces)).await?;
        let mut takeover = Takeover {
            store: Arc::clone(store),
            former: marker,
            own: Marker {
                incarnation,
                ..marker
            },
            end: (recovered.timeline, head.index),
        };
        // After a failure, the takeover repeats the write and reports its error.
        if let Ok(Ok(())) = timeout(MARKER_TIMEOUT, store.write_marker(&takeover.own)).await {
            (marker, takeover.former) = (takeover.own, takeover.own);
        }
        if keep_if_latest(store.as_ref(), takeover.end, datadir).await? {
            return Ok(Restored {
                head,
                warnings,
                takeover,
            });
        }
    }
    Err(RestoreError::Overtaken.into())
}

/// Removes the restored `datadir` unless the archive still ends at `restored`. The former owner
/// could acknowledge writes until the marker changed.
pub(crate) async fn keep_if_latest(
    store: &dyn BlobStore,
    restored: (Timeline, u64),
    datadir: &Path,
) -> Result<bool, RecoveryError> {
    let end = async {
        let catalog = Catalog::load(store, restored.0.marker().cluster_id).await?;
        catalog.end(store).await
    };
    let is_latest = end.await.map(|end| end == Some(restored));
    if !matches!(is_latest, Ok(true)) {
        std::fs::remove_dir_all(datadir)?;
    }
    Ok(is_latest?)
}
