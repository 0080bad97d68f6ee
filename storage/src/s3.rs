//! The `s3` driver: objects in a bucket of Amazon S3, or of a server that speaks its protocol.
//!
//! ```text
//! <bucket>/<root>/<key>                  an object
//! <bucket>/<root>/<key>.tail-<random>    the end of an unfinished write
//! ```
//!
//! An upload goes to its final key at once, so that its commit copies nothing. What larger uploads
//! do in parts is in `crate::parts`; here are the requests. Of the store it is wanted that a write
//! that was answered is seen by every later read and listing, which S3 promises.
//!
//! It is not a cache, and does not repair: what is missing or too short is an error.

use std::time::Duration;

use url::Url;

use crate::error::Result;
use crate::forward::forward_to_inner;
use crate::path::ObjectKey;
use crate::remote::Remote;
use crate::store::BlobStore;

mod backend;
mod bucket;
mod checksum;
mod client;
mod connector;
mod deletion;
mod failure;
mod listing;
mod options;
mod presigner;
mod probe;
mod quirks;
mod requests;

pub use options::{Credentials, Options};

use bucket::Bucket;

/// Objects in a bucket.
#[derive(Debug)]
pub struct S3 {
    inner: Remote,
}

impl S3 {
    /// Opens the store, and tries at once whether objects can be written, read, listed and deleted
    /// there. Requests run on the tokio runtime that this is called on.
    ///
    /// # Errors
    ///
    /// `Error::Unsuitable`, which names the setting that is wrong or the permission that is
    /// missing, or `Error::Unavailable` if the store does not answer.
    ///
    /// # Cancel safety
    ///
    /// An object under `roadstead/v1/probe-<random>` may remain.
    pub async fn open(options: Options) -> Result<Self> {
        let (chunk_bytes, buffer_bytes) = (options.chunk_bytes, options.buffer_bytes);
        let mut bucket = Box::pin(Bucket::new(options)).await?;
        Box::pin(probe::run(&mut bucket)).await?;
        let inner = Remote::new(bucket, chunk_bytes, buffer_bytes);
        Ok(Self { inner })
    }
}

forward_to_inner!(S3 {
    async fn redirect_url(&self, key: &ObjectKey, valid_for: Duration) -> Result<Option<Url>> {
        self.inner.redirect_url(key, valid_for).await
    }
});
