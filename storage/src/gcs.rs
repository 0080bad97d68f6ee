//! The `gcs` driver: Google Cloud Storage, through its JSON API.
//!
//! Parts are temporary objects that `compose` joins. Resumable uploads are not used: they cannot
//! return to an earlier checkpoint, and their bytes cannot be copied to another key.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs};

use async_trait::async_trait;
use bytes::Bytes;
use http::Method;
use object_store::gcp::{GcpCredentialProvider, GoogleCloudStorage, GoogleCloudStorageBuilder};
use serde::Deserialize;
use serde_json::{Value, json};
use url::Url;

use crate::error::{Cause, Error, Result};
use crate::parts::name_of_segment;
use crate::rest::{
    self, Authorizer, Buffers, Client, ListQuery, Listing, Profile, Request, Response, Retry,
    Service, encode_path, join, tokens,
};
use crate::secret::Secret;
use crate::store::BlobStore;
use crate::transport::Transport;

const ENDPOINT: &str = "https://storage.googleapis.com";
const COMPOSE_SOURCES_MAX: usize = 32;

/// The settings under `storage.gcs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// `bucket`. It must exist.
    pub bucket: String,
    /// `rootdirectory`, without leading or trailing slashes.
    pub root: String,
    /// `endpoint`. Defaults to Google's endpoint.
    pub endpoint: Option<Url>,
    /// How to authenticate.
    pub credentials: Credentials,
    /// `useragent`.
    pub user_agent: Option<String>,
    /// `chunksize` and `buffermemory`.
    pub buffers: Buffers,
}

/// A source of Google credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// `keyfile`: the path of a service account key.
    KeyFile(PathBuf),
    /// `credentials`: a service account key as JSON.
    Key(Secret),
    /// Application Default Credentials.
    Default,
}

/// Opens and tests the store. Its requests run on the current tokio runtime.
///
/// # Errors
///
/// [`Error::Unsuitable`], which names the setting to check.
pub async fn open(options: Options) -> Result<Arc<dyn BlobStore>> {
    let transport = Transport::new(false, None)?;
    let endpoint = options
        .endpoint
        .unwrap_or_else(|| ENDPOINT.parse().expect("a valid URL"));
    let builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(&options.bucket)
        .with_base_url(endpoint.as_str().trim_end_matches('/'))
        .with_http_connector(transport.clone())
        .with_retry(tokens::retry());
    let signer = load_credentials(builder, &options.credentials).map_err(|source| {
        let setting = match options.credentials {
            Credentials::KeyFile(_) => "storage.gcs.keyfile",
            Credentials::Key(_) => "storage.gcs.credentials",
            Credentials::Default => "GOOGLE_APPLICATION_CREDENTIALS",
        };
        Error::misconfigured(setting, "cannot load the service account key", Some(source))
    })?;
    let authorizer = Bearer {
        provider: Arc::clone(signer.credentials()),
        user_agent: options.user_agent,
    };
    let objects = format!("storage/v1/b/{}/o", options.bucket);
    let service = Gcs {
        client: Client::new(transport, Arc::new(authorizer), Retry::default()),
        objects: join(&endpoint, &objects),
        uploads: join(&endpoint, &format!("upload/{objects}")),
        signer,
    };
    Box::pin(rest::open(service, &options.root, options.buffers)).await
}

fn load_credentials(
    builder: GoogleCloudStorageBuilder,
    credentials: &Credentials,
) -> Result<GoogleCloudStorage, Cause> {
    let builder = match credentials {
        Credentials::KeyFile(path) => {
            let bytes = fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
            // Checked here because the library's error for a JSON string would quote the key.
            let key: Value = serde_json::from_str(&roadstead_tls::normalize(&bytes))?;
            if !key.is_object() {
                return Err("expected a JSON object".into());
            }
            builder.with_service_account_key(key.to_string())
        }
        Credentials::Key(key) => builder.with_service_account_key(key.expose()),
        Credentials::Default => match env::var("GOOGLE_APPLICATION_CREDENTIALS") {
            Ok(text) if text.contains("private_key\"") => {
                return Err("expected a path, not the key itself".into());
            }
            Ok(path) if !path.is_empty() => builder.with_application_credentials(path),
            _ => builder,
        },
    };
    builder.build().map_err(|error| error.to_string().into())
}

struct Bearer {
    provider: GcpCredentialProvider,
    user_agent: Option<String>,
}

#[async_trait]
impl Authorizer for Bearer {
    async fn authorize(&self, request: &mut reqwest::Request) -> Result<()> {
        if let Some(user_agent) = &self.user_agent {
            tokens::set_header(request, "user-agent", user_agent)?;
        }
        let token = self
            .provider
            .get_credential()
            .await
            .map_err(tokens::denied)?;
        tokens::set_header(
            request,
            "authorization",
            &format!("Bearer {}", token.bearer),
        )
    }
}

