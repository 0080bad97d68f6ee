//! Fetches blobs, and streams them to clients meanwhile.

use roadstead_cluster::boxed;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use roadstead_base::error::RegistryError;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::read;
use roadstead_proto::{Digest, Manifest};
use roadstead_remote::declared_sizes;
use roadstead_remote::download_spool::limits::WITHHELD_BYTES;
use tokio::sync::watch;
use tokio::time::timeout_at;

use crate::flights::Flight;
use crate::limits::{HOLDERS_MAX, RANGE_AHEAD_BYTES, RANGE_DELAY};
use crate::metrics::BLOB;
use crate::spool::Spool;
use crate::{CacheError, CachedRepository};

pub(crate) type Chunks = BoxStream<'static, Result<Bytes, CacheError>>;

#[derive(Clone, Default)]
pub(crate) enum Progress {
    #[default]
    Waiting,
    /// A blob of this size is being fetched without a spool.
    Fetching(u64),
    /// This many bytes have been written to the spool.
    Spooling(Arc<Spool>, u64),
    /// The blob matched its digest and is committed.
    Stored,
    Failed(CacheError),
}

impl Progress {
    fn is_final(&self) -> bool {
        matches!(self, Self::Stored | Self::Failed(_))
    }
}

/// A blob that is still being fetched.
pub struct Incoming {
    pub size: u64,
    repository: CachedRepository,
    digest: Digest,
    flight: Flight<Progress>,
}

impl Incoming {
    /// Streams the blob, or a range of it that is not empty. `None` means that the blob is stored
    /// by now. A stream of the whole blob fails before its end unless the blob matches its digest.
    pub async fn read(mut self, range: Range<u64>) -> Result<Option<Chunks>, RegistryError> {
        let is_ahead = match self.flight.current() {
            Progress::Spooling(spool, written) => {
                let is_withheld = range.start >= spool.size - WITHHELD_BYTES;
                is_withheld || range.start > written.saturating_add(RANGE_AHEAD_BYTES)
            }
            Progress::Fetching(size) => range != (0..size),
            _ => false,
        };
        if is_ahead {
            let (client, name) = self.repository.origin()?;
            // After a failure, the fetch of the whole blob can still provide the range.
            let part = Box::pin(client.blob_range(&name, &self.digest, range.clone()));
            if let Ok(Some(part)) = part.await {
                return Ok(Some(part.chunks.map_err(CacheError::from).boxed()));
            }
        }
        let is_readable = |it: &Progress| it.is_final() || matches!(it, Progress::Spooling(..));
        match self.flight.wait_for(is_readable).await {
            Ok(Progress::Spooling(spool, _)) => {
                let reader = Reader {
                    flight: self.flight,
                    spool,
                    left: range,
                };
                Ok(Some(stream::try_unfold(reader, Reader::next).boxed()))
            }
            Ok(Progress::Failed(failure)) | Err(failure) => Err(error(&self.digest)(failure)),
            Ok(_) => Ok(None),
        }
    }

    /// Streams the whole blob from the store. Only the stream waits for the fetch.
    pub fn read_when_stored(mut self) -> Chunks {
        let opened = async move {
            if let Progress::Failed(failure) = self.flight.wait_for(Progress::is_final).await? {
                return Err(failure);
            }
            let CachedRepository { state, name, .. } = &self.repository;
            let chunks = state
                .transfers
                .read(name, &self.digest)
                .await?
                .into_chunks();
            let chunks = chunks.map_err(RegistryError::store);
            Ok(chunks.map_err(CacheError::from).boxed())
        };
        stream::once(opened).try_flatten().boxed()
    }
}

fn error(digest: &Digest) -> impl Fn(CacheError) -> RegistryError {
    move |failure| failure.into_error(RegistryError::BlobUnknown(digest.clone()))
}

impl CachedRepository {
    /// The size of a blob at the upstream. Fetches it only if nothing else reveals the size.
    #[boxed]
    pub async fn upstream_blob_size(&self, digest: &Digest) -> Result<u64, RegistryError> {
        self.check_fetch(digest)?;
        let (client, name) = self.origin()?;
        let stated = Box::pin(client.blob_size(&name, digest))
            .await
            .map_err(CacheError::from)
            .inspect_err(|failure| self.report(failure))
            .map_err(error(digest))?;
        if let Some(size) = stated.or(self.declared_size(digest)?) {
            return Ok(size);
        }
        self.store_blob(digest).await?;
        self.registry().stat_blob(&self.name, digest).await
    }

