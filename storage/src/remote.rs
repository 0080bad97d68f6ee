//! The [`BlobStore`] that all object storage drivers share. A driver supplies a [`Backend`].

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use url::Url;

use crate::checkpoint::Checkpoint;
use crate::error::{Cause, Error, Result};
use crate::limits::{MARKER_BYTES_MAX, STORE_ATTEMPT_TIME};
use crate::marker::Marker;
use crate::parts::{Budget, Opener, PartStore};
use crate::path::{MARKER_KEY, ObjectKey};
use crate::store::{BlobReader, BlobStore, BlobWriter, ObjectInfo};

mod deletion;
mod reader;
mod unreadable;

use unreadable::Reads;

/// The requests of an object storage service, beyond those of uploads.
#[async_trait]
pub(crate) trait Backend: PartStore {
    /// The driver's name in the configuration.
    fn driver(&self) -> &'static str;

    fn serves_suffix_ranges(&self) -> bool {
        true
    }

    fn keeps_versions(&self) -> bool {
        false
    }

    /// Whether uploads must wait for [`Self::probe`], because writes failed at startup.
    fn needs_probe(&self) -> bool {
        false
    }

    /// Completes the startup check.
    async fn probe(&self) -> Result<()> {
        Ok(())
    }

    /// Describes an action on an object, for errors.
    fn subject(&self, action: &str, name: &str) -> String;

    /// Starts a download. `None` if the service rejected or ignored the range.
    async fn download(&self, name: &str, range: Option<&Range<u64>>) -> Result<Option<Download>>;

    /// Like `download`, without retries that take long.
    async fn download_once(
        &self,
        name: &str,
        range: Option<&Range<u64>>,
    ) -> Result<Option<Download>> {
        self.download(name, range).await
    }

    /// One page of the objects and unfinished writes under a prefix.
    async fn entries(&self, prefix: &str, cursor: Cursor) -> Result<Page<ObjectInfo>>;

    /// One page of the directory names under a prefix that ends with a slash.
    async fn directories(&self, prefix: &str, cursor: Cursor) -> Result<Page<String>>;

    /// Deletes what belongs to the keys, with one result for each.
    async fn delete(&self, keys: Vec<ObjectKey>, scope: DeleteScope) -> Vec<Result<()>>;

    /// A URL that needs no credentials, if one can be issued.
    async fn signed_url(&self, name: &str, valid_for: Duration) -> Result<Option<Url>>;
}

pub(crate) struct Download {
    /// The size of the whole object.
    pub(crate) size: u64,
    pub(crate) modified_unix_ms: Option<i64>,
    pub(crate) body: BoxStream<'static, Result<Bytes, Cause>>,
}

/// Where a listing continues.
pub(crate) enum Cursor {
    /// Among objects, at a continuation token.
    Objects(Option<String>),
    /// Among S3 multipart uploads, after a key and an upload ID.
    Uploads(Option<(String, String)>),
}

impl Cursor {
    pub(crate) fn into_token(self) -> Option<String> {
        match self {
            Self::Objects(token) => token,
            Self::Uploads(_) => None,
        }
    }
}

pub(crate) struct Page<T> {
    pub(crate) items: Vec<Result<T>>,
    pub(crate) next: Option<Cursor>,
}

impl Page<String> {
    /// Directory names, from the common prefixes that a service lists under `parent`.
    pub(crate) fn of_prefixes<'a>(
        parent: &str,
        prefixes: impl Iterator<Item = &'a str>,
        token: Option<String>,
    ) -> Self {
        let names = prefixes.filter_map(|prefix| prefix.strip_prefix(parent)?.strip_suffix('/'));
        let items = names.map(|name| ObjectKey::parse(name).map(|name| name.to_string()));
        Self {
            items: items.collect(),
            next: token.map(|token| Cursor::Objects(Some(token))),
        }
    }
}

/// Which of a key's data to delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeleteScope {
    Everything,
    /// The object and any parts it may consist of. Tails may remain.
    Finished,
    /// Only unfinished writes: neither the object nor any parts it may consist of.
    Unfinished,
}

