//! HTTP clients for tests. They never retry a request, follow a redirect or hide an error.

use std::fmt;
use std::sync::LazyLock;
use std::time::Duration;

use reqwest::blocking::{Body, RequestBuilder};
use reqwest::{Method, Url, redirect};
use roadstead_proto::Digest;

use crate::Response;
use crate::fixture::{self, CONFIG, Document, LAYER};
use crate::wait::LONG;

static HTTP1: LazyLock<reqwest::blocking::Client> = LazyLock::new(|| build(false, 0, LONG));
static HTTP2: LazyLock<reqwest::blocking::Client> = LazyLock::new(|| build(true, 0, LONG));
static POOLED: LazyLock<reqwest::blocking::Client> =
    LazyLock::new(|| build(false, IDLE_CONNECTIONS_MAX, LONG));

/// The maximum number of idle connections per host for clients that reuse connections.
const IDLE_CONNECTIONS_MAX: usize = 16;

/// A client of one registry.
#[derive(Debug, Clone)]
pub struct Client {
    /// `http://host:port` plus the path prefix, without a trailing slash.
    base: String,
    http: reqwest::blocking::Client,
}

/// A request builder.
#[derive(Debug)]
pub struct Request {
    line: String,
    // Whether the path is in the registry API, whose response invariants are then checked.
    is_registry_api: bool,
    builder: RequestBuilder,
}

/// A client of one repository.
#[derive(Debug, Clone)]
pub struct Repository {
    client: Client,
    name: String,
}

/// An upload session. It follows the `Location` of each response, as a client must.
#[derive(Debug, Clone)]
pub struct Upload {
    client: Client,
    /// The URL for the next request, exactly as the registry returned it.
    pub location: String,
}

/// An image that was pushed.
#[derive(Debug, Clone)]
pub struct Image {
    /// The manifest.
    pub manifest: Document,
    /// The content of the config blob.
    pub config: Vec<u8>,
    /// The content of each layer.
    pub layers: Vec<Vec<u8>>,
}

/// Builds an HTTP client that times out after `limit` and does not reuse connections. It connects
/// from the network namespace of the calling thread.
pub(crate) fn client_with_timeout(limit: Duration) -> reqwest::blocking::Client {
    build(false, 0, limit)
}

fn build(is_http2: bool, kept: usize, limit: Duration) -> reqwest::blocking::Client {
    let builder = reqwest::blocking::Client::builder()
        // Loading the system roots is slow, and this client does not use TLS.
        .tls_certs_only([])
        .redirect(redirect::Policy::none())
        .no_proxy()
        .timeout(limit)
        // A pooled connection that outlived a registry restart would cause a spurious failure.
        .pool_max_idle_per_host(kept);
    let builder = if is_http2 {
        builder.http2_prior_knowledge()
    } else {
        builder.http1_only()
    };
    builder.build().expect("a client without TLS can be made")
}

impl Client {
    /// Creates an HTTPS client for the registry at `host:port`.
    pub fn https(address: &str, settings: reqwest::blocking::ClientBuilder) -> Self {
        Self {
            base: format!("https://{address}"),
            http: settings.build().expect("valid TLS settings"),
        }
    }

    /// Creates a client for the registry at `host:port`.
    pub fn new(address: &str) -> Self {
        Self {
            base: format!("http://{address}"),
            http: HTTP1.clone(),
        }
    }

    /// Creates a client that uses the given HTTP client, such as one in another network namespace.
    pub fn with(address: &str, http: &reqwest::blocking::Client) -> Self {
        Self {
            base: format!("http://{address}"),
            http: http.clone(),
        }
    }

    /// Returns a client that adds a path prefix, such as `/registry`.
    pub fn with_prefix(&self, prefix: &str) -> Self {
        Self {
            base: format!("{}{prefix}", self.base),
            http: self.http.clone(),
        }
    }

