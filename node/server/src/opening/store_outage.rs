//! Starts a cluster member while the object store is down.
//!
//! The member votes and serves what needs no store. It uses the store only after it has checked
//! the marker and the metadata archive there.

use std::sync::Arc;

use roadstead_base::error::with_causes;
use roadstead_base::integrity::bootstrap;
use roadstead_base::integrity::bootstrap::BootstrapError;
use roadstead_base::integrity::marker::fence_if_superseded;
use roadstead_base::runtime::task::spawn;
use roadstead_cluster::{Metadata, read};
use roadstead_config::Driver;
use roadstead_proto::rpc::state::Settings;
use roadstead_restore::limits::{STORE_OPEN_RETRY, STORE_OPEN_TIMEOUT};
use roadstead_storage::{BlobStore, Deferred, Error};
use tokio::time::{sleep, timeout};

use crate::open_store;

/// A store that was unavailable at startup.
#[derive(Clone)]
pub(crate) struct Outage {
    driver: Driver,
    deferred: Arc<Deferred>,
}

/// Opens the store, or returns a placeholder if it is unavailable. An invalid setting is still an
/// error.
pub(crate) async fn open_or_defer(
    driver: Driver,
) -> Result<(Arc<dyn BlobStore>, Option<Outage>), Error> {
    let error = match timeout(STORE_OPEN_TIMEOUT, open_store(driver.clone())).await {
        Ok(Err(error)) if error.is_outage() => with_causes(&error),
        Ok(opened) => return Ok((opened?, None)),
        Err(_) => format!("no response within {STORE_OPEN_TIMEOUT:?}"),
    };
    tracing::warn!(
        error,
        "object store unavailable; rejoining the cluster without it"
    );
    let (store, outage) = defer(driver);
    if let Some(outage) = &outage {
        outage.deferred.record_failure(&error);
    }
    Ok((store, outage))
}

/// Returns a placeholder for a store that could not be opened.
pub(crate) fn defer(driver: Driver) -> (Arc<dyn BlobStore>, Option<Outage>) {
    let deferred = Arc::new(Deferred::new(driver.name()));
    let store: Arc<dyn BlobStore> = Arc::<Deferred>::clone(&deferred);
    (store, Some(Outage { driver, deferred }))
}

/// Logs why the store cannot be used, and waits before the next attempt.
pub(crate) async fn wait(error: String) {
    tracing::warn!(error, "waiting for the object store");
    sleep(STORE_OPEN_RETRY).await;
}

impl Outage {
    /// Like [`super::joining::join_or_bootstrap`], but connects the store in the background.
    pub(crate) async fn join_or_bootstrap(
        &self,
        metadata: &Metadata,
    ) -> Result<Settings, BootstrapError> {
        let node = metadata.identity().node;
        let member = metadata.read(|view| read::member(view, node)).await?;
        if member.is_none_or(|member| member.boot == 0) {
            // The node has never passed the marker check, and must not become a voter before it
            // has.
            let store = open_store(self.driver.clone()).await?;
            let settings =
                crate::opening::joining::join_or_bootstrap(metadata, store.as_ref()).await?;
            self.deferred.connect(store);
            return Ok(settings);
        }
        let settings = metadata.settings().await?;
        bootstrap::start_node(metadata, &settings).await?;
        let (outage, metadata, expected) = (self.clone(), metadata.clone(), settings.clone());
        spawn(async move {
            while let Err(error) = outage.connect(&metadata, &expected).await {
                if let BootstrapError::Metadata(roadstead_cluster::Error::Outdated(reason)) = error
                {
                    return metadata.halt(reason);
                }
                let cause = with_causes(&error);
                outage.deferred.record_failure(&cause);
                wait(cause).await;
            }
            tracing::info!("object store connected");
        });
        Ok(settings)
    }

    async fn connect(
        &self,
        metadata: &Metadata,
        settings: &Settings,
    ) -> Result<(), BootstrapError> {
        let store = open_store(self.driver.clone()).await?;
        if let Some(marker) = store.read_marker().await? {
            fence_if_superseded(metadata, marker);
        }
        bootstrap::ensure_marker(metadata, store.as_ref(), settings).await?;
        crate::opening::joining::check_archive(metadata, store.as_ref(), settings).await?;
        self.deferred.connect(store);
        Ok(())
    }
}
