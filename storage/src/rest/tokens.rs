//! Glue for `object_store`, which obtains and renews Google and Azure credentials and signs URLs.

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use http::{HeaderValue, Method};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::signer::Signer;
use object_store::{ClientOptions, RetryConfig};
use serde_json::Value;
use url::Url;

use crate::error::{Error, Result};
use crate::limits::STORE_CONNECT_TIME;
use crate::transport::{Transport, bounded};

/// Few retries, so that the real error surfaces before the storage request times out.
pub(crate) fn retry() -> RetryConfig {
    RetryConfig {
        max_retries: 2,
        retry_timeout: Duration::from_secs(2),
        ..RetryConfig::default()
    }
}

pub(crate) fn denied(error: object_store::Error) -> Error {
    Error::PermissionDenied {
        subject: "obtain credentials".to_owned(),
        // The error's message already includes its sources.
        source: error.to_string().into(),
    }
}

/// Sets a header without ever showing its value in an error.
pub(crate) fn set_header(
    request: &mut reqwest::Request,
    name: &'static str,
    value: &str,
) -> Result<()> {
    let value = HeaderValue::from_str(value);
    let value = value.map_err(|_| Error::misconfigured(name, "invalid header value", None))?;
    request.headers_mut().insert(name, value);
    Ok(())
}

pub(crate) async fn signed_url(
    signer: &dyn Signer,
    path: &str,
    valid_for: Duration,
) -> Result<Url> {
    let parsed = object_store::path::Path::parse(path);
    let parsed = parsed.map_err(|error| Error::invalid_key(path, error.to_string()))?;
    let signed = signer.signed_url(Method::GET, &parsed, valid_for).await;
    signed.map_err(denied)
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let failed = |error: reqwest::Error| HttpError::new(HttpErrorKind::Request, error);
        let request = request.map(|body| body.as_bytes().cloned().unwrap_or_default());
        let mut request = reqwest::Request::try_from(request).map_err(failed)?;
        *request.timeout_mut() = Some(STORE_CONNECT_TIME);
        let received = self.execute(request).await;
        let received = received.map_err(|error| HttpError::new(HttpErrorKind::Request, error))?;
        let status = received.status();
        let body = bounded(received).bytes().await.map_err(failed)?;
        if expires_out_of_range(&body) {
            let error = io::Error::other("the token's expiry is out of range");
            return Err(HttpError::new(HttpErrorKind::Decode, error));
        }
        let mut response = HttpResponse::new(body.into());
        *response.status_mut() = status;
        Ok(response)
    }
}

/// `object_store` adds these seconds to the current time, and panics if the sum overflows.
fn expires_out_of_range(body: &[u8]) -> bool {
    let token: Value = serde_json::from_slice(body).unwrap_or_default();
    let seconds = |field: &Value| field.as_u64().or_else(|| field.as_str()?.parse().ok());
    let fields = [&token["expires_in"], &token["expires_on"]];
    fields
        .into_iter()
        .any(|field| seconds(field) > Some(u64::MAX / 4))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::DOCUMENT_BYTES_MAX;

    #[test]
    fn an_expiry_that_would_overflow_is_detected() {
        for (body, expected) in [
            (r#"{"expires_in":3599,"expires_on":"1800000000"}"#, false),
            ("not JSON", false),
            (r#"{"expires_in":9223372036854775807}"#, true),
            (r#"{"expires_on":"18446744073709551615"}"#, true),
        ] {
            assert_eq!(expires_out_of_range(body.as_bytes()), expected, "{body}");
        }
    }

    #[tokio::test]
    async fn a_buffered_response_is_bounded() {
        let read = |size: usize| bounded(http::Response::new(vec![0_u8; size]).into()).bytes();
        assert!(read(DOCUMENT_BYTES_MAX).await.is_ok());
        assert!(read(DOCUMENT_BYTES_MAX + 1).await.is_err());
    }
}
