//! Code shared by the `gcs`, `azure` and `swift` drivers. Each implements [`Service`].
//!
//! ```text
//! <key>               an object
//! <key>.tail-<uuid>   the end of an unfinished write, or the empty marker of a multipart upload
//! <key>.part-<uuid>   a part, on services that store parts as objects
//! ```
//!
//! Parts have random IDs, so a late request cannot overwrite one.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use url::Url;

use crate::error::{Error, Result};
use crate::remote::Remote;
use crate::store::BlobStore;

mod bucket;
mod client;
mod multipart;
mod probe;
mod request;
pub(crate) mod tokens;

pub(crate) use client::{Anonymous, Authorizer, Client, Retry};
pub(crate) use probe::explain;
pub(crate) use request::{Request, Response, encode_path, join};

/// Memory settings for uploads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Buffers {
    /// `chunksize`: the size of an upload's first parts, in bytes.
    pub chunk_bytes: u64,
    /// `buffermemory`: the memory budget of all uploads together, in bytes.
    pub total_bytes: u64,
}

/// The fixed properties of a service.
pub(crate) struct Profile {
    /// The driver's name in the configuration.
    pub(crate) driver: &'static str,
    /// The prefix of every checkpoint payload. Never change it; a new format needs a new tag.
    pub(crate) checkpoint_tag: &'static [u8],
    /// Whether a finished object still consists of its part objects.
    pub(crate) keeps_parts: bool,
    /// The largest range that one request copies.
    pub(crate) copy_bytes_max: u64,
    /// The settings that startup errors point to.
    pub(crate) bucket_setting: &'static str,
    pub(crate) endpoint_setting: &'static str,
    pub(crate) credential_settings: &'static str,
}

pub(crate) struct ListQuery<'a> {
    pub(crate) prefix: &'a str,
    pub(crate) delimiter: Option<&'a str>,
    pub(crate) token: Option<String>,
    pub(crate) limit: usize,
}

impl<'a> ListQuery<'a> {
    pub(crate) fn new(prefix: &'a str, token: Option<String>) -> Self {
        Self {
            prefix,
            delimiter: None,
            token,
            limit: 1000,
        }
    }
}

#[derive(Default)]
pub(crate) struct Listing {
    /// Paths and sizes.
    pub(crate) objects: Vec<(String, u64)>,
    pub(crate) prefixes: Vec<String>,
    pub(crate) token: Option<String>,
}

/// The requests of one service. Paths include the root directory.
///
/// Any 404 is `Error::NotFound` here; the caller checks that the bucket itself exists.
#[async_trait]
pub(crate) trait Service: Send + Sync + 'static {
    const PROFILE: Profile;
    const SERVES_SUFFIX_RANGES: bool = true;

    fn client(&self) -> &Client;

    /// The most parts that one `assemble` call accepts.
    fn parts_max(&self) -> usize;

    fn download(&self, path: &str) -> Request;

    async fn size(&self, path: &str) -> Result<u64>;

    async fn put(&self, path: &str, bytes: Bytes) -> Result<()>;

    async fn delete(&self, path: &str) -> Result<()>;

    async fn list(&self, query: ListQuery<'_>) -> Result<Listing>;

    /// Stores a part of `path`. Returns its tag: `id`, optionally followed by a colon and details.
    async fn put_part(&self, path: &str, id: &str, bytes: Bytes) -> Result<String>;

    /// Like `put_part`, from a range of `source`. `None` if the service cannot copy it.
    async fn copy_part(
        &self,
        path: &str,
        id: &str,
        source: &str,
        range: Range<u64>,
    ) -> Result<Option<String>>;

    /// Creates `target` from parts of `path`. Fails with `AlreadyExists` rather than overwrite.
    async fn assemble(&self, path: &str, tags: &[String], target: &str) -> Result<()>;

    async fn signed_url(&self, path: &str, valid_for: Duration) -> Result<Option<Url>>;
}

/// Tests the service and returns a store of the objects under `root`.
pub(crate) async fn open(
    service: impl Service,
    root: &str,
    buffers: Buffers,
) -> Result<Arc<dyn BlobStore>> {
    let mut bucket = bucket::Bucket::new(service, root);
    probe::run(&mut bucket).await?;
    let store = Remote::new(bucket, buffers.chunk_bytes, buffers.total_bytes);
    Ok(Arc::new(store))
}

/// Fetches one page of a listing. A page may be short or empty; only the absence of a token ends
/// the listing.
async fn list_page(service: &impl Service, query: ListQuery<'_>) -> Result<Listing> {
    let (prefix, sent) = (query.prefix, query.token.clone());
    let page = service.list(query).await?;
    if sent.is_some() && page.token == sent {
        let subject = format!("list {prefix}");
        return Err(Error::unavailable(subject, "the listing does not advance"));
    }
    Ok(page)
}

/// Returns the paths of all objects under a prefix that is known to contain few.
pub(crate) async fn paths_under(service: &impl Service, prefix: &str) -> Result<Vec<String>> {
    let (mut paths, mut token) = (Vec::new(), None);
    loop {
        let page = list_page(service, ListQuery::new(prefix, token)).await?;
        paths.extend(page.objects.into_iter().map(|(path, _)| path));
        token = page.token;
        if token.is_none() {
            return Ok(paths);
        }
    }
}

/// Turns `NotFound` into `None`.
pub(crate) fn found<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Error::NotFound { .. }) => Ok(None),
        other => other.map(Some),
    }
}
