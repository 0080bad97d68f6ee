//! Fetches blobs, and streams them to clients meanwhile.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use roadstead_cluster::read;
use roadstead_proto::Digest;
use tokio::sync::watch;

use super::flights::Flight;
use super::limits::{HOLDERS_MAX, READ_BYTES, WITHHELD_BYTES};
use super::metrics::BLOB;
use super::spool::Spool;
use super::{CachedRepository, Failure};
use crate::error::RegistryError;

#[derive(Clone, Default)]
pub(super) enum Progress {
    #[default]
    Waiting,
    /// This many bytes have been written to the spool.
    Spooling(Arc<Spool>, u64),
    /// The blob matched its digest and is committed.
    Stored,
    Failed(Failure),
}

/// A blob that is still being fetched.
pub(crate) struct Incoming {
    pub(crate) size: u64,
    /// Fails before its end unless the blob matches its digest.
    pub(crate) chunks: BoxStream<'static, Result<Bytes, Failure>>,
}

fn error(digest: &Digest) -> impl Fn(Failure) -> RegistryError {
    move |failure| failure.into_error(RegistryError::BlobUnknown(digest.clone()))
}

impl CachedRepository {
    /// The size of a blob at the upstream. Does not fetch it.
    pub(crate) async fn upstream_blob_size(&self, digest: &Digest) -> Result<u64, RegistryError> {
        let (client, name) = self.origin()?;
        client
            .blob_size(&name, digest)
            .await
            .map_err(Failure::from)
            .map_err(error(digest))
    }

    /// Waits until a blob is stored, fetching it if necessary.
    pub(crate) async fn store_blob(&self, digest: &Digest) -> Result<(), RegistryError> {
        self.follow(digest, false)
            .await
            .map(drop)
            .map_err(error(digest))
    }

    /// Fetches a blob. Returns `None` if it is stored by now, and must be read from the store.
    pub(crate) async fn stream_blob(
        &self,
        digest: &Digest,
    ) -> Result<Option<Incoming>, RegistryError> {
        self.follow(digest, true).await.map_err(error(digest))
    }

    async fn follow(&self, digest: &Digest, streams: bool) -> Result<Option<Incoming>, Failure> {
        let (this, digest) = (self.clone(), digest.clone());
        let mut flight =
            self.state
                .blobs
                .join(format!("{}@{digest}", self.name), |progress| async move {
                    let result = this.fetch_blob(&digest, progress).await;
                    result
                        .inspect_err(|failure| this.report(failure))
                        .map_or_else(Progress::Failed, |()| Progress::Stored)
                })?;
        let is_ready = |progress: &Progress| match progress {
            Progress::Waiting => false,
            Progress::Spooling(..) => streams,
            Progress::Stored | Progress::Failed(_) => true,
        };
        match flight.wait_for(is_ready).await? {
            Progress::Failed(failure) => Err(failure),
            Progress::Spooling(spool, _) => Ok(Some(Incoming {
                size: spool.size,
                chunks: stream::try_unfold(
                    Reader {
                        flight,
                        spool,
                        offset: 0,
                    },
                    Reader::next,
                )
                .boxed(),
            })),
            Progress::Waiting | Progress::Stored => Ok(None),
        }
    }

    async fn fetch_blob(
        &self,
        digest: &Digest,
        progress: watch::Sender<Progress>,
    ) -> Result<(), Failure> {
        let transfers = &self.state.transfers;
        match transfers.registry.stat_blob(&self.name, digest).await {
            Err(RegistryError::BlobUnknown(_)) => transfers.registry.check_push()?,
            found => return Ok(found.map(drop)?),
        }
        if self.mount(digest).await? {
            return Ok(());
        }
        let (client, name) = self.origin()?;
        let download = client.blob(&name, digest).await?;
        let mut chunks = download.chunks.map_err(Failure::from).boxed();
        if download.size > WITHHELD_BYTES
            && let Some(spool) = self.state.spools.create(download.size).await?
        {
            chunks = spooled(chunks, spool, progress);
        }
        transfers
            .write(&self.name, digest, download.size, chunks)
            .await?;
        self.counters().fetched(BLOB, download.size);
        Ok(())
    }

    /// Reuses the blob of another repository of the same upstream, if the upstream confirms that
    /// this repository has it too. Otherwise a digest would give access to any cached blob.
    async fn mount(&self, digest: &Digest) -> Result<bool, Failure> {
        let transfers = &self.state.transfers;
        let holders = transfers
            .metadata()
            .read_local(|view| read::holders_of_blob(view, digest.as_str(), HOLDERS_MAX));
        let holders = holders.map_err(RegistryError::metadata)?;
        let sibling = holders
            .iter()
            .find(|it| self.state.config.upstream_of(it) == Some(self.index));
        let Some(from) = sibling.and_then(|name| name.parse().ok()) else {
            return Ok(false);
        };
        let (client, name) = self.origin()?;
        Ok(client.blob_size(&name, digest).await.is_ok()
            && transfers
                .registry
                .mount_blob(&self.name, digest, Some(&from))
                .await?)
    }
}

/// Copies each chunk to the spool as it passes.
fn spooled(
    chunks: BoxStream<'static, Result<Bytes, Failure>>,
    spool: Arc<Spool>,
    progress: watch::Sender<Progress>,
) -> BoxStream<'static, Result<Bytes, Failure>> {
    let mut end = 0;
    let copy = move |data: Bytes| {
        let (spool, progress, offset) = (Arc::clone(&spool), progress.clone(), end);
        end += data.len() as u64;
        async move {
            Arc::clone(&spool).write(offset, data.clone()).await?;
            progress.send_replace(Progress::Spooling(spool, end));
            Ok::<_, Failure>(data)
        }
    };
    chunks.and_then(copy).boxed()
}

/// One client's position in a spool.
struct Reader {
    flight: Flight<Progress>,
    spool: Arc<Spool>,
    offset: u64,
}

impl Reader {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, Failure> {
        let (offset, size) = (self.offset, self.spool.size);
        if offset == size {
            return Ok(None);
        }
        let released = |progress: &Progress| match progress {
            Progress::Waiting => Ok(0),
            Progress::Spooling(_, written) => Ok((size - WITHHELD_BYTES).min(*written)),
            Progress::Stored => Ok(size),
            Progress::Failed(failure) => Err(failure.clone()),
        };
        let progress = self
            .flight
            .wait_for(|it| !released(it).is_ok_and(|end| end <= offset))
            .await?;
        let length = (released(&progress)? - offset).min(READ_BYTES);
        self.offset += length;
        let data = Arc::clone(&self.spool)
            .read(offset, length as usize)
            .await?;
        Ok(Some((data, self)))
    }
}
