//! Startup of a single node without a data directory, whose metadata lives in the archive.

use roadstead_cluster::boxed;
use std::path::Path;
use std::sync::Arc;

use futures::StreamExt;
use roadstead_base::error::with_causes;
use roadstead_base::integrity::disk_space::Space;
use roadstead_base::integrity::marker::{StoreGuard, marker_of};
use roadstead_base::telemetry::Metrics;
use roadstead_cluster::{Metadata, unix_ms};
use roadstead_config::NodeConfig;
use roadstead_maintenance::archive;
use roadstead_maintenance::archive::{Catalog, Context, Writer};
use roadstead_maintenance::store_move::settings::open_for_restore;
use roadstead_maintenance::verify::metrics::show_report;
use roadstead_maintenance::verify::{Event, Kind, Verifier, VerifyOptions};
use roadstead_storage::{BlobStore, ObjectKey, path};
use tokio::sync::mpsc;
use tokio::time::sleep;
use uuid::Uuid;

use crate::limits::{TAKEOVER_CHECK_INTERVAL, VERIFY_RETRY_INTERVAL};
use crate::recovery::{Owner, RecoveryError};
use crate::takeover::Takeover;
use crate::{RestoreError, recovery};

/// Restores the archive into `datadir`, if that loses no acknowledged write. Does nothing on an
/// unused store.
#[boxed]
pub async fn restore(
    config: &NodeConfig,
    datadir: &Path,
) -> Result<Option<Takeover>, RecoveryError> {
    let store = open_for_restore(config, false).await?;
    let Some(marker) = store.read_marker().await? else {
        return Ok(None);
    };
    match recovery::find_owner(store.as_ref(), marker).await? {
        Owner::Gone => {}
        Owner::Running => return Err(RecoveryError::SecondReplica),
        Owner::Unknown => return Err(RecoveryError::NeedsOperator),
        Owner::NeverServed => return reset(store.as_ref()).await.map(|()| None),
    }
    tracing::info!("restoring metadata from the object store");
    let restored = match recovery::recover(config, &store, marker, datadir).await {
        Err(RecoveryError::Restore(RestoreError::Overtaken)) => Err(RecoveryError::SecondReplica),
        result => result,
    }?;
    for damage in restored.warnings {
        tracing::warn!(damage, "archive object is damaged; no data was lost");
    }
    tracing::info!(index = restored.head.index, "metadata restored");
    Ok(Some(restored.takeover))
}

/// Removes the marker of a first start that was interrupted before it archived anything.
async fn reset(store: &dyn BlobStore) -> Result<(), RecoveryError> {
    for prefix in [path::OBJECTS_PREFIX, path::ARCHIVE_LOG_PREFIX] {
        if store.list(prefix).next().await.transpose()?.is_some() {
            return Err(archive::Error::Empty.into());
        }
    }
    for result in store.delete(&[ObjectKey::marker()]).await {
        result?;
    }
    Ok(())
}

/// Starts this node's timeline, so that the first push does not wait for a base.
#[boxed]
pub async fn claim(
    metadata: Metadata,
    store: Arc<dyn BlobStore>,
) -> Result<Writer, archive::Error> {
    let settings = metadata.settings().await?;
    let cluster_id = Uuid::try_parse(&settings.cluster_id).map_err(std::io::Error::other)?;
    let catalog = Catalog::load(store.as_ref(), cluster_id).await?;
    if let (1, Some(first)) = (settings.incarnation, catalog.foreign) {
        // Two nodes found the store empty, and this one overwrote the marker of the faster one.
        store.write_marker(&first.marker()).await?;
        return Err(archive::Error::Fenced);
    }
    // A restore command opens the metadata without starting the node, and leaves the time unset.
    let is_serving = metadata.boot() > 0;
    let restored_unix_ms = match catalog.head(store.as_ref()).await? {
        None if settings.incarnation == 1 => 0,
        head => head
            .and_then(|it| it.restored_unix_ms)
            .unwrap_or_else(unix_ms),
    };
    let context = Context {
        metadata,
        store,
        space: Space::default(),
        is_synchronous: true,
        is_only_copy: true,
    };
    let mut writer = Box::pin(Writer::open(context)).await?;
    if is_serving {
        writer.set_restored(restored_unix_ms).await?;
    }
    Ok(writer)
}

/// Tells the sweeper when an operator last restored the registry. If that fails, the sweeper treats
/// this start as such a restore.
async fn load_restore_time(guard: &StoreGuard) -> Result<(), archive::Error> {
    if let Some(marker) = marker_of(&guard.metadata().settings().await?) {
        let catalog = Catalog::load(guard.store(), marker.cluster_id).await?;
        let head = catalog.head(guard.store()).await?;
        if let Some(unix_ms) = head.and_then(|head| head.restored_unix_ms) {
            guard.set_restored_unix_ms(unix_ms);
        }
    }
    Ok(())
}

/// Runs the verification that garbage collection waits for after a restore.
#[boxed]
pub async fn verify(metadata: Metadata, verifier: Verifier, metrics: Arc<Metrics>) {
    // The store may not have been taken over yet.
    while metadata.archive().awaits_comparison() {
        sleep(TAKEOVER_CHECK_INTERVAL).await;
    }
    if let Err(error) = load_restore_time(verifier.guard()).await {
        let error = with_causes(&error);
        tracing::warn!(
            error,
            "cannot read the archive; postponing the orphan sweep"
        );
    }
    while metadata
        .settings()
        .await
        .is_ok_and(|settings| settings.verify_due)
    {
        let (sender, mut events) = mpsc::channel(1);
        let verifier = &verifier;
        let running = async move { verifier.run(VerifyOptions::default(), &sender).await };
        let reporting = async {
            while let Some(event) = events.recv().await {
                match event {
                    Event::Report(report) => show_report(&metrics, report),
                    Event::Finding(finding) if finding.kind == Kind::Missing => {
                        tracing::warn!(digest = finding.digest, "blob is missing; push it again");
                    }
                    Event::Finding(_) | Event::Progress(..) => {}
                }
            }
        };
        if let (Err(error), ()) = tokio::join!(running, reporting) {
            tracing::warn!(error = with_causes(&error), "verification failed; retrying");
        }
        sleep(VERIFY_RETRY_INTERVAL).await;
    }
}
