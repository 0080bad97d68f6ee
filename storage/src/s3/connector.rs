//! Sends the SDK's requests over the shared transport.
//!
//! The SDK's own connector supports neither `skipverify` nor request logging (`loglevel`).

use std::env;
use std::time::{Duration, Instant};

use aws_smithy_runtime_api::client::http::{
    HttpConnector, HttpConnectorFuture, SharedHttpClient, SharedHttpConnector, http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::{HttpRequest, HttpResponse};
use aws_smithy_runtime_api::client::result::ConnectorError;
use aws_smithy_types::body::SdkBody;
use roadstead_tls::ServerVerifier;

use crate::error::{Cause, Error, Result};
use crate::transport::{Transport, bounded};

/// Returns a transport that also trusts the certificates in `AWS_CA_BUNDLE`.
pub(super) fn transport(skip_verify: bool) -> Result<Transport> {
    let Some(path) = env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()) else {
        return Transport::new(skip_verify, None);
    };
    let invalid = |source: Cause| {
        let reason = format!("cannot load {}", path.display());
        Error::misconfigured("AWS_CA_BUNDLE", reason, Some(source))
    };
    let bundle = ServerVerifier::following(path.as_ref()).map_err(|error| invalid(error.into()))?;
    Transport::new(skip_verify, Some(bundle))
}

/// Returns an HTTP client for the SDK.
pub(super) fn http_client(transport: Transport, log_requests: bool) -> SharedHttpClient {
    let connector = SharedHttpConnector::new(Connector {
        transport,
        log_requests,
    });
    http_client_fn(move |_, _| connector.clone())
}

#[derive(Clone, Debug)]
struct Connector {
    transport: Transport,
    log_requests: bool,
}

impl HttpConnector for Connector {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let connector = self.clone();
        HttpConnectorFuture::new(async move {
            if !connector.log_requests {
                return connector.send(request).await;
            }
            let (method, uri) = (request.method().to_owned(), request.uri().to_owned());
            let began = Instant::now();
            let outcome = connector.send(request).await;
            log(&method, &uri, began.elapsed(), &outcome);
            outcome
        })
    }
}

impl Connector {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, ConnectorError> {
        let request = request
            .try_into_http1x()
            .map_err(|error| ConnectorError::user(error.into()))?;
        let request = request.map(|body| match body.content_length() {
            Some(0) => reqwest::Body::from(""),
            _ => reqwest::Body::wrap(body),
        });
        let request = reqwest::Request::try_from(request)
            .map_err(|error| ConnectorError::user(error.into()))?;
        let mut query = request.url().query_pairs();
        let is_download = query.any(|(key, value)| key == "x-id" && value == "GetObject");
        let response = self.transport.execute(request).await;
        let mut response = response.map_err(|error| ConnectorError::io(error.into()))?;
        // The SDK buffers every other body.
        if !(is_download && response.status().is_success()) {
            response = bounded(response);
        }
        HttpResponse::try_from(http::Response::from(response).map(SdkBody::from_body_1_x))
            .map_err(|error| ConnectorError::other(error.into(), None))
    }
}

/// Logs a request without its query, which may contain a signature.
fn log(method: &str, uri: &str, took: Duration, outcome: &Result<HttpResponse, ConnectorError>) {
    let path = uri.split('?').next().unwrap_or_default();
    let milliseconds = took.as_millis();
    match outcome {
        Ok(outcome) => {
            let status = outcome.status().as_u16();
            tracing::info!(method, path, status, milliseconds, "S3 request");
        }
        Err(error) => tracing::info!(method, path, %error, milliseconds, "S3 request failed"),
    }
}