    /// The size of a blob according to a cached manifest that names it.
    fn declared_size(&self, digest: &Digest) -> Result<Option<u64>, RegistryError> {
        let name = self.name.as_str();
        self.registry().read_local(|view| {
            let references = view.keys(&keys::references(name, digest.as_str()), &[], 1)?;
            let Some(holder) = references.first().map(|key| keys::last_part(key)) else {
                return Ok(None);
            };
            let Some(row) = read::manifest(view, name, &holder)? else {
                return Ok(None);
            };
            let body = read::manifest_body(view, name, &holder)?;
            let Ok(manifest) = Manifest::parse(&body, row.media_type.parse().ok().as_ref()) else {
                return Ok(None);
            };
            let found = declared_sizes(&manifest).find(|(named, _)| *named == digest);
            // Some tools write no size, which is parsed as zero.
            Ok(found.map(|(_, size)| size).filter(|size| *size > 0))
        })
    }

    /// Waits until a blob is stored, fetching it if necessary.
    #[boxed]
    pub async fn store_blob(&self, digest: &Digest) -> Result<(), RegistryError> {
        self.check_fetch(digest)?;
        let mut flight = self.join(digest).map_err(error(digest))?;
        match flight.wait_for(Progress::is_final).await {
            Ok(Progress::Failed(failure)) | Err(failure) => Err(error(digest)(failure)),
            Ok(_) => Ok(()),
        }
    }

    /// Fetches a blob. Returns `None` if it is stored by now, and must be read from the store.
    #[boxed]
    pub async fn begin_blob(
        &self,
        digest: &Digest,
        is_for_range: bool,
        is_for_scan: bool,
    ) -> Result<Option<Incoming>, RegistryError> {
        if !is_for_scan {
            let rules = self.registry().pull_rules();
            rules.check_digest(&self.name, digest)?;
        }
        let mut flight = self.join(digest).map_err(error(digest))?;
        if is_for_range {
            // A range cannot be verified by itself, so a quick fetch is worth waiting for.
            let deadline = flight.started + RANGE_DELAY;
            let _ = timeout_at(deadline, flight.wait_for(Progress::is_final)).await;
        }
        let size = match flight.wait_for(|it| !matches!(it, Progress::Waiting)).await {
            Ok(Progress::Failed(failure)) | Err(failure) => return Err(error(digest)(failure)),
            Ok(Progress::Waiting | Progress::Stored) => return Ok(None),
            Ok(Progress::Fetching(size)) => size,
            Ok(Progress::Spooling(spool, _)) => spool.size,
        };
        Ok(Some(Incoming {
            size,
            repository: self.clone(),
            digest: digest.clone(),
            flight,
        }))
    }

    fn join(&self, digest: &Digest) -> Result<Flight<Progress>, CacheError> {
        let key = format!("{}@{digest}", self.name);
        let fetch = |progress| self.clone().fetch_and_settle(digest.clone(), progress);
        self.link().blobs.join(key, fetch)
    }