/// A non-empty range as the value of a `Range` header.
pub(crate) fn http_range(range: &Range<u64>) -> String {
    format!("bytes={}-{}", range.start, range.end.saturating_sub(1))
}

/// Reads the marker. A registry that has one starts even if writes fail, to serve pulls.
pub(crate) async fn readable_marker(store: &impl PartStore) -> Option<Bytes> {
    let reading = async {
        let size = store.size(MARKER_KEY).await?;
        store.get(MARKER_KEY, 0..size.min(MARKER_BYTES_MAX)).await
    };
    timeout(STORE_ATTEMPT_TIME, reading).await.ok()?.ok()
}

/// Objects in a storage service.
#[derive(Debug)]
pub(crate) struct Remote {
    backend: Arc<dyn Backend>,
    reads: Arc<Reads>,
    runtime: Handle,
    opener: Opener,
    budget: Arc<Budget>,
}

impl Remote {
    /// Requests run on the current tokio runtime, whichever thread calls the store later.
    pub(crate) fn new(backend: impl Backend, chunk_bytes: u64, buffer_bytes: u64) -> Self {
        let (backend, runtime) = (Arc::new(backend), Handle::current());
        let parts = Arc::clone(&backend) as Arc<_>;
        let budget = Budget::new(buffer_bytes);
        let opener = Opener::new(parts, runtime.clone(), Arc::clone(&budget), chunk_bytes);
        Self {
            reads: Arc::new(Reads::new(Arc::clone(&backend) as Arc<_>)),
            backend,
            runtime,
            opener,
            budget,
        }
    }

    async fn probed_opener(&self) -> Result<&Opener> {
        if self.backend.needs_probe() {
            let backend = Arc::clone(&self.backend);
            // It outlives an impatient caller, so that it also completes on a slow store.
            let probing = self.runtime.spawn(async move { backend.probe().await });
            crate::parts::joined("probe", probing.await)?;
        }
        Ok(&self.opener)
    }

    /// Fetches pages as the consumer needs them. A failed page ends the listing.
    fn paged<T, F>(
        &self,
        prefix: String,
        fetch: fn(Arc<dyn Backend>, String, Cursor) -> F,
    ) -> impl Stream<Item = Result<T>>
    where
        T: Send + 'static,
        F: Future<Output = Result<Page<T>>> + Send + 'static,
    {
        let pages = stream::unfold(Some(Cursor::Objects(None)), move |cursor| {
            let page = cursor.map(|at| fetch(Arc::clone(&self.backend), prefix.clone(), at));
            async move {
                Some(match self.run("list", page?).await {
                    Ok(page) => (page.items, page.next),
                    Err(error) => (vec![Err(error)], None),
                })
            }
        });
        pages.flat_map(stream::iter)
    }

    /// Runs requests on the driver's own runtime, which its connections belong to.
    async fn run<T: Send + 'static>(
        &self,
        action: &str,
        requests: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let task = AbortOnDropHandle::new(self.runtime.spawn(requests));
        crate::parts::joined(action, task.await)
    }
}

