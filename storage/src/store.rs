//! The trait that drivers implement, and the types that it returns.
//!
//! A store does not cache, hash or interpret data. Each guarantee below has a matching test
//! function in the `contract` module.

use std::collections::HashSet;
use std::fmt;
use std::fs::File;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, future};
use url::Url;

use crate::checkpoint::Checkpoint;
use crate::error::{Error, Result};
use crate::marker::Marker;
use crate::path::ObjectKey;

/// Stores bytes under keys. Knows nothing about repositories, tags or Raft.
///
/// The caller must give every upload a fresh random key, have at most one writer per key, and never
/// use one key as a parent directory of another (`a` and `a/b`).
///
/// # Errors
///
/// Every method may return [`Error::Unavailable`] for a possibly transient failure,
/// [`Error::PermissionDenied`], and [`Error::InvalidKey`] for a key that the driver cannot store.
/// Methods that write may also return [`Error::NoSpace`]. Reads may return [`Error::Unreadable`].
/// Each method lists its additional errors.
///
/// # Cancel safety
///
/// A future of this trait may be dropped at any point. Its operation may or may not have taken
/// effect, or may take effect shortly afterwards. Each method documents the consequences.
#[async_trait]
pub trait BlobStore: fmt::Debug + Send + Sync + 'static {
    /// Returns the driver's name in the configuration, such as `filesystem`.
    fn name(&self) -> &'static str;

    /// Returns whether the store's work runs on this machine and competes with the node's other
    /// work. This is true for a directory and false for a remote service.
    fn is_local(&self) -> bool {
        false
    }

    /// Returns whether the store's redirect URLs support `Range: bytes=-N`.
    fn serves_suffix_ranges(&self) -> bool {
        true
    }

    /// Returns whether the store is known to keep deleted objects as old versions, so that a delete
    /// frees no space. Decorators must forward this method.
    fn keeps_versions(&self) -> bool {
        false
    }

    /// Opens a writer on a key that has never been used.
    ///
    /// Nothing is readable under the key before `checkpoint` or `finish`.
    ///
    /// # Errors
    ///
    /// [`Error::AlreadyExists`] if the driver can detect that the key is used by an object, an
    /// unfinished write or an open writer.
    ///
    /// # Cancel safety
    ///
    /// An empty unfinished write may remain. The key counts as used.
    async fn create(&self, key: &ObjectKey) -> Result<Box<dyn BlobWriter>>;

    /// Resumes a write from a checkpoint, under the same key and on any node. The previous writer
    /// must have released the key.
    ///
    /// The writer starts at the checkpoint's offset, and any data beyond it is discarded. If the
    /// checkpoint sealed the object, the new writer is sealed, whether or not the previous one
    /// finished. An earlier checkpoint stays valid until a later one is reported as applied.
    ///
    /// # Errors
    ///
    /// - [`Error::NotFound`] if there is no unfinished write under the key.
    /// - [`Error::AlreadyExists`] if the object is finished and the checkpoint did not seal it.
    ///   `take_over` accepts such a source.
    /// - [`Error::InvalidCheckpoint`] if the checkpoint covers more bytes than are stored, or
    ///   belongs to another driver.
    /// - [`Error::Busy`] if the driver can detect that the previous writer is still open.
    ///
    /// # Cancel safety
    ///
    /// The checkpoint stays valid, and the call can be repeated.
    async fn resume(&self, key: &ObjectKey, checkpoint: &Checkpoint)
    -> Result<Box<dyn BlobWriter>>;

    /// Continues a write whose previous writer may still be active, by copying the checkpointed
    /// bytes to the fresh key `to`.
    ///
    /// The bytes are durable under `to` when this returns, and later writes by the previous writer
    /// cannot reach `to`. The call can be repeated with the same `to`, and then starts over. The
    /// source may already be finished. The checkpointed bytes under `from` are kept; the owner of
    /// `from` is responsible for deleting it.
    ///
    /// # Errors
    ///
    /// - [`Error::NotFound`] if nothing is stored under `from`.
    /// - [`Error::AlreadyExists`] if the driver can detect a finished object under `to`.
    /// - [`Error::InvalidCheckpoint`] if the checkpoint covers more bytes than are stored, or
    ///   belongs to another driver.
    /// - [`Error::InvalidKey`] if both keys are the same.
    /// - [`Error::Busy`] if the driver can detect that a writer on `to` is still open.
    ///
    /// # Cancel safety
    ///
    /// An unfinished write may remain under `to`. The call can be repeated.
    async fn take_over(
        &self,
        from: &ObjectKey,
        checkpoint: &Checkpoint,
        to: &ObjectKey,
    ) -> Result<Box<dyn BlobWriter>>;

    /// Reads an object, or a half-open range of it.
    ///
    /// The chunks either add up to exactly the range or end with an error.
    ///
    /// # Errors
    ///
    /// - [`Error::NotFound`] if there is no object under the key.
    /// - [`Error::RangeUnsatisfiable`] if the range is reversed or ends beyond the object.
    ///
    /// The stream may also yield [`Error::Corrupt`] if the object is shorter than its reported
    /// size.
    ///
    /// # Cancel safety
    ///
    /// Cancelling has no side effects.
    async fn read(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<BlobReader>;

    /// Returns the size of an object in bytes.
    ///
    /// # Errors
    ///
    /// [`Error::NotFound`] if there is no object under the key.
    ///
    /// # Cancel safety
    ///
    /// Cancelling has no side effects.
    async fn size(&self, key: &ObjectKey) -> Result<u64>;

    /// Deletes the object and any unfinished write of each key.
    ///
    /// Returns one result for each key, in order. Deleting a missing key succeeds.
    ///
    /// # Errors
    ///
    /// A key that failed may or may not have been deleted, and can be deleted again.
    ///
    /// # Cancel safety
    ///
    /// Each key may or may not have been deleted.
    async fn delete(&self, keys: &[ObjectKey]) -> Vec<Result<()>>;

    /// Like `delete`, for keys whose writer has finished its object.
    ///
    /// Only a failure leaves an unfinished write under such a key, so a driver may save the
    /// requests that search each key for one. `list` still reports what remains. Decorators must
    /// forward this method to keep that saving.
    async fn delete_finished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        self.delete(keys).await
    }

    /// Deletes any unfinished write of each key, but keeps a finished object.
    ///
    /// This removes the leftovers of a crash from keys whose object is finished. Any parts that the
    /// object may consist of are kept. Returns one result for each key, in order. A key without an
    /// unfinished write succeeds.
    ///
    /// # Errors
    ///
    /// As for `delete`.
    ///
    /// # Cancel safety
    ///
    /// As for `delete`.
    async fn discard_unfinished(&self, keys: &[ObjectKey]) -> Vec<Result<()>>;

    /// Lists every object and unfinished write whose key starts with the prefix.
    ///
    /// The prefix matches as a string: `a/b` covers `a/b`, `a/bc` and `a/b/c`. The order is
    /// undefined. An entry that exists from before the call until the end of the stream is listed
    /// at least once. A stored name that is not a valid key yields an error, and the stream
    /// continues.
    ///
    /// # Errors
    ///
    /// Any error other than [`Error::InvalidKey`] means that entries may be missing.
    fn list(&self, prefix: &str) -> BoxStream<'_, Result<ObjectInfo>>;

    /// Stores a small object in one step, replacing any object under the key.
    ///
    /// Use it for keys outside [`crate::path::OBJECTS_PREFIX`]; stream large objects with `create`.
    /// The object is durable when this returns. Every driver replaces atomically. The default
    /// implementation does not, so decorators must forward this method.
    ///
    /// # Cancel safety
    ///
    /// The old or the new object is stored.
    async fn put(&self, key: &ObjectKey, bytes: Bytes) -> Result<()> {
        let deleted = self.delete(std::slice::from_ref(key)).await;
        deleted.into_iter().collect::<Result<()>>()?;
        let mut writer = self.create(key).await?;
        writer.write(bytes).await?;
        writer.finish().await.map(drop)
    }

    /// Lists the names of the directories directly under `parent`, in no defined order.
    ///
    /// If `a/b/c` is stored, listing `a` yields `b`. Empty directories may be included, and a
    /// missing parent yields nothing. The default implementation lists the whole subtree, so
    /// decorators must forward this method.
    ///
    /// # Errors
    ///
    /// As for `list`.
    fn list_directories(&self, parent: &ObjectKey) -> BoxStream<'_, Result<String>> {
        let prefix = format!("{parent}/");
        let mut seen = HashSet::new();
        let entries = self.list(&prefix);
        let names = entries.try_filter_map(move |entry| {
            let relative = entry.key.as_str().strip_prefix(&prefix);
            let name = relative.and_then(|relative| Some(relative.split_once('/')?.0.to_owned()));
            future::ok(name.filter(|name| seen.insert(name.clone())))
        });
        names.boxed()
    }

    /// Returns a URL that a client can fetch directly, or `None` if the store cannot issue one.
    ///
    /// # Cancel safety
    ///
    /// Cancelling has no side effects.
    async fn redirect_url(&self, key: &ObjectKey, valid_for: Duration) -> Result<Option<Url>>;

    /// Like `redirect_url`, for a client whose address is known. Only middleware uses the address,
    /// so a decorator around middleware must forward this method.
    async fn redirect_url_for(
        &self,
        key: &ObjectKey,
        valid_for: Duration,
        _client: Option<IpAddr>,
    ) -> Result<Option<Url>> {
        self.redirect_url(key, valid_for).await
    }

    /// Returns the marker, or `None` if the store has none.
    ///
    /// # Errors
    ///
    /// [`Error::Corrupt`] if the object under the marker's key is not a valid marker.
    ///
    /// # Cancel safety
    ///
    /// Cancelling has no side effects.
    async fn read_marker(&self) -> Result<Option<Marker>>;

    /// Replaces the marker atomically: a reader sees either the old or the new one. The new marker
    /// is durable when this returns.
    ///
    /// # Cancel safety
    ///
    /// The old or the new marker is stored.
    async fn write_marker(&self, marker: &Marker) -> Result<()>;

    /// Checks cheaply whether the store is currently usable.
    ///
    /// # Errors
    ///
    /// Any of the errors common to all methods, if the store is not usable.
    ///
    /// # Cancel safety
    ///
    /// Cancelling has no side effects.
    async fn check(&self) -> Result<()>;
}