    /// Returns a client that uses HTTP/2 with prior knowledge.
    pub fn with_http2(&self) -> Self {
        Self {
            base: self.base.clone(),
            http: HTTP2.clone(),
        }
    }

    /// Returns a client that reuses connections, which is faster for many requests.
    pub fn with_keep_alive(&self) -> Self {
        Self {
            base: self.base.clone(),
            http: POOLED.clone(),
        }
    }

    /// Returns a client for one repository.
    pub fn repository(&self, name: &str) -> Repository {
        Repository {
            client: self.clone(),
            name: name.to_owned(),
        }
    }

    /// Resolves a path or a `Location` against the base URL.
    #[track_caller]
    fn resolve(&self, target: &str) -> Url {
        let base = Url::parse(&self.base).expect("the base is a URL");
        let url = base.join(target);
        url.unwrap_or_else(|error| panic!("{target} is no address: {error}"))
    }

    /// Builds a request for a path under the base URL.
    #[track_caller]
    pub fn request(&self, method: &str, path: &str) -> Request {
        self.request_to(method, &format!("{}{path}", self.base))
    }

    /// Builds a request for the target of a `Location` or `Link` header.
    #[track_caller]
    pub fn request_to(&self, method: &str, target: &str) -> Request {
        let url = self.resolve(target);
        let method = Method::from_bytes(method.as_bytes()).expect("a method");
        Request {
            line: format!("{method} {url}"),
            is_registry_api: url.path().contains("/v2/"),
            builder: self.http.request(method, url),
        }
    }

    /// Sends a `GET` request for a path.
    #[track_caller]
    pub fn get(&self, path: &str) -> Response {
        self.request("GET", path).send()
    }

    /// Returns whether `/readyz` responds with 200.
    pub fn is_ready(&self) -> bool {
        let response = self.request("GET", "/readyz").builder.send();
        response.is_ok_and(|response| response.status() == 200)
    }
}

impl Request {
    /// Adds a header.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.line.push_str(&format!("  {name}: {value}"));
        self.builder = self.builder.header(name, value);
        self
    }

    /// Sets a body that is sent with `Content-Length`.
    pub fn body(mut self, bytes: impl Into<Vec<u8>>) -> Self {
        let bytes = bytes.into();
        self.line.push_str(&format!("  ({} bytes)", bytes.len()));
        self.builder = self.builder.body(bytes);
        self
    }

    /// Sets a body that is streamed without `Content-Length`.
    pub fn stream(mut self, bytes: impl Into<Vec<u8>>) -> Self {
        let bytes = bytes.into();
        self.line
            .push_str(&format!("  ({} bytes, streamed)", bytes.len()));
        self.builder = self.builder.body(Body::new(std::io::Cursor::new(bytes)));
        self
    }

    /// Sends the request and reads the complete response.
    #[track_caller]
    pub fn send(self) -> Response {
        match self.try_send() {
            Ok(response) => response,
            Err(error) => panic!("no answer: {error}"),
        }
    }

    /// Like `send`, but returns an error instead of panicking if there is no complete response.
    #[track_caller]
    pub fn try_send(self) -> Result<Response, String> {
        let Self {
            line,
            is_registry_api,
            builder,
        } = self;
        let failed = |error: reqwest::Error| format!("{line}: {error:?}");
        let response = builder.send().map_err(failed)?;
        let response = Response {
            request: line.clone(),
            status: response.status().as_u16(),
            version: response.version(),
            headers: response.headers().clone(),
            body: response.bytes().map_err(failed)?,
        };
        if is_registry_api {
            response.check_invariants();
        }
        Ok(response)
    }
}

impl Repository {
    /// Returns the repository name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Builds a request for a path under the repository.
    #[track_caller]
    pub fn request(&self, method: &str, path: &str) -> Request {
        let name = &self.name;
        self.client.request(method, &format!("/v2/{name}/{path}"))
    }

