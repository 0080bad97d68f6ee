//! The HTTP client for requests to other services.
//!
//! It trusts the system's certificate authorities (`SSL_CERT_FILE` and `SSL_CERT_DIR` override
//! them) and uses the [proxy] that the environment names for a URL. It does not follow
//! redirects unless the caller enables them, because custom headers would be sent to the target.

use roadstead_cluster::boxed;
use std::path::{Path, PathBuf};
use std::time::Duration;

use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use reqwest::redirect::Policy;
use reqwest::{ClientBuilder, Proxy};
use roadstead_cluster::Opaque;
use roadstead_config::{Ca, Header};
use roadstead_storage::proxy;
pub use roadstead_storage::proxy::is_loopback;
use roadstead_tls::ServerVerifier;
use url::Url;

use crate::error::{Source, with_causes};

/// The ALPN protocols of a client that may negotiate HTTP/2.
pub const ANY_HTTP: &[&str] = &["h2", "http/1.1"];

/// Those of a client that must not.
pub const HTTP_1: &[&str] = &["http/1.1"];

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a pooled connection may stay unused.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// A client that [`build`] has created.
pub type Client = Opaque<reqwest::Client>;

/// Why a client cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot load CA certificates from {path}")]
    Ca { path: PathBuf, source: Source },
    #[error("header {0} is invalid")]
    Header(String),
    #[error("cannot initialize TLS")]
    Tls(#[from] rustls::Error),
    #[error("cannot create the HTTP client")]
    Client(#[source] reqwest::Error),
}

/// Creates a client.
///
/// `ca` is a PEM file of additional trusted certificates. `configure` sets the options that depend
/// on the use: a total `timeout` for short requests, or a `read_timeout` for transfers.
pub fn client(
    ca: Option<&Path>,
    configure: impl Fn(ClientBuilder) -> ClientBuilder,
) -> Result<Client, Error> {
    let ca = ca.map(|path| Ca::File(path.to_owned()));
    build(ca.as_ref(), ANY_HTTP, configure)
}

/// Like [`client`], but never negotiates HTTP/2.
pub fn http1_client(
    ca: Option<&Path>,
    configure: impl Fn(ClientBuilder) -> ClientBuilder,
) -> Result<Client, Error> {
    let ca = ca.map(|path| Ca::File(path.to_owned()));
    build(ca.as_ref(), HTTP_1, configure)
}

/// Like [`client`], for a `ca` that need not be a file.
pub fn build(
    ca: Option<&Ca>,
    protocols: &[&str],
    configure: impl Fn(ClientBuilder) -> ClientBuilder,
) -> Result<Client, Error> {
    let builder = reqwest::Client::builder()
        .user_agent(concat!("roadstead/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(CONNECT_TIMEOUT)
        .pool_idle_timeout(IDLE_TIMEOUT)
        .redirect(Policy::none())
        .proxy(Proxy::custom(proxy::for_url))
        .tls_backend_preconfigured(verifier(ca)?.config(protocols)?);
    let client = configure(builder).build().map_err(Error::Client)?;
    Ok(Opaque::new(client))
}

/// Trusts the system's certificates and those in `ca`.
fn verifier(ca: Option<&Ca>) -> Result<ServerVerifier, Error> {
    let own = match ca {
        Some(Ca::File(path)) => ServerVerifier::following(path).map_err(|source| Error::Ca {
            path: path.clone(),
            source: source.into(),
        })?,
        Some(Ca::Inline(trusted)) => ServerVerifier::only(trusted)?,
        None => ServerVerifier::only(&[])?,
    };
    Ok(own.and_system())
}

/// Converts configured headers, and marks their values as secret.
pub fn headers(configured: &[Header]) -> Result<HeaderMap, Error> {
    let mut headers = HeaderMap::new();
    for header in configured {
        let invalid = || Error::Header(header.name.clone());
        let name = HeaderName::try_from(&header.name).map_err(|_| invalid())?;
        for value in &header.values {
            let mut value = HeaderValue::try_from(value).map_err(|_| invalid())?;
            value.set_sensitive(true);
            headers.append(&name, value);
        }
    }
    Ok(headers)
}

/// Reads the body of a response, unless it is larger than `bytes_max`.
#[boxed]
pub async fn read_body(
    response: &mut reqwest::Response,
    bytes_max: usize,
) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(describe)? {
        body.extend_from_slice(&chunk);
        if body.len() > bytes_max {
            return Err(format!("the response exceeds {bytes_max} bytes"));
        }
    }
    Ok(body)
}

/// Describes a failed request without its URL, which may contain a secret, and names its proxy.
pub fn describe(error: reqwest::Error) -> String {
    let route = error.url().map(route).unwrap_or_default();
    with_causes(&error.without_url()) + &route
}

/// Returns the end of an error about `url`, which is empty unless there is a proxy to name.
pub fn route(url: &Url) -> String {
    proxy::route(url).map_or_else(String::new, |route| format!(" ({route})"))
}
