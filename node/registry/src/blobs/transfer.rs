//! Blob transfers for background tasks, which have no HTTP request and no actix runtime.

use roadstead_cluster::boxed;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use roadstead_base::conditions::review;
use roadstead_base::error::RegistryError;
use roadstead_base::net::agent::instance_of;
use roadstead_base::runtime::Arbiters;
use roadstead_base::runtime::task::spawn_local;
use roadstead_cluster::metadata::REPAIR_CREDENTIAL;
use roadstead_cluster::{Metadata, RequestContext, Seen, garbage, read, trash};
use roadstead_proto::rpc::state::Caller;
use roadstead_proto::{Digest, RepositoryName};
use roadstead_storage::{BlobReader, ObjectKey};
use tokio::sync::{mpsc, oneshot};

use crate::Registry;
use crate::upload::{Chunk, Piece, Uploads};

/// Maximum number of chunks queued between a download and the store.
const CHUNKS_WAITING: usize = 4;

/// The registry interface that the cache and replication use.
#[derive(Clone)]
pub struct Transfers {
    pub registry: Registry,
    pub arbiters: Arbiters,
}

impl Transfers {
    pub fn metadata(&self) -> &Metadata {
        &self.registry.metadata
    }

    /// Returns a context that attributes events to a background task.
    pub fn context(&self, agent: &str) -> RequestContext {
        self.context_with(agent, String::new())
    }

    /// Like [`Self::context`], with a credential by which `apply` recognizes the task.
    pub fn context_with(&self, agent: &str, credential: String) -> RequestContext {
        let caller = Caller {
            credential,
            user_agent: agent.to_owned(),
            node_instance: instance_of(self.metadata()),
            ..Caller::default()
        };
        RequestContext {
            caller: Some(Arc::new(caller)),
            trace: None,
        }
    }

    /// Returns a context in which uploads only repair damaged blobs.
    pub fn repair_context(&self) -> RequestContext {
        self.context_with("roadstead-repair", REPAIR_CREDENTIAL.to_owned())
    }

    /// Opens a blob without redirecting to the store. It may belong to a manifest in the trash.
    #[boxed]
    pub async fn read(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobReader, RegistryError> {
        let found = self.metadata().read(|view| {
            let (name, digest) = (name.as_str(), digest.as_str());
            match read::blob(view, name, digest)? {
                None if trash::pins(view, name, digest)? => {
                    let hold_until_ms = None;
                    let linked = |blob| read::LinkedBlob {
                        blob,
                        hold_until_ms,
                    };
                    Ok(garbage::blob(view, digest)?.map(linked))
                }
                found => Ok(found),
            }
        });
        let found = found.await.map_err(RegistryError::metadata)?;
        let found = found.ok_or_else(|| RegistryError::BlobUnknown(digest.clone()))?;
        review::check_content(self.metadata(), name.as_str(), digest.as_str())?;
        let is_local = false;
        let opened = self
            .registry
            .open_linked(name, digest, Seen { found, is_local }, None);
        Box::pin(opened).await
    }

    /// Stores a blob as an ordinary upload, so nothing is linked unless it matches `digest`.
    pub async fn write<E: From<RegistryError>>(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        size: impl Into<Option<u64>>,
        mut chunks: BoxStream<'_, Result<Bytes, E>>,
    ) -> Result<(), E> {
        let uploads = self.registry.push_copy()?.uploads().clone();
        self.registry.check_before_push(digest).await?;
        let (pieces, body) = mpsc::channel(CHUNKS_WAITING);
        let committed = self.commit(
            uploads,
            name.clone(),
            digest.clone(),
            Chunk {
                start: None,
                length: size.into(),
                body,
            },
        );
        // Returning early closes the channel, which cancels the upload.
        loop {
            let Some(data) = chunks.next().await.transpose()? else {
                break;
            };
            self.registry.space.check()?;
            if pieces.send(Piece::Data(data)).await.is_err() {
                break;
            }
        }
        // If the upload has failed, its result has the reason.
        let _ = pieces.send(Piece::End).await;
        Ok(committed.await.unwrap_or(Err(RegistryError::Draining))?)
    }

    /// Like [`Self::write`], for an object of this registry's store.
    #[boxed]
    pub async fn write_from_store(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        key: &ObjectKey,
    ) -> Result<(), RegistryError> {
        let reader = self
            .registry
            .store
            .read(key, None)
            .await
            .map_err(RegistryError::store)?;
        let size = reader.size();
        self.write(
            name,
            digest,
            size,
            reader.into_chunks().map_err(RegistryError::store).boxed(),
        )
        .await
    }

    fn commit(
        &self,
        uploads: Uploads,
        name: RepositoryName,
        digest: Digest,
        chunk: Chunk,
    ) -> oneshot::Receiver<Result<(), RegistryError>> {
        let (done, result) = oneshot::channel();
        let context = RequestContext::current();
        self.arbiters.pick().spawn_fn(move || {
            spawn_local(context.scope(async move {
                let _ = done.send(uploads.commit_monolithic(&name, &digest, chunk).await);
            }));
        });
        result
    }
}
