//! The `azure` driver: block blobs in Azure Blob Storage.
//!
//! Parts are uncommitted blocks of the final blob, which any node can add to and commit.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::Method;
use object_store::azure::{
    AzureAuthorizer, AzureConfigKey, AzureCredential, AzureCredentialProvider,
    MicrosoftAzureBuilder,
};
use object_store::client::{HttpRequest, HttpRequestBody};
use serde::Deserialize;
use url::Url;

use crate::error::{Error, Result};
use crate::limits::PART_NUMBER_MAX;
use crate::remote::http_range;
use crate::rest::{
    self, Authorizer, Buffers, Client, ListQuery, Listing, Profile, Request, Retry, Service, join,
    tokens,
};
use crate::secret::Secret;
use crate::store::BlobStore;
use crate::transport::Transport;

mod sas;
mod xml;

const BLOCKS_MAX: usize = 50_000;
// Block lists cannot be nested.
const _: () = assert!(PART_NUMBER_MAX as usize <= BLOCKS_MAX);

/// How long the service may read the source of a copy.
const COPY_URL_VALIDITY: Duration = Duration::from_secs(20 * 60);

/// The settings under `storage.azure`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// `accountname`.
    pub account: String,
    /// `container`. It must exist.
    pub container: String,
    /// `rootdirectory`, without leading or trailing slashes.
    pub root: String,
    /// `serviceurl`, or the URL derived from `accountname` and `realm`.
    pub endpoint: Url,
    /// How to authenticate.
    pub credentials: Credentials,
    /// `skipverify`: accept any server certificate.
    pub skip_verify: bool,
    /// `max_retries`.
    pub retries: u32,
    /// `retry_delay`: the delay before the first retry.
    pub retry_delay: Duration,
    /// `chunksize` and `buffermemory`.
    pub buffers: Buffers,
}

/// A source of Azure credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// `accountkey`, in base64.
    SharedKey(Secret),
    /// A service principal.
    ClientSecret {
        /// `credentials.tenantid`.
        tenant_id: String,
        /// `credentials.clientid`.
        client_id: String,
        /// `credentials.secret`.
        secret: Secret,
    },
    /// `AZURE_*` variables, workload identity or managed identity.
    Default,
}

/// Opens and tests the store. Its requests run on the current tokio runtime.
///
/// # Errors
///
/// [`Error::Unsuitable`], which names the setting to check.
pub async fn open(options: Options) -> Result<Arc<dyn BlobStore>> {
    let transport = Transport::new(options.skip_verify, None)?;
    let environment = MicrosoftAzureBuilder::from_env();
    let mut explicit = MicrosoftAzureBuilder::new();
    if let Some(host) = environment.get_config_value(&AzureConfigKey::AuthorityHost) {
        explicit = explicit.with_authority_host(host.trim_end_matches('/'));
    }
    let (builder, setting) = match &options.credentials {
        Credentials::SharedKey(key) => (explicit.with_access_key(key.expose()), "accountkey"),
        Credentials::ClientSecret {
            tenant_id,
            client_id,
            secret,
        } => (
            explicit.with_client_secret_authorization(client_id, secret.expose(), tenant_id),
            "credentials",
        ),
        Credentials::Default => (environment, "credentials"),
    };
    let account_key = builder.get_config_value(&AzureConfigKey::AccessKey);
    let signer = sas::Signer::new(&options, account_key);
    let identity = builder
        .with_account(&options.account)
        .with_container_name(&options.container)
        .with_endpoint(options.endpoint.as_str().trim_end_matches('/').to_owned())
        .with_http_connector(transport.clone())
        .with_retry(tokens::retry())
        .build()
        .map_err(|error| {
            Error::misconfigured(format!("storage.azure.{setting}"), error.to_string(), None)
        })?;
    let authorizer = Account {
        name: options.account,
        provider: Arc::clone(identity.credentials()),
    };
    let retry = Retry {
        retries: options.retries,
        delay: options.retry_delay,
    };
    let service = Azure {
        client: Client::new(transport, Arc::new(authorizer), retry),
        container: join(&options.endpoint, &options.container),
        signer,
    };
    Box::pin(rest::open(service, &options.root, options.buffers)).await
}

