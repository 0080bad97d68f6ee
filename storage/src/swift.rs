//! The `swift` driver: OpenStack Swift.
//!
//! Objects are stored under `<prefix>/files/`, as in Distribution. A large blob is a static large
//! object, whose manifest names each segment, so reads never depend on Swift's eventually
//! consistent listings.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::Method;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::{Value, json};
use url::Url;

use crate::error::{Error, Result};
use crate::limits::PART_BYTES_MAX;
use crate::parts::name_of_segment;
use crate::path::{DISTRIBUTION_PREFIX, OBJECTS_PREFIX};
use crate::remote::http_range;
use crate::rest::{
    self, Buffers, Client, ListQuery, Listing, Profile, Request, Retry, Service, encode_path,
    found, join,
};
use crate::secret::Secret;
use crate::store::BlobStore;
use crate::transport::Transport;

mod auth;
mod temp_url;

pub use auth::{Keystone, Login, Reference};

/// Swift's default limit for one manifest. A server may announce a lower one.
const SEGMENTS_MAX: u64 = 1000;

/// The settings under `storage.swift`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// How to authenticate.
    pub login: Login,
    /// `container`. It must exist.
    pub container: String,
    /// `prefix`, without leading or trailing slashes.
    pub prefix: String,
    /// `secretkey`: signs temporary URLs; by default the container's or the account's key.
    pub temp_url_key: Option<Secret>,
    /// `insecureskipverify`: accept any server certificate.
    pub skip_verify: bool,
    /// `chunksize` and `buffermemory`.
    pub buffers: Buffers,
}

/// Opens and tests the store. Its requests run on the current tokio runtime.
///
/// # Errors
///
/// [`Error::Unsuitable`], which names the setting to check.
pub async fn open(options: Options) -> Result<Arc<dyn BlobStore>> {
    let service = Box::pin(Swift::connect(&options)).await;
    let service = service.map_err(|error| rest::explain(&Swift::PROFILE, error))?;
    let root = format!("{}files", service.prefix);
    Box::pin(rest::open(service, &root, options.buffers)).await
}

struct Swift {
    client: Client,
    container: String,
    container_url: Url,
    /// Empty, or ends with a slash.
    prefix: String,
    segments_max: usize,
    signer: Option<temp_url::Signer>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Entry {
    Object { name: String, bytes: u64 },
    Directory { subdir: String },
}

impl Swift {
    async fn connect(options: &Options) -> Result<Self> {
        let transport = Transport::new(options.skip_verify, None)?;
        let (session, account) = auth::Session::start(transport.clone(), &options.login).await?;
        let client = Client::new(transport, Arc::new(session), Retry::default());
        let info = capabilities(&client, &account).await.unwrap_or_default();
        let segments_max = info["slo"]["max_manifest_segments"].as_u64();
        Ok(Self {
            signer: temp_url::Signer::discover(&client, &account, options, &info).await?,
            client,
            container: options.container.clone(),
            container_url: join(&account, &options.container),
            prefix: format!("{}/", options.prefix)
                .trim_start_matches('/')
                .to_owned(),
            segments_max: segments_max.unwrap_or(SEGMENTS_MAX).clamp(2, SEGMENTS_MAX) as usize,
        })
    }

    fn request(&self, method: Method, path: &str) -> Request {
        Request::new(method, join(&self.container_url, path))
    }

    /// Uploaded blobs never change. For anything else, one replica may hold an old version.
    fn read(&self, method: Method, path: &str) -> Request {
        let is_mutable = !path.contains(OBJECTS_PREFIX);
        self.request(method, path)
            .header("x-newest", is_mutable.to_string())
    }

    /// Sends a request that creates a segment, and returns the segment's tag.
    async fn create_segment(&self, request: Request, id: &str, size: u64) -> Result<String> {
        let response = self.client.call(request).await?;
        let etag = response.required_header("etag")?.trim_matches('"');
        Ok(format!("{id}:{size}:{etag}"))
    }

    /// Deletes the segments of a dynamic large object that Distribution wrote.
    async fn delete_adopted_segments(&self, path: &str) -> Result<()> {
        let head = self.client.call(self.read(Method::HEAD, path)).await?;
        let manifest = head.header("x-object-manifest").unwrap_or_default();
        let manifest = percent_decode_str(manifest).decode_utf8_lossy();
        let segments = format!("{}segments/", self.prefix);
        if let Some(id) = manifest.strip_prefix(&format!("{}/{segments}", self.container)) {
            for segment in rest::paths_under(self, &format!("{segments}{id}/")).await? {
                found(
                    self.client
                        .call(self.request(Method::DELETE, &segment))
                        .await,
                )?;
            }
        }
        Ok(())
    }
}

/// The server's `/info` document, which operators may disable.
async fn capabilities(client: &Client, account: &Url) -> Option<Value> {
    let mut url = account.clone();
    url.set_path(&format!("{}/info", account.path().rsplit_once("/v1")?.0));
    let response = client.call(Request::new(Method::GET, url)).await;
    response.ok()?.json().ok()
}

/// Whether the path may be a dynamic large object that Distribution wrote.
fn is_adopted_blob(path: &str) -> bool {
    path.contains(DISTRIBUTION_PREFIX) && path.ends_with("/data")
}

#[async_trait]
impl Service for Swift {
    const PROFILE: Profile = Profile {
        driver: "swift",
        checkpoint_tag: b"swift-1",
        keeps_parts: true,
        copy_bytes_max: PART_BYTES_MAX,
        bucket_setting: "storage.swift.container",
        endpoint_setting: "storage.swift.authurl",
        credential_settings: "storage.swift.username, storage.swift.password, tenant and domain",
    };

