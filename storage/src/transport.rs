//! HTTP connections to storage services: TLS, pooling and proxies.
//!
//! `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY` apply, except to addresses that only mean something
//! on this machine: loopback and instance metadata services.

use std::env;

use reqwest::header::CONTENT_LENGTH;
use reqwest::{Client, Method, Request, Response};
use roadstead_tls::ServerVerifier;
use url::{Host, Url};

use crate::error::{Cause, Error, Result};
use crate::limits::{STORE_CONNECT_TIME, STORE_CONNECTIONS_IDLE, STORE_IDLE_TIME};

#[derive(Clone, Debug)]
pub(crate) struct Transport {
    direct: Client,
    proxied: Option<Client>,
}

impl Transport {
    /// Trusts the certificates of `own` in addition to the system's.
    pub(crate) fn new(skip_verify: bool, own: Option<ServerVerifier>) -> Result<Self> {
        let invalid =
            |cause: Cause| Error::misconfigured("storage", "cannot initialize TLS", Some(cause));
        let tls = own
            .map_or_else(|| ServerVerifier::only(&[]), Ok)
            .and_then(|verifier| verifier.and_system().config(&["http/1.1"]))
            .map_err(|error| invalid(error.into()))?;
        let builder = || {
            let builder = Client::builder()
                .http1_only()
                .redirect(reqwest::redirect::Policy::none())
                .user_agent(concat!("roadstead/", env!("CARGO_PKG_VERSION")))
                .connect_timeout(STORE_CONNECT_TIME)
                .pool_idle_timeout(STORE_IDLE_TIME)
                .pool_max_idle_per_host(STORE_CONNECTIONS_IDLE);
            if skip_verify {
                builder.tls_danger_accept_invalid_certs(true)
            } else {
                builder.tls_backend_preconfigured(tls.clone())
            }
        };
        let failed = |error: reqwest::Error| invalid(error.into());
        let variables = ["HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "https_proxy"];
        let has_proxy = variables.iter().any(|name| env::var_os(name).is_some());
        let proxied = has_proxy.then(|| builder().build().map_err(failed));
        Ok(Self {
            direct: builder().no_proxy().build().map_err(failed)?,
            proxied: proxied.transpose()?,
        })
    }

    /// Sends a request once. Errors omit the URL, whose query may hold a signature.
    pub(crate) async fn execute(&self, mut request: Request) -> reqwest::Result<Response> {
        // hyper states no length for an empty body, and Ceph RGW and others then answer 411.
        let is_empty = request
            .body()
            .is_none_or(|body| body.as_bytes() == Some(&[]));
        if is_empty && [Method::PUT, Method::POST, Method::PATCH].contains(request.method()) {
            request.headers_mut().insert(CONTENT_LENGTH, 0.into());
        }
        let proxied = self.proxied.as_ref().filter(|_| !is_local(request.url()));
        let response = proxied.unwrap_or(&self.direct).execute(request).await;
        response.map_err(reqwest::Error::without_url)
    }

    /// Whether a client without credentials gets exactly `content` from the URL.
    pub(crate) async fn serves(&self, url: &Url, content: &[u8]) -> bool {
        let mut request = Request::new(Method::GET, url.clone());
        *request.timeout_mut() = Some(STORE_CONNECT_TIME);
        match self.execute(request).await {
            Ok(response) if response.status().is_success() => {
                response.bytes().await.is_ok_and(|body| body == content)
            }
            _ => false,
        }
    }
}

fn is_local(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => matches!(name, "localhost" | "metadata.google.internal"),
        Some(Host::Ipv4(address)) => address.is_loopback() || address.is_link_local(),
        Some(Host::Ipv6(address)) => {
            address.is_loopback() || address.segments()[..2] == [0xfd00, 0xec2]
        }
        None => false,
    }
}