    /// Starts an upload (end-4a).
    #[track_caller]
    pub fn start_upload(&self) -> Upload {
        let response = self.request("POST", "blobs/uploads/").send().expect(202);
        self.upload(&response)
    }

    /// Returns the upload at the response's `Location`.
    #[track_caller]
    pub fn upload(&self, response: &Response) -> Upload {
        Upload {
            client: self.client.clone(),
            location: response.header("location").to_owned(),
        }
    }

    /// Pushes a blob as containerd does: a `POST`, then a `PUT` with the entire content.
    #[track_caller]
    pub fn push_blob(&self, content: &[u8]) -> Digest {
        let digest = fixture::digest(content);
        self.start_upload()
            .put(digest.as_str(), content)
            .expect(201);
        digest
    }

    /// Pulls a blob (end-2).
    #[track_caller]
    pub fn get_blob(&self, digest: &Digest) -> Response {
        self.request("GET", &format!("blobs/{digest}")).send()
    }

    /// Checks whether a blob exists (end-2).
    #[track_caller]
    pub fn head_blob(&self, digest: &Digest) -> Response {
        self.request("HEAD", &format!("blobs/{digest}")).send()
    }

    /// Deletes a blob (end-10).
    #[track_caller]
    pub fn delete_blob(&self, digest: &Digest) -> Response {
        self.request("DELETE", &format!("blobs/{digest}")).send()
    }

    /// Pushes a manifest with its media type (end-7).
    #[track_caller]
    pub fn put_manifest(&self, reference: impl fmt::Display, manifest: &Document) -> Response {
        self.request("PUT", &format!("manifests/{reference}"))
            .header("content-type", &manifest.media_type)
            .body(manifest.bytes())
            .send()
    }

    /// Gives a manifest many tags, in few requests.
    #[track_caller]
    pub fn put_tags(&self, tags: impl IntoIterator<Item = String>, manifest: &Document) {
        const TAGS_PER_REQUEST: usize = 50;
        for batch in Vec::from_iter(tags).chunks(TAGS_PER_REQUEST) {
            let reference = format!("{}?tag={}", manifest.digest(), batch.join("&tag="));
            self.put_manifest(reference, manifest).expect(201);
        }
    }

    /// Pulls a manifest (end-3).
    #[track_caller]
    pub fn get_manifest(&self, reference: impl fmt::Display) -> Response {
        self.request("GET", &format!("manifests/{reference}"))
            .send()
    }

    /// Checks whether a manifest exists (end-3).
    #[track_caller]
    pub fn head_manifest(&self, reference: impl fmt::Display) -> Response {
        self.request("HEAD", &format!("manifests/{reference}"))
            .send()
    }

    /// Deletes a manifest or tag (end-9).
    #[track_caller]
    pub fn delete_manifest(&self, reference: impl fmt::Display) -> Response {
        self.request("DELETE", &format!("manifests/{reference}"))
            .send()
    }

    /// Lists tags (end-8). `query` is empty or starts with `?`.
    #[track_caller]
    pub fn tags(&self, query: &str) -> Response {
        self.request("GET", &format!("tags/list{query}")).send()
    }

    /// Lists referrers (end-12). `query` is empty or starts with `?`.
    #[track_caller]
    pub fn referrers(&self, digest: &Digest, query: &str) -> Response {
        self.request("GET", &format!("referrers/{digest}{query}"))
            .send()
    }

    /// Pushes a single-layer image under a tag. The seed determines its content.
    #[track_caller]
    pub fn push_image(&self, tag: &str, seed: u64) -> Image {
        let image = self.push_content(seed);
        self.put_manifest(tag, &image.manifest).expect(201);
        image
    }

