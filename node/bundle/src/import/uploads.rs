//! Brings the blobs of an image into its repository, by a mount or an upload.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use indicatif::ProgressBar;
use roadstead_base::format::count;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_proto::{Digest, RepositoryName};
use roadstead_remote::sites::sync::SMALL_BLOB_BYTES;
use roadstead_remote::{Blob, Client, optional};
use serde::Serialize;
use tokio::sync::{Mutex, OnceCell, Semaphore};

use crate::create::selection;
use crate::layout::files::blob_path;
use crate::limits::{
    CHUNK_BYTES, CHUNKS_QUEUED, HOLDERS_MAX, LOOKUPS_MAX, SEARCHES_MAX, TRANSFERS_MAX,
    UPLOAD_ATTEMPTS_MAX,
};
use crate::{Bundle, Error, Import, unthrottled};

#[derive(Debug, Default, Serialize)]
pub struct Totals {
    pub uploaded_blobs: u64,
    pub uploaded_bytes: u64,
    pub(crate) mounted_blobs: u64,
}

/// A blob that a repository needs, and another repository that has it.
pub(crate) type Transfer<'a> = (&'a Digest, Option<RepositoryName>);

/// The repositories that are known to have a blob. Locked while it is transferred.
type Places = Rc<Mutex<Vec<RepositoryName>>>;

pub(crate) struct Uploads<'a> {
    client: &'a Client,
    bundle: &'a Bundle,
    options: &'a Import,
    progress: &'a ProgressBar,
    /// For large and for small blobs.
    slots: [Semaphore; 2],
    places: RefCell<HashMap<Digest, Places>>,
    catalog: OnceCell<Vec<RepositoryName>>,
    searches: Cell<usize>,
    totals: RefCell<Totals>,
}

impl<'a> Uploads<'a> {
    pub(crate) fn new(
        client: &'a Client,
        bundle: &'a Bundle,
        options: &'a Import,
        progress: &'a ProgressBar,
    ) -> Self {
        progress.reset();
        progress.set_message("importing");
        progress.set_length(
            bundle
                .blobs
                .values()
                .fold(0, |sum, it| it.saturating_add(sum)),
        );
        Self {
            client,
            bundle,
            options,
            progress,
            slots: [TRANSFERS_MAX, LOOKUPS_MAX].map(Semaphore::new),
            places: RefCell::default(),
            catalog: OnceCell::new(),
            searches: Cell::new(0),
            totals: RefCell::default(),
        }
    }

    pub(crate) fn into_totals(self) -> Totals {
        self.totals.into_inner()
    }

    fn places(&self, digest: &Digest) -> Places {
        Rc::clone(self.places.borrow_mut().entry(digest.clone()).or_default())
    }

    async fn has(&self, name: &RepositoryName, digest: &Digest) -> Result<bool, Error> {
        Ok(optional(unthrottled(|| self.client.head_size(name, digest)).await)?.is_some())
    }

    async fn may_mount(&self, from: &RepositoryName, digest: &Digest) -> Result<bool, Error> {
        match self.has(from, digest).await {
            Err(Error::Registry(error)) if error.is_denied() => Ok(false),
            result => result,
        }
    }

    /// Returns a repository from which the caller may mount a blob.
    async fn locate(&self, digest: &Digest) -> Result<Option<RepositoryName>, Error> {
        let omitted = self
            .bundle
            .contents
            .as_ref()
            .and_then(|it| it.omitted.get(digest));
        let mut candidates = Vec::from_iter(self.places(digest).lock().await.first().cloned());
        // An inventory has the receiver's names, and an earlier bundle those of the source.
        for name in omitted.into_iter().flatten().take(HOLDERS_MAX) {
            candidates.extend(name.parse().ok());
            candidates.extend(self.options.target(name).ok());
        }
        candidates.dedup();
        for from in candidates {
            if self.may_mount(&from, digest).await? {
                return Ok(Some(from));
            }
        }
        let catalog = || async { selection::catalog(self.client).await.unwrap_or_default() };
        for from in self.catalog.get_or_init(catalog).await {
            if self.searches.get() == SEARCHES_MAX {
                break;
            }
            self.searches.set(self.searches.get() + 1);
            if self.may_mount(from, digest).await? {
                return Ok(Some(from.clone()));
            }
        }
        Ok(None)
    }

    /// Returns a small blob from the bundle, or from the registry if the bundle omits it.
    pub(crate) async fn read(
        &self,
        name: &RepositoryName,
        (digest, size): (&Digest, u64),
    ) -> Result<Option<Vec<u8>>, Error> {
        if self.bundle.blobs.contains_key(digest) {
            let content = self
                .bundle
                .files
                .read_at(&blob_path(digest), 0, size as usize);
            return Ok(content.ok());
        }
        let from = match self.has(name, digest).await? {
            true => Some(name.clone()),
            false => self.locate(digest).await?,
        };
        let Some(from) = from else { return Ok(None) };
        let download = unthrottled(|| self.client.blob(&from, digest, Some(size))).await?;
        let (mut chunks, mut content) = (download.chunks, Vec::new());
        while let Some(chunk) = chunks
            .try_next()
            .await?
            .filter(|_| content.len() as u64 <= size)
        {
            content.extend(chunk);
        }
        Ok(Some(content))
    }