/// Appends to one key.
///
/// Dropping a writer keeps the written data for `resume`, but bytes after the last checkpoint may
/// be lost.
///
/// # Errors
///
/// An error stops the writer: every later call returns [`Error::Stopped`], and the caller must
/// continue from the last checkpoint. The exceptions are [`Error::Sealed`] and [`Error::NoMemory`],
/// which leave the writer usable. An error may be reported by a later call than the one that caused
/// it, but no later than the next `checkpoint` or `finish`.
///
/// # Cancel safety
///
/// A cancelled call leaves the writer usable, and the next call first waits for any work that it
/// left in flight. Once `checkpoint` has returned, the writer therefore has no writes in flight,
/// and its key may be resumed elsewhere.
#[async_trait]
pub trait BlobWriter: fmt::Debug + Send {
    /// Returns the number of bytes of the object accepted so far, including those before a resume.
    fn offset(&self) -> u64;

    /// Returns whether the last checkpoint stored the bytes as the final object.
    ///
    /// Sealing lets a store that cannot append write a small blob with one request. `finish` works
    /// as usual, but `write` accepts no more bytes, and the caller must continue with `take_over`
    /// to a fresh key. A writer from a takeover never seals, so sealing moves an upload only once.
    ///
    /// A resumed writer also returns `true` if parts that the service cannot skip (Ceph RGW) follow
    /// its checkpoint, because further bytes then need a fresh key too.
    fn is_sealed(&self) -> bool {
        false
    }

