//! The `s3` driver: objects in a bucket of Amazon S3 or an S3-compatible server.
//!
//! ```text
//! <bucket>/<root>/<key>                  an object
//! <bucket>/<root>/<key>.tail-<random>    the end of an unfinished write
//! ```
//!
//! An upload is written directly to its final key, so committing it copies nothing. The multipart
//! logic is in `crate::parts`; this module sends the requests. The store must make an acknowledged
//! write visible to every later read and listing, as S3 guarantees.
//!
//! The driver neither caches nor repairs data: a missing or truncated object is an error.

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
mod signing;
mod versions;

pub use options::{Credentials, Options};

use bucket::Bucket;

/// A store that keeps objects in an S3 bucket.
#[derive(Debug)]
pub struct S3 {
    inner: Remote,
}

impl S3 {
    /// Opens the store and checks that objects can be written, read, listed and deleted. If that
    /// fails and the marker can be read, uploads repeat the check. Requests run on the current tokio
    /// runtime.
    ///
    /// # Errors
    ///
    /// `Error::Unsuitable`, which names the wrong setting or the missing permission, or
    /// `Error::Unavailable` if the store does not respond.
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