    /// The future is boxed because settling a tag can start further fetches.
    fn fetch_and_settle(
        self,
        digest: Digest,
        progress: watch::Sender<Progress>,
    ) -> BoxFuture<'static, Progress> {
        async move {
            if let Err(failure) = self.fetch_blob(&digest, progress).await {
                self.report(&failure);
                return Progress::Failed(failure);
            }
            self.record_blob_pull(&digest);
            self.settle_pending_tags().await;
            Progress::Stored
        }
        .boxed()
    }

    async fn fetch_blob(
        &self,
        digest: &Digest,
        progress: watch::Sender<Progress>,
    ) -> Result<(), CacheError> {
        let transfers = &self.state.transfers;
        match transfers.registry.stat_blob(&self.name, digest).await {
            Err(RegistryError::BlobUnknown(_)) => transfers.registry.check_push()?,
            found => return Ok(found.map(drop)?),
        }
        if self.mount(digest).await? {
            return Ok(());
        }
        let (client, name) = self.origin()?;
        let declared = self.declared_size(digest)?;
        let download = client.blob(&name, digest, declared).await?;
        let mut chunks = download.chunks.map_err(CacheError::from).boxed();
        let Some(size) = download.size else {
            // The end of the blob cannot be withheld, so clients wait until it is verified.
            self.write_download(digest, None, chunks).await?;
            let size = transfers.registry.stat_blob(&self.name, digest).await?;
            self.counters().fetched(BLOB, size);
            return Ok(());
        };
        let may_stream = self.check_quotas(digest, size).await?;
        let mut file = None;
        if size > WITHHELD_BYTES {
            let spool = if may_stream {
                self.state.spools.create(size).await?
            } else {
                None
            };
            file = spool.as_ref().map(|spool| Arc::clone(&spool.file));
            match spool {
                Some(spool) => chunks = spooled(chunks, spool, progress),
                None => drop(progress.send_replace(Progress::Fetching(size))),
            }
        }
        self.write_download(digest, Some(size), chunks).await?;
        if let Some(file) = file {
            // The upload has checked the digest of the bytes that were written to the file.
            Box::pin(transfers.registry.cache_file(&self.name, digest, file)).await;
        }
        self.counters().fetched(BLOB, size);
        Ok(())
    }

    async fn write_download(
        &self,
        digest: &Digest,
        size: Option<u64>,
        chunks: Chunks,
    ) -> Result<(), CacheError> {
        let written = self
            .state
            .transfers
            .write(&self.name, digest, size, chunks)
            .await;
        let (downloads, demand) = (&self.link().downloads, size.unwrap_or(1));
        if let Err(CacheError::Upstream(error)) = &written {
            downloads.failed(demand, error);
        }
        written?;
        downloads.succeeded(demand);
        Ok(())
    }

    /// Reuses the blob of another repository of the same upstream, if the upstream confirms that
    /// this repository has it too. Otherwise a digest would give access to any cached blob.
    async fn mount(&self, digest: &Digest) -> Result<bool, CacheError> {
        let transfers = &self.state.transfers;
        let holders = transfers
            .metadata()
            .read_local(|view| read::holders_of_blob(view, digest.as_str(), HOLDERS_MAX));
        let holders = holders.map_err(RegistryError::metadata)?;
        let links = self.state.links.get();
        let sibling = holders.iter().find(|holder| {
            let link = self.state.link_of(&links, holder);
            link.is_some_and(|it| Arc::ptr_eq(it, &self.link))
        });
        let Some(from) = sibling.and_then(|name| name.parse().ok()) else {
            return Ok(false);
        };
        let (client, name) = self.origin()?;
        Ok(client.blob_size(&name, digest).await.is_ok()
            && transfers
                .registry
                .push_copy()?
                .mount_blob(&self.name, digest, Some(&from))
                .await?)
    }
}

/// Copies each chunk to the spool as it passes.
fn spooled(chunks: Chunks, spool: Arc<Spool>, progress: watch::Sender<Progress>) -> Chunks {
    let mut end = 0;
    let copy = move |data: Bytes| {
        let (spool, progress, offset) = (Arc::clone(&spool), progress.clone(), end);
        end += data.len() as u64;
        async move {
            Arc::clone(&spool).write(offset, data.clone()).await?;
            progress.send_replace(Progress::Spooling(spool, end));
            Ok::<_, CacheError>(data)
        }
    };
    chunks.and_then(copy).boxed()
}

/// One client's position in a spool.
struct Reader {
    flight: Flight<Progress>,
    spool: Arc<Spool>,
    left: Range<u64>,
}

impl Reader {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, CacheError> {
        let (offset, size) = (self.left.start, self.spool.size);
        if self.left.is_empty() {
            return Ok(None);
        }
        let released = |progress: &Progress| match progress {
            Progress::Waiting | Progress::Fetching(_) => Ok(0),
            Progress::Spooling(_, written) => {
                Ok(roadstead_remote::download_spool::released(size, *written))
            }
            Progress::Stored => Ok(size),
            Progress::Failed(failure) => Err(failure.clone()),
        };
        let progress = self
            .flight
            .wait_for(|it| !released(it).is_ok_and(|end| end <= offset))
            .await?;
        let end = released(&progress)?.min(self.left.end);
        let data = Arc::clone(&self.spool).read(offset..end).await?;
        self.left.start += data.len() as u64;
        Ok(Some((data, self)))
    }
}