struct Gcs {
    client: Client,
    objects: Url,
    uploads: Url,
    signer: GoogleCloudStorage,
}

#[derive(Deserialize)]
struct Object {
    name: String,
    size: String,
}

impl Object {
    fn parse(self, response: &Response) -> Result<(String, u64)> {
        let size = self
            .size
            .parse()
            .map_err(|error| response.malformed(error))?;
        Ok((self.name, size))
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Objects {
    kind: String,
    items: Vec<Object>,
    prefixes: Vec<String>,
    next_page_token: Option<String>,
}

impl Gcs {
    /// The JSON API takes an object's whole name as one path segment.
    fn object(&self, path: &str) -> Url {
        let mut url = self.objects.clone();
        let name = encode_path(path).replace('/', "%2F");
        url.set_path(&format!("{}/{name}", self.objects.path()));
        url
    }

    fn compose(&self, sources: impl Iterator<Item = String>, target: &str) -> Request {
        let sources: Vec<_> = sources.map(|name| json!({ "name": name })).collect();
        let destination = json!({ "contentType": "application/octet-stream" });
        Request::new(Method::POST, join(&self.object(target), "compose"))
            .json(&json!({ "sourceObjects": sources, "destination": destination }))
            .assembling(0)
    }
}

#[async_trait]
impl Service for Gcs {
    const PROFILE: Profile = Profile {
        driver: "gcs",
        checkpoint_tag: b"gcs-1",
        keeps_parts: false,
        copy_bytes_max: u64::MAX,
        bucket_setting: "storage.gcs.bucket",
        endpoint_setting: "storage.gcs.endpoint",
        credential_settings: "storage.gcs.keyfile, storage.gcs.credentials or the default \
                              credentials",
    };

    fn client(&self) -> &Client {
        &self.client
    }

    fn parts_max(&self) -> usize {
        COMPOSE_SOURCES_MAX
    }

    fn download(&self, path: &str) -> Request {
        Request::new(Method::GET, self.object(path)).query("alt", "media")
    }

    async fn size(&self, path: &str) -> Result<u64> {
        let request = Request::new(Method::GET, self.object(path));
        let response = self.client.call(request).await?;
        Ok(response.json::<Object>()?.parse(&response)?.1)
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<()> {
        let request = Request::new(Method::POST, self.uploads.clone())
            .query("uploadType", "media")
            .query("name", path);
        let sent = bytes.len() as u64;
        let response = self.client.call(request.body(bytes)).await?;
        // The status alone could come from a gateway's maintenance page.
        let (_, stored) = response.json::<Object>()?.parse(&response)?;
        if stored != sent {
            return Err(response.malformed(format!("stored {stored} of {sent} bytes")));
        }
        Ok(())
    }

    async fn delete(&self, path: &str) -> Result<()> {
        let request = Request::new(Method::DELETE, self.object(path));
        self.client.call(request).await.map(drop)
    }

    async fn list(&self, query: ListQuery<'_>) -> Result<Listing> {
        let request = Request::new(Method::GET, self.objects.clone())
            .query("prefix", query.prefix)
            .query("delimiter", query.delimiter)
            .query("pageToken", query.token.as_deref())
            .query("maxResults", &*query.limit.to_string())
            .query("fields", "kind,items(name,size),prefixes,nextPageToken");
        let response = self.client.call(request).await?;
        let page: Objects = response.json()?;
        if page.kind != "storage#objects" {
            return Err(response.malformed("not an object listing"));
        }
        let objects = page.items.into_iter().map(|item| item.parse(&response));
        Ok(Listing {
            objects: objects.collect::<Result<_>>()?,
            prefixes: page.prefixes,
            token: page.next_page_token.filter(|token| !token.is_empty()),
        })
    }

    async fn put_part(&self, path: &str, id: &str, bytes: Bytes) -> Result<String> {
        self.put(&name_of_segment(path, id), bytes).await?;
        Ok(id.to_owned())
    }

    async fn copy_part(
        &self,
        path: &str,
        id: &str,
        source: &str,
        range: Range<u64>,
    ) -> Result<Option<String>> {
        // GCS only copies whole objects.
        if range != (0..self.size(source).await?) {
            return Ok(None);
        }
        let request = self.compose([source.to_owned()].into_iter(), &name_of_segment(path, id));
        self.client.call(request).await?;
        Ok(Some(id.to_owned()))
    }

    async fn assemble(&self, path: &str, tags: &[String], target: &str) -> Result<()> {
        let request = self.compose(tags.iter().map(|id| name_of_segment(path, id)), target);
        let request = request.query("ifGenerationMatch", "0");
        self.client.call(request).await.map(drop)
    }

    async fn signed_url(&self, path: &str, valid_for: Duration) -> Result<Option<Url>> {
        tokens::signed_url(&self.signer, path, valid_for)
            .await
            .map(Some)
    }
}