    fn client(&self) -> &Client {
        &self.client
    }

    fn parts_max(&self) -> usize {
        self.segments_max
    }

    fn download(&self, path: &str) -> Request {
        self.read(Method::GET, path)
    }

    async fn size(&self, path: &str) -> Result<u64> {
        let request = self.read(Method::HEAD, path);
        self.client.call(request).await?.object_size()
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<()> {
        let request = self.request(Method::PUT, path).body(bytes);
        self.client.send(request).await?.created()
    }

    async fn delete(&self, path: &str) -> Result<()> {
        if is_adopted_blob(path) {
            self.delete_adopted_segments(path).await?;
        }
        let request = self.request(Method::DELETE, path);
        self.client.call(request).await.map(drop)
    }

    async fn list(&self, query: ListQuery<'_>) -> Result<Listing> {
        let request = Request::new(Method::GET, self.container_url.clone())
            .query("format", "json")
            .query("prefix", query.prefix)
            .query("delimiter", query.delimiter)
            .query("marker", query.token.as_deref())
            .query("limit", &*query.limit.to_string())
            .header("x-newest", "true");
        let response = self.client.call(request).await?;
        let mut listing = Listing::default();
        if response.status == 204 {
            return Ok(listing);
        }
        let entries: Vec<Entry> = response.json()?;
        // Only an empty page ends a listing: Ceph RGW returns short pages in the middle of one.
        if let Some(Entry::Object { name, .. } | Entry::Directory { subdir: name }) = entries.last()
        {
            listing.token = Some(name.clone());
        }
        for entry in entries {
            match entry {
                // Dynamic large objects are listed as empty.
                Entry::Object { name, bytes: 0 } if is_adopted_blob(&name) => {
                    let size = found(self.size(&name).await)?;
                    listing.objects.extend(size.map(|size| (name, size)));
                }
                Entry::Object { name, bytes } => listing.objects.push((name, bytes)),
                Entry::Directory { subdir } => listing.prefixes.push(subdir),
            }
        }
        Ok(listing)
    }

    async fn put_part(&self, path: &str, id: &str, bytes: Bytes) -> Result<String> {
        let size = bytes.len() as u64;
        let request = self.request(Method::PUT, &name_of_segment(path, id));
        self.create_segment(request.body(bytes), id, size).await
    }

    async fn copy_part(
        &self,
        path: &str,
        id: &str,
        source: &str,
        range: Range<u64>,
    ) -> Result<Option<String>> {
        let (segment, size) = (name_of_segment(path, id), range.end - range.start);
        let request = self
            .request(Method::PUT, &segment)
            .header(
                "x-copy-from",
                encode_path(&format!("/{}/{source}", self.container)),
            )
            .header("range", http_range(&range))
            .body(Bytes::new())
            .assembling(size);
        let tag = self.create_segment(request, id, size).await?;
        // A Swift-compatible server may ignore the range.
        Ok((self.size(&segment).await? == size).then_some(tag))
    }

    async fn assemble(&self, path: &str, tags: &[String], target: &str) -> Result<()> {
        let segments = tags.iter().map(|tag| {
            let mut fields = tag.splitn(3, ':');
            let segment = name_of_segment(path, fields.next().unwrap_or_default());
            let size = fields.next().and_then(|size| size.parse::<u64>().ok());
            let path = format!("/{}/{segment}", self.container);
            json!({ "path": path, "size_bytes": size, "etag": fields.next() })
        });
        let request = self
            .request(Method::PUT, target)
            .query("multipart-manifest", "put")
            .header("if-none-match", "*")
            .body(segments.collect::<Value>().to_string())
            .assembling(0);
        let response = self.client.send(request).await?;
        // The body lists the status of each segment that could not be verified.
        if response.status == 400 && String::from_utf8_lossy(&response.body).contains("404 Not") {
            return Err(Error::not_found(target));
        }
        response.success().map(drop)
    }

    async fn signed_url(&self, path: &str, valid_for: Duration) -> Result<Option<Url>> {
        let url = join(&self.container_url, path);
        Ok(self.signer.as_ref().map(|key| key.sign(url, valid_for)))
    }
}
