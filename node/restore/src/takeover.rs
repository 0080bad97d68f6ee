//! Takes over the store for a node without a data directory that could not write to it at startup.
//!
//! Until then the node serves what it has restored, for as long as the archive ends there. The
//! marker is not its own and the archive accepts nothing, so it acknowledges no write and has no
//! outside effect.

use roadstead_cluster::boxed;
use std::sync::Arc;

use roadstead_base::error::with_causes;
use roadstead_cluster::Metadata;
use roadstead_maintenance::archive::{Catalog, Context, Error, Timeline};
use roadstead_storage::{BlobStore, Marker};
use tokio::time::{sleep, timeout};

use crate::limits::{STORE_OPEN_RETRY, STORE_OPEN_TIMEOUT, TAKEOVER_CHECK_INTERVAL};
use crate::stateless;

const OVERTAKEN: &str =
    "another node has used the object store since this one restored its metadata from it";

#[derive(Debug)]
pub struct Takeover {
    pub(crate) store: Arc<dyn BlobStore>,
    /// The marker that the restore left in the store. It is `own` if the write succeeded.
    pub former: Marker,
    pub own: Marker,
    /// The end of the archive that was restored.
    pub(crate) end: (Timeline, u64),
}

impl Takeover {
    /// Returns whether the marker is this node's. Fails with [`Error::Fenced`] if the restored state
    /// is no longer the newest.
    async fn check(&self) -> Result<bool, Error> {
        let store = self.store.as_ref();
        let marker = store.read_marker().await?.ok_or(Error::NoMarker)?;
        let catalog = Catalog::load(store, self.own.cluster_id).await?;
        let is_latest = catalog.newest.is_some_and(|it| it.marker() == self.own)
            || catalog.end(store).await? == Some(self.end);
        if !is_latest || ![self.former, self.own].contains(&marker) {
            return Err(Error::Fenced);
        }
        Ok(marker == self.own)
    }

    /// Completes when the archive is this node's. Halts the node if another one was faster.
    #[boxed]
    pub async fn finish(self, context: Context) {
        let metadata = &context.metadata;
        let attempts = async {
            while let Err(error) = self.attempt(&context).await {
                metadata.archive().fail(with_causes(&error), error.full());
                sleep(STORE_OPEN_RETRY).await;
            }
        };
        tokio::select! {
            () = attempts => {}
            () = self.watch(metadata) => {
                metadata.halt(OVERTAKEN.to_owned());
                return std::future::pending().await;
            }
        }
        metadata.set_superseded(false);
        tracing::info!("object store taken over");
    }

    async fn attempt(&self, context: &Context) -> Result<(), Error> {
        // The former owner can acknowledge writes until the marker changes, so a check comes last.
        if !self.check().await? {
            self.store.write_marker(&self.own).await?;
            self.check().await?;
        }
        let claim = stateless::claim(context.metadata.clone(), Arc::clone(&context.store));
        Box::pin(claim).await.map(drop)
    }

    /// Completes when the restored state is outdated. The node serves nothing while that is unknown.
    async fn watch(&self, metadata: &Metadata) {
        loop {
            let checked = timeout(STORE_OPEN_TIMEOUT, self.check()).await;
            metadata.set_superseded(!matches!(checked, Ok(Ok(_))));
            if matches!(checked, Ok(Err(Error::Fenced))) {
                return;
            }
            sleep(TAKEOVER_CHECK_INTERVAL).await;
        }
    }
}