    /// Returns what must be transferred, or fails if a blob is nowhere. Writes nothing.
    pub(crate) async fn find<'b>(
        &self,
        name: &RepositoryName,
        blobs: &BTreeMap<&'b Digest, Blob>,
    ) -> Result<Vec<Transfer<'b>>, Error> {
        let lookups = stream::iter(blobs).map(|(&digest, blob)| async move {
            let size = self.bundle.blobs.get(digest);
            if self.has(name, digest).await? {
                let places = self.places(digest);
                let mut places = places.lock().await;
                if places.is_empty() {
                    self.progress.inc(size.copied().unwrap_or(0));
                    places.push(name.clone());
                }
                return Ok(None);
            }
            Ok::<_, Error>(match size {
                Some(_) => Some(Ok((digest, None))),
                None if blob.is_optional => None,
                None => Some(
                    self.locate(digest)
                        .await?
                        .map(|it| (digest, Some(it)))
                        .ok_or(digest),
                ),
            })
        });
        let found: Vec<_> = lookups.buffered(LOOKUPS_MAX).try_collect().await?;
        let (mut transfers, mut lacking) = (Vec::new(), Vec::new());
        for result in found.into_iter().flatten() {
            match result {
                Ok(transfer) => transfers.push(transfer),
                Err(digest) => lacking.push(digest),
            }
        }
        match lacking.first() {
            None => Ok(transfers),
            Some(digest) => Err(lacks(lacking.len(), digest)),
        }
    }

    pub(crate) async fn transfer(
        &self,
        name: &RepositoryName,
        transfers: Vec<Transfer<'_>>,
    ) -> Result<(), Error> {
        let transfers = stream::iter(transfers).map(|(digest, from)| async move {
            let places = self.places(digest);
            let mut places = places.lock().await;
            if places.contains(name) {
                return Ok(());
            }
            let from = from.or_else(|| places.iter().find(|it| *it != name).cloned());
            let is_small = self
                .bundle
                .blobs
                .get(digest)
                .is_none_or(|it| *it <= SMALL_BLOB_BYTES);
            let _slot = self.slots[usize::from(is_small)].acquire().await;
            let uploaded = Box::pin(self.put(name, digest, from.as_ref())).await?;
            places.push(name.clone());
            let mut totals = self.totals.borrow_mut();
            match uploaded {
                Some(size) => {
                    totals.uploaded_blobs += 1;
                    totals.uploaded_bytes += size;
                }
                None => totals.mounted_blobs += 1,
            }
            Ok::<_, Error>(())
        });
        transfers.buffer_unordered(LOOKUPS_MAX).try_collect().await
    }

    /// Returns the size of an upload, or `None` for a mount.
    async fn put(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<Option<u64>, Error> {
        let size = self.bundle.blobs.get(digest).copied();
        if self.options.is_dry_run {
            let Some(size) = size.filter(|_| from.is_none()) else {
                return Ok(None);
            };
            return self
                .check(digest, size, self.progress.clone())
                .await
                .map(|()| Some(size));
        }
        if let (Some(size @ ..=SMALL_BLOB_BYTES), None, true) = (size, from, self.client.has_sync())
            && let Ok(parts) = self.chunks(digest, size).try_collect::<Vec<_>>().await
            // After a failure, the ordinary upload finds out whether the bundle is at fault.
            && self.client.post_blob(name, digest, parts.concat().into()).await.is_ok()
        {
            return Ok(Some(size));
        }
        let mut attempts = 0;
        loop {
            let Some(url) = unthrottled(|| self.client.begin_upload(name, digest, from)).await?
            else {
                return Ok(None);
            };
            let size = size.ok_or_else(|| lacks(1, digest))?;
            // The registry checks the digest, so the content is hashed here only to explain a failure.
            let chunks = self.chunks(digest, size);
            let Err(error) = self.client.upload(name, url, digest, size, chunks).await else {
                return Ok(Some(size));
            };
            let is_throttled = matches!(error, roadstead_remote::Error::Throttled(_));
            if attempts == 0 && !is_throttled && !error.is_denied() {
                self.check(digest, size, ProgressBar::hidden()).await?;
            }
            attempts += 1;
            if attempts == UPLOAD_ATTEMPTS_MAX || !(is_throttled || error.is_interruption()) {
                return Err(error.into());
            }
        }
    }

    async fn check(&self, digest: &Digest, size: u64, progress: ProgressBar) -> Result<(), Error> {
        let (files, digest) = (Arc::clone(&self.bundle.files), digest.clone());
        let checked =
            spawn_blocking(move || files.check(&blob_path(&digest), (&digest, size), &progress));
        let checked = checked
            .await
            .map_err(|error| Error::Bundle(error.to_string()))?;
        checked.map_err(Error::Image)
    }

    /// Reads ahead on other threads.
    fn chunks(&self, digest: &Digest, size: u64) -> BoxStream<'static, io::Result<Bytes>> {
        let (files, name) = (Arc::clone(&self.bundle.files), blob_path(digest));
        let reads = stream::iter((0..size).step_by(CHUNK_BYTES)).map(move |start| {
            let (files, name) = (Arc::clone(&files), name.clone());
            spawn_blocking(move || files.read_at(&name, start, CHUNK_BYTES))
        });
        let progress = self.progress.clone();
        let chunks = reads.buffered(CHUNKS_QUEUED / 2).map(move |chunk| {
            let chunk = chunk??;
            progress.inc(chunk.len() as u64);
            Ok(Bytes::from(chunk))
        });
        chunks.boxed()
    }
}

fn lacks(blobs: usize, first: &Digest) -> Error {
    Error::Image(format!(
        "the bundle omits {} that the registry lacks or blocks, such as {first}; import the earlier bundles \
         first, with --force --only for a tag that they call expired, or send this image in a bundle \
         without --since and --without. Under a retention age below four weeks, use --without instead \
         of --since",
        count(blobs as u64, "blob")
    ))
}
