//! The cache of blobs on this node's disk, in front of an object store.
//!
//! Only client downloads use it, after the access and damage checks. Everything that checks the
//! store bypasses it, so it cannot hide damage. The cache is disposable: nothing is fsynced, a file
//! is hashed once in each process run before it is used, and any failure falls back to the store.

mod adoption;
mod disk;
mod fill;
mod index;
mod limits;
pub mod metrics;
mod reader;
mod upkeep;

use std::fmt;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use roadstead_base::conditions::Job;
use roadstead_base::error::with_causes;
use roadstead_base::runtime::mutex::lock;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_cluster::Metadata;
use roadstead_proto::Digest;
use roadstead_proto::rpc::admin::NodeCache;
use roadstead_proto::rpc::state::Blob;
use roadstead_storage::{BlobReader, Error as StorageError};
use tokio::runtime::Handle;
use tokio::sync::watch;

use self::disk::{Disk, Stamp};
pub use self::disk::{Volume, remove_copies};
use self::fill::{Progress, Start};
use self::index::Index;
use self::metrics::Counters;

/// Opens a blob's object in the store, or a range of it.
pub(crate) type Source = Box<
    dyn Fn(Option<Range<u64>>) -> BoxFuture<'static, Result<BlobReader, StorageError>>
        + Send
        + Sync,
>;

/// Runs when the store has returned content that does not match its digest.
pub(crate) type OnMismatch = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

/// A blob, and the means to read it from the store.
pub(crate) struct Object {
    name: String,
    digest: Digest,
    size: u64,
    source: Source,
    on_mismatch: Option<OnMismatch>,
}

impl Object {
    pub(crate) fn new(
        blob: &Blob,
        digest: &Digest,
        source: Source,
        on_mismatch: Option<OnMismatch>,
    ) -> Arc<Self> {
        Arc::new(Self {
            name: disk::name_of(digest, &blob.object_key),
            digest: digest.clone(),
            size: blob.size,
            source,
            on_mismatch,
        })
    }
}

/// A node's blob cache. Clones share its state. The default is a disabled cache.
#[derive(Clone, Default)]
pub struct BlobCache(Option<Arc<Cache>>);

struct Cache {
    disk: Disk,
    index: Mutex<Index>,
    counters: Counters,
    // Set from a disk error until the next successful fill, so that a broken disk is logged once.
    is_failing: AtomicBool,
    job: Job,
    runtime: Handle,
}

/// Where a request finds a blob.
enum Lookup {
    Cached(Stamp),
    /// Another request started the fill, or the file is being hashed.
    Joined(watch::Receiver<Progress>),
    /// This request started the fill.
    Started(watch::Receiver<Progress>),
    Absent,
}

impl BlobCache {
    /// Lists the files of earlier runs, and starts the upkeep on `runtime`. An unusable directory
    /// does not stop the node.
    pub fn start(volume: Volume, metadata: Metadata, runtime: &Handle) -> Self {
        let cache = Arc::new(Cache {
            disk: Disk::new(volume),
            index: Mutex::default(),
            counters: Counters::default(),
            is_failing: AtomicBool::new(false),
            job: Job::of_node(metadata.board(), "blob cache"),
            runtime: runtime.clone(),
        });
        if let Err(error) = cache.adopt_files() {
            cache.report(&error);
        }
        runtime.spawn_boxed(Arc::clone(&cache).keep_up(metadata));
        Self(Some(cache))
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// Opens a blob or a range of it, from the cache if possible. A request for the whole blob
    /// fills the cache.
    pub(crate) async fn open(
        &self,
        object: Arc<Object>,
        range: Option<Range<u64>>,
    ) -> Result<BlobReader, StorageError> {
        if let Some(cache) = &self.0 {
            let wanted = range.clone().unwrap_or(0..object.size);
            if let Some(reader) = cache.open(&object, wanted).await? {
                return Ok(reader);
            }
        }
        (object.source)(range).await
    }

    /// Hashes the cached copy of a blob's object, and opens it if it is intact. Never reads the
    /// store.
    pub(crate) async fn open_verified(&self, blob: &Blob, digest: &Digest) -> Option<BlobReader> {
        let cache = self.0.as_ref()?;
        let unavailable: Source = Box::new(|_| {
            Box::pin(std::future::ready(Err(StorageError::Unavailable {
                subject: "read a cached blob".to_owned(),
                source: "the cached file became unreadable".into(),
            })))
        });
        let object = Object::new(blob, digest, unavailable, None);
        let (file, _) = cache.verify(&object).await.ok()?;
        Some(cache.reader(&object, file, None, 0..blob.size))
    }

    /// Loads a blob as if it were pulled often. Returns whether it had to be downloaded.
    pub(crate) async fn load(&self, object: Arc<Object>) -> Result<bool, String> {
        let cache = self.0.as_ref().ok_or("the blob cache is disabled")?;
        let whole = 0..object.size;
        let mut lookup = cache.look_up(&object, &whole, true);
        if let Lookup::Cached(stamp) = lookup {
            if cache.open_file(&object, stamp).await.is_some() {
                return Ok(false);
            }
            lookup = cache.look_up(&object, &whole, true);
        }
        let (mut progress, is_new) = match lookup {
            Lookup::Cached(_) => return Ok(false),
            Lookup::Started(progress) => (progress, true),
            Lookup::Joined(progress) => (progress, false),
            Lookup::Absent => return Err("the cache is full or busy".to_owned()),
        };
        match fill::wait_for(&mut progress, Progress::is_final).await {
            Progress::Failed(error) => Err(with_causes(&*error)),
            Progress::Abandoned(reason) => Err(reason),
            _ => Ok(is_new),
        }
    }

    /// Makes a file without a name the entry of a blob, as after its first pull. The content must
    /// match the digest. Requests from now on wait for the entry instead of reading the store.
    pub(crate) fn adopt(&self, object: &Arc<Object>, file: Arc<std::fs::File>) {
        let Some(cache) = &self.0 else {
            return;
        };
        let (name, mut index) = (&object.name, lock(&cache.index));
        if index.get(name).is_some() || index.fill(name).is_some() || index.is_busy() {
            return;
        }
        if index.admits(object.size, false) {
            cache.spawn(&mut index, object, Start::Adopt(file), false);
        } else {
            index.remember(name);
        }
    }

    /// Returns whether a blob is cached and verified.
    pub(crate) fn contains(&self, object: &Object) -> bool {
        let stamp = |cache: &Arc<Cache>| lock(&cache.index).get(&object.name)?.stamp;
        self.0.as_ref().and_then(stamp).is_some()
    }

    /// Returns the state of the cache, without the node's identity.
    pub fn status(&self) -> NodeCache {
        let Some(cache) = &self.0 else {
            return NodeCache::default();
        };
        let (index, counters) = (lock(&cache.index), &cache.counters);
        let is_broken = index.capacity == 0 && cache.is_failing.load(Ordering::Relaxed);
        let failure =
            is_broken.then_some("cannot use `storage.blobcache.directory`; see the node's log");
        NodeCache {
            is_enabled: true,
            failure: failure.unwrap_or_default().to_owned(),
            directory: cache.disk.directory().display().to_string(),
            blobs: index.len() as u64,
            size: index.bytes(),
            capacity: index.capacity,
            hits: counters.hits.get(),
            misses: counters.misses.get(),
            evictions: counters.evictions.get(),
            errors: counters.errors.get(),
            ..NodeCache::default()
        }
    }
}

impl fmt::Debug for BlobCache {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let directory = self.0.as_ref().map(|cache| cache.disk.directory());
        formatter
            .debug_tuple("BlobCache")
            .field(&directory)
            .finish()
    }
}

