//! Joins the node to its cluster, once the store, the metadata and its archive agree.

use roadstead_base::error::with_causes;
use roadstead_base::integrity::bootstrap::{BootstrapError, resume_or_bootstrap, start_node};
use roadstead_base::integrity::marker::marker_of;
use roadstead_cluster::Metadata;
use roadstead_maintenance::archive;
use roadstead_proto::rpc::state::Settings;
use roadstead_restore::limits::STORE_OPEN_TIMEOUT;
use roadstead_storage::BlobStore;
use tokio::time::timeout;

/// Bootstraps the cluster if there is none, checks that the store and the metadata belong together,
/// and registers this run of the node.
///
/// # Errors
/// Returns a [`BootstrapError`], after which the node must not serve.
pub(crate) async fn join_or_bootstrap(
    metadata: &Metadata,
    store: &dyn BlobStore,
) -> Result<Settings, BootstrapError> {
    let settings = resume_or_bootstrap(metadata, store).await?;
    check_archive(metadata, store, &settings).await?;
    start_node(metadata, &settings).await?;
    Ok(settings)
}

/// Refuses metadata that is older than the archive. An archive that cannot be read postpones the
/// check: the archiver repeats it, and deletes wait for the archiver.
pub(crate) async fn check_archive(
    metadata: &Metadata,
    store: &dyn BlobStore,
    settings: &Settings,
) -> Result<(), BootstrapError> {
    let Some(marker) = marker_of(settings) else {
        return Ok(());
    };
    let compared = Box::pin(archive::compare(metadata, store, marker));
    let error = match timeout(STORE_OPEN_TIMEOUT, compared).await {
        Ok(Ok(())) => {
            metadata.archive().set_compared();
            return Ok(());
        }
        Ok(Err(error @ archive::Error::Ahead { .. })) => {
            return Err(roadstead_cluster::Error::Outdated(error.to_string()).into());
        }
        Ok(Err(archive::Error::Metadata(error))) => return Err(error.into()),
        Ok(Err(error)) => with_causes(&error),
        Err(_) => format!("no response within {STORE_OPEN_TIMEOUT:?}"),
    };
    tracing::warn!(error, "cannot compare the metadata with its archive yet");
    Ok(())
}