#[async_trait]
impl BlobStore for Remote {
    fn name(&self) -> &'static str {
        self.backend.driver()
    }

    fn serves_suffix_ranges(&self) -> bool {
        self.backend.serves_suffix_ranges()
    }

    fn keeps_versions(&self) -> bool {
        self.backend.keeps_versions()
    }

    async fn create(&self, key: &ObjectKey) -> Result<Box<dyn BlobWriter>> {
        self.probed_opener().await?.create(key).await
    }

    async fn resume(
        &self,
        key: &ObjectKey,
        checkpoint: &Checkpoint,
    ) -> Result<Box<dyn BlobWriter>> {
        self.probed_opener().await?.resume(key, checkpoint).await
    }

    async fn take_over(
        &self,
        from: &ObjectKey,
        checkpoint: &Checkpoint,
        to: &ObjectKey,
    ) -> Result<Box<dyn BlobWriter>> {
        self.probed_opener()
            .await?
            .take_over(from, checkpoint, to)
            .await
    }

    async fn read(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<BlobReader> {
        let (reads, key) = (Arc::clone(&self.reads), key.clone());
        let budget = Arc::clone(&self.budget);
        let reading = reader::open(reads, key, range, self.runtime.clone(), budget);
        self.run("read object", reading).await
    }

    async fn size(&self, key: &ObjectKey) -> Result<u64> {
        let (reads, key) = (Arc::clone(&self.reads), key.clone());
        let request = async move { reads.size(key.as_str()).await };
        self.run("stat object", request).await
    }

    async fn delete(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        self.remove(keys, DeleteScope::Everything).await
    }

    async fn delete_finished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        self.remove(keys, DeleteScope::Finished).await
    }

    async fn discard_unfinished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        self.remove(keys, DeleteScope::Unfinished).await
    }

    fn list(&self, prefix: &str) -> BoxStream<'_, Result<ObjectInfo>> {
        // Services disagree about `..` and empty segments; no valid key contains them.
        if let Some((parent, _)) = prefix.rsplit_once('/')
            && let Err(error) = ObjectKey::parse(parent)
        {
            return stream::iter([Err(error)]).boxed();
        }
        let entries = self.paged(prefix.to_owned(), |backend, prefix, cursor| async move {
            backend.entries(&prefix, cursor).await
        });
        entries.boxed()
    }

    fn list_directories(&self, parent: &ObjectKey) -> BoxStream<'_, Result<String>> {
        let names = self.paged(format!("{parent}/"), |backend, prefix, cursor| async move {
            backend.directories(&prefix, cursor).await
        });
        names.boxed()
    }

    async fn put(&self, key: &ObjectKey, bytes: Bytes) -> Result<()> {
        let (backend, key) = (Arc::clone(&self.backend), key.clone());
        let writing = async move { backend.put(key.as_str(), bytes).await };
        self.run("write object", writing).await
    }

    async fn redirect_url(&self, key: &ObjectKey, valid_for: Duration) -> Result<Option<Url>> {
        let (backend, key) = (Arc::clone(&self.backend), key.clone());
        let signing = async move { backend.signed_url(key.as_str(), valid_for).await };
        self.run("sign a URL", signing).await
    }

    async fn read_marker(&self) -> Result<Option<Marker>> {
        match self.read(&ObjectKey::marker(), None).await {
            Ok(reader) => Ok(Some(Marker::decode(
                &reader.collect(MARKER_BYTES_MAX).await?,
            )?)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(Error::Unreadable { subject, source }) => {
                let remedy =
                    "if the store cannot recover it, run `roadstead cluster repair-marker`";
                let source = format!("{source}; {remedy}").into();
                Err(Error::Unreadable { subject, source })
            }
            Err(error) => Err(error),
        }
    }

    async fn write_marker(&self, marker: &Marker) -> Result<()> {
        self.put(&ObjectKey::marker(), marker.encode().into()).await
    }

    async fn check(&self) -> Result<()> {
        match self.size(&ObjectKey::marker()).await {
            Ok(_) | Err(Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

impl Remote {
    async fn remove(&self, keys: &[ObjectKey], scope: DeleteScope) -> Vec<Result<()>> {
        for key in keys {
            // A dropped writer may still have requests in flight that store data under this key.
            self.opener.settled(key).await;
        }
        let (reads, given) = (Arc::clone(&self.reads), keys.to_vec());
        let removing = async move { Ok(deletion::delete(&reads, given, scope).await) };
        let removed = self.run("delete", removing).await;
        removed.unwrap_or_else(|error| {
            let reason = error.to_string();
            let failed = |key: &ObjectKey| {
                let (subject, source) = (format!("delete {key}"), reason.clone().into());
                Err(Error::Unavailable { subject, source })
            };
            keys.iter().map(failed).collect()
        })
    }
}