struct Account {
    name: String,
    provider: AzureCredentialProvider,
}

#[async_trait]
impl Authorizer for Account {
    async fn authorize(&self, request: &mut reqwest::Request) -> Result<()> {
        let credential = self
            .provider
            .get_credential()
            .await
            .map_err(tokens::denied)?;
        let uri = request.url().as_str().parse::<http::Uri>();
        let mut signed = HttpRequest::new(HttpRequestBody::empty());
        *signed.uri_mut() = uri.map_err(|error| Error::unavailable("sign request", error))?;
        *signed.method_mut() = request.method().clone();
        *signed.headers_mut() = request.headers().clone();
        if let AzureCredential::BearerToken(token) = &*credential {
            // The library panics on a token that is not a valid header value.
            tokens::set_header(request, "authorization", token)?;
        }
        let authorizer = AzureAuthorizer::new(&credential, &self.name);
        authorizer
            .try_authorize(&mut signed)
            .map_err(tokens::denied)?;
        request.url_mut().set_query(signed.uri().query());
        *request.headers_mut() = signed.into_parts().0.headers;
        Ok(())
    }
}

struct Azure {
    client: Client,
    container: Url,
    signer: sas::Signer,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct EnumerationResults {
    blobs: Blobs,
    next_marker: Option<String>,
}

#[derive(Deserialize)]
struct Blobs {
    #[serde(rename = "$value", default)]
    entries: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(rename_all_fields = "PascalCase")]
enum Entry {
    Blob {
        name: String,
        properties: Properties,
    },
    BlobPrefix {
        name: String,
    },
}

#[derive(Deserialize)]
struct Properties {
    #[serde(rename = "Content-Length")]
    size: u64,
    /// Set in accounts with a hierarchical namespace, which list directories as blobs.
    #[serde(rename = "ResourceType")]
    kind: Option<String>,
}

impl Azure {
    fn request(&self, method: Method, path: &str) -> Request {
        Request::new(method, join(&self.container, path))
    }

    /// Block IDs must be base64 of equal length, which 32 hexadecimal digits are.
    fn put_block(&self, path: &str, id: &str) -> Request {
        self.request(Method::PUT, path)
            .query("comp", "block")
            .query("blockid", id)
    }
}

#[async_trait]
impl Service for Azure {
    const SERVES_SUFFIX_RANGES: bool = false;
    const PROFILE: Profile = Profile {
        driver: "azure",
        checkpoint_tag: b"azure-1",
        keeps_parts: false,
        copy_bytes_max: 100 << 20,
        bucket_setting: "storage.azure.container",
        endpoint_setting: "storage.azure.accountname, realm and storage.azure.serviceurl",
        credential_settings: "storage.azure.accountkey or storage.azure.credentials",
    };

    fn client(&self) -> &Client {
        &self.client
    }

    fn parts_max(&self) -> usize {
        BLOCKS_MAX
    }

    fn download(&self, path: &str) -> Request {
        self.request(Method::GET, path)
    }