    /// Returns whether a remote service copied this writer's first bytes during `take_over`. Only
    /// reading the finished object shows that they are right. Decorators must forward this method.
    fn is_copied(&self) -> bool {
        false
    }

    /// Tells the driver that `finish` will probably follow the first checkpoint. A driver that can
    /// append may then seal a small upload too, if that is cheaper.
    ///
    /// Release 0.2.0 cannot resume an upload that the `filesystem` driver has sealed.
    fn expect_finish(&mut self) {}

    /// Appends the bytes. They are not durable until the next `checkpoint` or `finish`.
    ///
    /// # Errors
    ///
    /// See the trait documentation. [`Error::Sealed`] if the writer is sealed; this error does not
    /// stop the writer.
    ///
    /// # Cancel safety
    ///
    /// The bytes were accepted either completely or not at all. `offset` shows which.
    async fn write(&mut self, bytes: Bytes) -> Result<()>;

    /// Tells the driver that the sender is slow. Call it each time the waits for more bytes add up
    /// to about a second. The driver may then move buffered bytes to the store, so that other
    /// uploads can use the memory. They do not become durable. Decorators must forward this method.
    ///
    /// # Errors
    ///
    /// See the trait documentation.
    ///
    /// # Cancel safety
    ///
    /// The call can be repeated.
    async fn yield_memory(&mut self) -> Result<()> {
        Ok(())
    }

    /// Makes all bytes accepted so far durable, and returns a checkpoint that covers them.
    ///
    /// The data that the checkpoint covers is kept until a later checkpoint is reported as applied.
    ///
    /// # Errors
    ///
    /// See the trait documentation.
    ///
    /// # Cancel safety
    ///
    /// The call can be repeated.
    async fn checkpoint(&mut self) -> Result<Checkpoint>;

    /// Notifies the driver that the latest checkpoint was applied to the metadata, so that the data
    /// it superseded may be deleted.
    ///
    /// # Errors
    ///
    /// See the trait documentation. The checkpoint stays valid even after an error.
    ///
    /// # Cancel safety
    ///
    /// The call can be repeated.
    async fn checkpoint_applied(&mut self) -> Result<()> {
        Ok(())
    }

    /// Completes the object, makes it durable and readable, and returns its size.
    ///
    /// # Errors
    ///
    /// After an error, the object may or may not be finished. In either case, `take_over` can
    /// continue from the last checkpoint.
    ///
    /// # Cancel safety
    ///
    /// Cancelling has the same effect as an error.
    async fn finish(self: Box<Self>) -> Result<u64>;
}