impl Cache {
    /// Returns `None` if the caller must read the store.
    async fn open(
        self: &Arc<Self>,
        object: &Arc<Object>,
        range: Range<u64>,
    ) -> Result<Option<BlobReader>, StorageError> {
        let mut lookup = self.look_up(object, &range, false);
        if let Lookup::Cached(stamp) = lookup {
            if let Some(file) = self.open_file(object, stamp).await {
                self.counters.hits.inc();
                return Ok(Some(self.reader(object, file, None, range)));
            }
            lookup = self.look_up(object, &range, false);
        }
        let is_shared = matches!(lookup, Lookup::Joined(_));
        let opened = match lookup {
            Lookup::Joined(progress) | Lookup::Started(progress) => {
                self.follow(object, progress, range).await
            }
            Lookup::Cached(_) | Lookup::Absent => Ok(None),
        };
        match opened {
            Ok(Some(_)) if is_shared => self.counters.hits.inc(),
            _ => self.counters.misses.inc(),
        };
        opened
    }

    /// Finds a blob, records its use, and starts its fill or verification if one is due.
    fn look_up(
        self: &Arc<Self>,
        object: &Arc<Object>,
        range: &Range<u64>,
        is_warming: bool,
    ) -> Lookup {
        // One pull may consist of many ranges, and must count as one use.
        let is_pull = *range == (0..object.size);
        let (name, mut index) = (&object.name, lock(&self.index));
        if is_pull {
            index.touch(name);
        }
        if let Some(progress) = index.fill(name) {
            return if progress.borrow().will_soon_reach(range) {
                Lookup::Joined(progress.clone())
            } else {
                Lookup::Absent
            };
        }
        match index.get(name).map(|entry| entry.stamp) {
            Some(Some(stamp)) => Lookup::Cached(stamp),
            _ if index.is_busy() => Lookup::Absent,
            Some(None) => Lookup::Joined(self.spawn(&mut index, object, Start::Verify, true)),
            None if !is_pull => Lookup::Absent,
            None => {
                let is_hot = index.was_requested(name) || is_warming;
                if !index.admits(object.size, is_hot) {
                    index.remember(name);
                    return Lookup::Absent;
                }
                Lookup::Started(self.spawn(&mut index, object, Start::Download, is_hot))
            }
        }
    }

    /// Opens a verified file. Discards it if it has changed since, or cannot be opened.
    async fn open_file(
        self: &Arc<Self>,
        object: &Object,
        stamp: Stamp,
    ) -> Option<Arc<std::fs::File>> {
        let error = match self.disk.open(&object.name).await {
            Ok((file, found)) if found == stamp => return Some(file),
            Ok(_) => io::Error::other("a cached file was changed"),
            Err(error) => error,
        };
        self.discard(&object.name, &error).await;
        None
    }

    /// Reports an error of a cached file and removes the file, unless the disk is merely slow.
    async fn discard(self: &Arc<Self>, name: &str, error: &io::Error) {
        self.report(error);
        let is_removed = error.kind() != ErrorKind::TimedOut && lock(&self.index).remove(name);
        if is_removed {
            let (cache, name) = (Arc::clone(self), name.to_owned());
            // The error above has been reported, and this one would have the same cause.
            let _ = self.disk.run(move || cache.disk.remove(&name)).await;
        }
    }

    fn report(&self, error: &io::Error) {
        self.counters.errors.inc();
        self.job.failed(error);
        if !self.is_failing.swap(true, Ordering::Relaxed) {
            let directory = self.disk.directory().display();
            tracing::warn!(%directory, %error, "blob cache failed; reading from the store");
        }
    }
}
