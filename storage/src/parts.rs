//! Multipart upload logic shared by object stores: part sizes, checkpoints and the memory budget.
//!
//! It accesses a store only through [`PartStore`] and contains no service-specific requests.
//!
//! ```text
//! a small upload      put(key)                                one request, sealed by a checkpoint
//! a larger one        begin(key), put_part 1, 2, 3 ..., complete(key)
//! a checkpoint        put(tail): the bytes after the last part, as a separate object
//! a slow upload       put(tail) ..., get(tail) ..., put_part  if memory is short
//! a takeover          complete(old), begin(fresh), copy_part 1 ..., put(tail of fresh)
//! ```
//!
//! Invariants: an object name or part number is never rewritten with different bytes. The data that
//! a checkpoint refers to is kept until a later checkpoint is applied.

use std::fmt;
use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;

use crate::error::Result;
use crate::limits::{CONCURRENT_PARTS, PART_BYTES_MAX};

mod block;
mod budget;
mod opening;
mod payload;
mod schedule;
mod tail;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use budget::Budget;
pub(crate) use opening::Opener;
pub(crate) use payload::Part;
pub(crate) use tail::{name_of_segment, name_of_tail, parse, segment_owner};
pub(crate) use writer::joined;

/// A service's requirements for multipart uploads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartRules {
    /// Every part but the last must have exactly this size (Cloudflare R2).
    pub(crate) equal_bytes: Option<u64>,
    /// An upload can only be completed with all of its parts (Ceph RGW).
    pub(crate) needs_all_parts: bool,
    /// Part numbers to skip on resume, because requests that use them may still be in flight.
    pub(crate) number_gap: u32,
    /// The largest range that one request copies.
    pub(crate) copy_bytes_max: u64,
}

impl Default for PartRules {
    /// Returns the rules of Amazon S3.
    fn default() -> Self {
        Self {
            equal_bytes: None,
            needs_all_parts: false,
            number_gap: CONCURRENT_PARTS as u32,
            copy_bytes_max: PART_BYTES_MAX,
        }
    }
}

/// The requests of a store that supports multipart uploads.
///
/// A name is an object key or the name of a tail. The store's client may retry any call with the
/// same bytes, and the call returns when the store has responded to one of the attempts.
#[async_trait]
pub(crate) trait PartStore: fmt::Debug + Send + Sync + 'static {
    /// Returns the prefix of every checkpoint payload, which identifies the driver and format.
    fn tag(&self) -> &'static [u8];

    fn rules(&self) -> PartRules;

    /// Stores an object in one request.
    async fn put(&self, name: &str, bytes: Bytes) -> Result<()>;

    /// Reads a range of an object into memory. The caller keeps the range small.
    async fn get(&self, name: &str, range: Range<u64>) -> Result<Bytes>;

    /// Returns the size of an object.
    async fn size(&self, name: &str) -> Result<u64>;

    /// Deletes objects on a best-effort basis.
    async fn remove(&self, names: Vec<String>) -> Result<()>;

    /// Starts a multipart upload and returns its ID.
    async fn begin(&self, name: &str) -> Result<String>;

    /// Returns the upload's highest part number above `after`, if any.
    ///
    /// Fails with [`crate::Error::NotFound`] if the upload does not exist because it was completed
    /// or removed.
    async fn highest_part(&self, name: &str, upload: &str, after: u32) -> Result<Option<u32>>;

    /// Stores a part and returns its tag.
    async fn put_part(&self, name: &str, upload: &str, number: u32, bytes: Bytes)
    -> Result<String>;

    /// Copies a range of another object into a part and returns its tag, or `None` if the service
    /// cannot copy that range.
    async fn copy_part(
        &self,
        source: &str,
        range: Range<u64>,
        to: (&str, &str, u32),
    ) -> Result<Option<String>>;

    /// Assembles the object from the parts, in part number order. No later part can change it.
    /// `size` is the expected size of the object.
    ///
    /// Fails with [`crate::Error::NotFound`] if neither the upload nor an object of that size
    /// exists.
    async fn complete(&self, name: &str, upload: &str, parts: &[Part], size: u64) -> Result<()>;

    /// Like `complete`, for a takeover: the object only has to start with `parts`.
    async fn fence(&self, name: &str, upload: &str, parts: &[Part], size: u64) -> Result<()> {
        self.complete(name, upload, parts, size).await
    }

    /// Aborts the multipart uploads of `name`, except `kept`, from which its object was assembled.
    async fn abort_others(&self, name: &str, kept: Option<&str>) -> Result<()>;
}