    /// Pushes the blobs of an image without its manifest.
    #[track_caller]
    pub fn push_content(&self, seed: u64) -> Image {
        let config = format!(r#"{{"architecture":"amd64","os":"linux","seed":{seed}}}"#);
        let config = config.into_bytes();
        let layer = fixture::random(seed, 2000);
        self.push_blob(&config);
        self.push_blob(&layer);
        let layers = [fixture::descriptor(LAYER, &layer)];
        let manifest = fixture::image(&fixture::descriptor(CONFIG, &config), &layers);
        Image {
            manifest,
            config,
            layers: vec![layer],
        }
    }
}

impl Upload {
    /// Builds a request for the upload. Its response does not update `location`.
    #[track_caller]
    pub fn request(&self, method: &str) -> Request {
        self.client.request_to(method, &self.location)
    }

    /// Appends bytes without `Content-Range` (end-5).
    #[track_caller]
    pub fn patch(&mut self, bytes: &[u8]) -> Response {
        let response = self.request("PATCH").body(bytes).send();
        self.follow(response)
    }

    /// Sends a chunk with `Content-Range` (end-5).
    #[track_caller]
    pub fn chunk(&mut self, start: usize, bytes: &[u8]) -> Response {
        let range = content_range(start, bytes);
        let request = self.request("PATCH").header("content-range", &range);
        let response = request.body(bytes).send();
        self.follow(response)
    }

    /// Returns the same upload, accessed through another node.
    #[track_caller]
    pub fn through(&self, client: &Client) -> Self {
        let url = self.client.resolve(&self.location);
        let query = url.query().map(|query| format!("?{query}"));
        Self {
            client: client.clone(),
            location: format!("{}{}", url.path(), query.unwrap_or_default()),
        }
    }

    /// Completes the upload with these final bytes (end-6).
    #[track_caller]
    pub fn put(&self, digest: &str, bytes: &[u8]) -> Response {
        self.final_put(digest).body(bytes).send()
    }

    /// Completes the upload with a final chunk that has `Content-Range` (end-6).
    #[track_caller]
    pub fn put_chunk(&self, digest: &str, start: usize, bytes: &[u8]) -> Response {
        let range = content_range(start, bytes);
        let request = self.final_put(digest).header("content-range", &range);
        request.body(bytes).send()
    }

    /// Builds the `PUT` request that completes the upload.
    #[track_caller]
    pub fn final_put(&self, digest: &str) -> Request {
        let separator = if self.location.contains('?') {
            '&'
        } else {
            '?'
        };
        let target = format!("{}{separator}digest={digest}", self.location);
        self.client.request_to("PUT", &target)
    }

    /// Queries the upload status (end-13).
    #[track_caller]
    pub fn status(&mut self) -> Response {
        let response = self.request("GET").send();
        self.follow(response)
    }

    /// Returns the number of bytes that the registry reports as received.
    #[track_caller]
    pub fn offset(&mut self) -> usize {
        let response = self.status().expect(204);
        let range = response.header("range");
        let end = range.strip_prefix("0-").and_then(|end| end.parse().ok());
        let end: usize = end.unwrap_or_else(|| panic!("Range {range:?} in {response}"));
        // `0-0` is ambiguous: it means zero bytes or one byte.
        if end == 0 { 0 } else { end + 1 }
    }

    /// Cancels the upload (end-14).
    #[track_caller]
    pub fn cancel(&self) -> Response {
        self.request("DELETE").send()
    }

    fn follow(&mut self, response: Response) -> Response {
        if matches!(response.status, 202 | 204) && response.has("location") {
            response.header("location").clone_into(&mut self.location);
        }
        response
    }

    /// Returns the upload's path and query, for raw requests.
    #[track_caller]
    pub fn path(&self) -> String {
        let url = self.client.resolve(&self.location);
        match url.query() {
            Some(query) => format!("{}?{query}", url.path()),
            None => url.path().to_owned(),
        }
    }
}

fn content_range(start: usize, bytes: &[u8]) -> String {
    format!("{start}-{}", (start + bytes.len()).saturating_sub(1))
}
