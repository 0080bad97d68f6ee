//! HTTP connections to storage services: TLS, pooling and proxies.
//!
//! Instance metadata services are never reached through a [proxy].

use futures::StreamExt;
use reqwest::header::CONTENT_LENGTH;
use reqwest::{Body, Client, Method, Proxy, Request, Response};
use roadstead_tls::ServerVerifier;
use url::{Host, Url};

use crate::error::{Cause, Error, Result};
use crate::limits::{
    DOCUMENT_BYTES_MAX, STORE_CONNECT_TIME, STORE_CONNECTIONS_IDLE, STORE_IDLE_TIME,
};
use crate::proxy;

/// A header that is added to a response, so that an error can name the proxy that may have produced it.
pub(crate) const ROUTE: &str = "roadstead-route";

/// A request that got no response.
#[derive(Debug, thiserror::Error)]
#[error("{source}{route}")]
pub(crate) struct Failure {
    route: String,
    source: reqwest::Error,
}

#[derive(Clone, Debug)]
pub(crate) struct Transport(Client);

impl Transport {
    /// Trusts the certificates of `own` in addition to the system's.
    pub(crate) fn new(skip_verify: bool, own: Option<ServerVerifier>) -> Result<Self> {
        let invalid =
            |cause: Cause| Error::misconfigured("storage", "cannot initialize TLS", Some(cause));
        let tls = own
            .map_or_else(|| ServerVerifier::only(&[]), Ok)
            .and_then(|verifier| verifier.and_system().config(&["http/1.1"]))
            .map_err(|error| invalid(error.into()))?;
        let proxy = Proxy::custom(|url| proxy::for_url(url).filter(|_| !is_metadata(url)));
        let builder = Client::builder()
            .http1_only()
            .proxy(proxy)
            .redirect(reqwest::redirect::Policy::none())
            .user_agent(concat!("roadstead/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(STORE_CONNECT_TIME)
            .pool_idle_timeout(STORE_IDLE_TIME)
            .pool_max_idle_per_host(STORE_CONNECTIONS_IDLE);
        let builder = if skip_verify {
            builder.tls_danger_accept_invalid_certs(true)
        } else {
            builder.tls_backend_preconfigured(tls)
        };
        let client = builder.build().map_err(|error| invalid(error.into()))?;
        Ok(Self(client))
    }

    /// Sends a request once. Errors omit the URL, whose query may hold a signature.
    pub(crate) async fn execute(
        &self,
        mut request: Request,
    ) -> std::result::Result<Response, Failure> {
        // hyper states no length for an empty body, and Ceph RGW and others then answer 411.
        let is_empty = request
            .body()
            .is_none_or(|body| body.as_bytes() == Some(&[]));
        if is_empty && [Method::PUT, Method::POST, Method::PATCH].contains(request.method()) {
            request.headers_mut().insert(CONTENT_LENGTH, 0.into());
        }
        let route = proxy::route(request.url()).filter(|_| !is_metadata(request.url()));
        let mut response = self.0.execute(request).await.map_err(|error| Failure {
            route: route.iter().flat_map(|it| [" ", it]).collect(),
            source: error.without_url(),
        })?;
        if let Some(Ok(route)) = route.map(TryInto::try_into) {
            response.headers_mut().insert(ROUTE, route);
        }
        Ok(response)
    }

    /// Whether a client without credentials gets exactly `content` from the URL.
    pub(crate) async fn serves(&self, url: &Url, content: &[u8]) -> bool {
        let mut request = Request::new(Method::GET, url.clone());
        *request.timeout_mut() = Some(STORE_CONNECT_TIME);
        match self.execute(request).await {
            Ok(response) if response.status().is_success() => bounded(response)
                .bytes()
                .await
                .is_ok_and(|body| body == content),
            _ => false,
        }
    }
}

/// Makes the body of a response fail after [`DOCUMENT_BYTES_MAX`], for a reader that buffers it.
pub(crate) fn bounded(response: Response) -> Response {
    let mut received = 0;
    let count = move |chunk: reqwest::Result<bytes::Bytes>| -> Result<_, Cause> {
        let chunk = chunk?;
        received += chunk.len();
        if received > DOCUMENT_BYTES_MAX {
            return Err(format!("the response exceeds {DOCUMENT_BYTES_MAX} bytes").into());
        }
        Ok(chunk)
    };
    let (parts, body) = http::Response::from(response).into_parts();
    let chunks = Response::from(http::Response::new(body)).bytes_stream();
    http::Response::from_parts(parts, Body::wrap_stream(chunks.map(count))).into()
}

fn is_metadata(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => name == "metadata.google.internal",
        Some(Host::Ipv4(address)) => address.is_link_local(),
        Some(Host::Ipv6(address)) => address.segments()[..2] == [0xfd00, 0xec2],
        None => false,
    }
}