    async fn size(&self, path: &str) -> Result<u64> {
        let request = self.request(Method::HEAD, path);
        self.client.call(request).await?.object_size()
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<()> {
        let request = || {
            self.request(Method::PUT, path)
                .header("x-ms-blob-type", "BlockBlob")
                .body(bytes.clone())
        };
        let mut response = self.client.send(request()).await?;
        // Distribution writes append blobs, which a block blob cannot replace.
        if response.header("x-ms-error-code") == Some("InvalidBlobType") {
            self.delete(path).await?;
            response = self.client.send(request()).await?;
        }
        response.created()
    }

    async fn delete(&self, path: &str) -> Result<()> {
        let request = self.request(Method::DELETE, path);
        self.client.call(request).await.map(drop)
    }

    async fn list(&self, query: ListQuery<'_>) -> Result<Listing> {
        let request = Request::new(Method::GET, self.container.clone())
            .query("restype", "container")
            .query("comp", "list")
            .query("prefix", Some(query.prefix).filter(|text| !text.is_empty()))
            .query("delimiter", query.delimiter)
            .query("marker", query.token.as_deref())
            .query("maxresults", &*query.limit.to_string());
        let response = self.client.call(request).await?;
        parse_listing(&response.body).map_err(|error| response.malformed(error))
    }

    async fn put_part(&self, path: &str, id: &str, bytes: Bytes) -> Result<String> {
        self.client
            .send(self.put_block(path, id).body(bytes))
            .await?
            .created()?;
        Ok(id.to_owned())
    }

    async fn copy_part(
        &self,
        path: &str,
        id: &str,
        source: &str,
        range: Range<u64>,
    ) -> Result<Option<String>> {
        let Ok(url) = self
            .signer
            .url(&self.client, source, COPY_URL_VALIDITY)
            .await
        else {
            return Ok(None);
        };
        let request = self
            .put_block(path, id)
            .header("x-ms-copy-source", url)
            .header("x-ms-source-range", http_range(&range))
            .assembling(range.end - range.start);
        // Account firewalls and emulators reject server-side copies.
        let response = self.client.send(request).await?;
        Ok(response.created().is_ok().then(|| id.to_owned()))
    }

    async fn assemble(&self, _: &str, tags: &[String], target: &str) -> Result<()> {
        let blocks: String = tags
            .iter()
            .flat_map(|id| ["<Latest>", id, "</Latest>"])
            .collect();
        let list =
            format!(r#"<?xml version="1.0" encoding="utf-8"?><BlockList>{blocks}</BlockList>"#);
        let request = self
            .request(Method::PUT, target)
            .query("comp", "blocklist")
            .body(list)
            .header("content-type", "application/xml")
            .header("if-none-match", "*")
            .assembling(0);
        let response = self.client.send(request).await?;
        match response.header("x-ms-error-code") {
            Some("BlobAlreadyExists") => Err(Error::already_exists(target)),
            Some("InvalidBlockList") => Err(Error::not_found(target)),
            _ => response.created(),
        }
    }

    async fn signed_url(&self, path: &str, valid_for: Duration) -> Result<Option<Url>> {
        self.signer
            .url(&self.client, path, valid_for)
            .await
            .map(Some)
    }
}

fn parse_listing(xml: &[u8]) -> Result<Listing, quick_xml::DeError> {
    let page: EnumerationResults = xml::parse(xml)?;
    let token = page.next_marker.filter(|marker| !marker.is_empty());
    let mut listing = Listing {
        token,
        ..Listing::default()
    };
    for entry in page.blobs.entries {
        match entry {
            Entry::Blob { properties, .. } if properties.kind.as_deref() == Some("directory") => {}
            Entry::Blob { name, properties } => listing.objects.push((name, properties.size)),
            Entry::BlobPrefix { name } => listing.prefixes.push(name),
        }
    }
    Ok(listing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_with_too_many_nested_elements_is_an_error() {
        let listing = |count: usize| {
            let unknown = "<a><b/></a>".repeat(count);
            parse_listing(format!("<r><Blobs/>{unknown}</r>").as_bytes())
        };
        assert!(listing(25_000).is_ok());
        assert!(listing(70_000).is_err());
    }

    /// Unlike the emulator, Azure sends a byte order mark and interleaves blobs and prefixes.
    #[test]
    fn listing_keeps_blobs_and_prefixes_and_skips_directories() {
        let xml = "\u{feff}<?xml version=\"1.0\"?><EnumerationResults><Blobs>\
            <Blob><Name>a&amp;b</Name><Properties><Content-Length>7</Content-Length></Properties>\
            <OrMetadata/></Blob><BlobPrefix><Name>c/</Name></BlobPrefix>\
            <Blob><Name>d</Name><Properties><ResourceType>directory</ResourceType>\
            <Content-Length>0</Content-Length></Properties></Blob>\
            </Blobs><NextMarker/></EnumerationResults>";
        let listing = parse_listing(xml.as_bytes()).unwrap();
        assert_eq!(listing.objects, [("a&b".to_owned(), 7)]);
        assert_eq!(listing.prefixes, ["c/"]);
        assert_eq!(listing.token, None);
        assert!(parse_listing(&xml.as_bytes()[..xml.len() - 30]).is_err());
        assert!(parse_listing(b"<html></html>").is_err());
    }
}