/// One entry of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectInfo {
    /// The key.
    pub key: ObjectKey,
    /// The size in bytes. For an unfinished write, the number of bytes known to be stored.
    pub size: u64,
    /// Whether this is an unfinished write rather than an object.
    pub unfinished: bool,
}

/// The part of an open file that a reader covers, for `sendfile`.
#[derive(Clone, Debug)]
pub struct FileRegion {
    /// The file, open for reading. Several readers may read it concurrently at any position.
    pub file: Arc<File>,
    /// The byte range of the file to send.
    pub range: Range<u64>,
}

/// An open object: its size, the range that is read, and the bytes.
pub struct BlobReader {
    size: u64,
    // Invariant: start <= end <= size, and the chunks add up to the range or end with an error.
    range: Range<u64>,
    chunks: BoxStream<'static, Result<Bytes>>,
    file: Option<Arc<File>>,
    modified_unix_ms: Option<u64>,
}

impl BlobReader {
    /// Creates a reader for `range` of an object of `size` bytes.
    pub fn new(size: u64, range: Range<u64>, chunks: BoxStream<'static, Result<Bytes>>) -> Self {
        debug_assert!(range.start <= range.end && range.end <= size);
        Self {
            size,
            range,
            chunks,
            file: None,
            modified_unix_ms: None,
        }
    }

    /// Attaches a file that contains the object's bytes at the same offsets.
    #[must_use]
    pub fn with_file(mut self, file: Arc<File>) -> Self {
        self.file = Some(file);
        self
    }

    pub(crate) fn modified_at(mut self, unix_ms: Option<i64>) -> Self {
        self.modified_unix_ms = unix_ms.and_then(|ms| ms.try_into().ok());
        self
    }

    /// Returns the time at which the object was last written, if the store reports it.
    pub fn modified_unix_ms(&self) -> Option<u64> {
        self.modified_unix_ms
    }

    /// Returns the size of the whole object.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the range that is read.
    pub fn range(&self) -> Range<u64> {
        self.range.clone()
    }

    /// Returns the range as a region of a file, if the object is stored in one.
    ///
    /// A caller that reads the file instead of the chunks must detect a truncated file itself.
    pub fn file(&self) -> Option<FileRegion> {
        let file = Arc::clone(self.file.as_ref()?);
        Some(FileRegion {
            file,
            range: self.range(),
        })
    }

    /// Returns the bytes as an ordered stream of chunks of bounded size.
    pub fn into_chunks(self) -> BoxStream<'static, Result<Bytes>> {
        self.chunks
    }

    /// Reads the whole range into memory.
    ///
    /// # Errors
    ///
    /// Any error from the stream, or [`Error::Corrupt`] if the range is longer than `bytes_max` or
    /// the chunks do not add up to the range.
    ///
    /// # Cancel safety
    ///
    /// The bytes read so far are lost.
    pub async fn collect(mut self, bytes_max: u64) -> Result<Bytes> {
        let expected = self.range.end - self.range.start;
        if expected > bytes_max {
            let reason = format!("size {expected} exceeds the limit of {bytes_max} bytes");
            return Err(Error::corrupt("read object", reason));
        }
        let mut collected = BytesMut::new();
        while let Some(chunk) = self.chunks.next().await {
            collected.extend_from_slice(&chunk?);
        }
        let found = collected.len() as u64;
        if found != expected {
            let reason = format!("expected {expected} bytes, read {found}");
            return Err(Error::corrupt("read object", reason));
        }
        Ok(collected.freeze())
    }

    /// Replaces the stream with another over the same bytes, for decorators.
    pub(crate) fn map_chunks(
        self,
        map: impl FnOnce(BoxStream<'static, Result<Bytes>>) -> BoxStream<'static, Result<Bytes>>,
    ) -> Self {
        Self {
            chunks: map(self.chunks),
            ..self
        }
    }

    /// Detaches the file, for a decorator that must see every chunk.
    #[cfg(any(test, feature = "contract"))]
    pub(crate) fn without_file(self) -> Self {
        Self { file: None, ..self }
    }
}

impl fmt::Debug for BlobReader {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("BlobReader")
            .field("size", &self.size)
            .field("range", &self.range)
            .field("file", &self.file)
            .finish_non_exhaustive()
    }
}

/// Validates a requested range against an object of `size` bytes. `None` selects the whole object.
pub(crate) fn range_within(requested: Option<Range<u64>>, size: u64) -> Result<Range<u64>> {
    match requested {
        None => Ok(0..size),
        Some(range) if range.start <= range.end && range.end <= size => Ok(range),
        Some(requested) => Err(Error::RangeUnsatisfiable { requested, size }),
    }
}
