//! Sends ACME requests with the outbound client, so that the same certificates are trusted.

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::RETRY_AFTER;
use http::{Method, Uri};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use serde_json::Value;

use crate::net::outbound;

/// The largest response. A certificate chain has a few kilobytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

pub(super) struct Client(outbound::Client);

impl Client {
    pub(super) fn new() -> Result<Self, outbound::Error> {
        outbound::client(None, |builder| builder.https_only(true)).map(Self)
    }
}

impl HttpClient for Client {
    fn request(
        &self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let client = self.0.clone();
        let failed = |error: reqwest::Error| Error::Other(outbound::describe(error).into());
        Box::pin(async move {
            let is_directory = request.method() == Method::GET;
            let request = reqwest::Request::try_from(request.map(reqwest::Body::wrap));
            let response = client.execute(request.map_err(failed)?).await;
            checked(response.map_err(failed)?, is_directory).await
        })
    }
}

/// Reads a response, and keeps from `instant-acme` what would make it panic.
async fn checked(
    mut received: reqwest::Response,
    is_directory: bool,
) -> Result<BytesResponse, Error> {
    let body = outbound::read_body(&mut received, RESPONSE_BYTES_MAX).await;
    let body = body.map_err(|error| Error::Other(error.into()))?;
    if is_directory {
        let directory: Value = serde_json::from_slice(&body).unwrap_or_default();
        let nonce_url = directory["newNonce"].as_str().unwrap_or_default();
        if nonce_url.parse::<Uri>().is_err() {
            let status = received.status();
            let reason = format!("the response ({status}) is not a valid ACME directory");
            return Err(Error::Other(reason.into()));
        }
    }
    let mut response = http::Response::from(received).map(|_| BodyWrapper::from(body));
    let pause = response.headers().get(RETRY_AFTER);
    let seconds = pause.and_then(|value| value.to_str().ok()?.trim().parse::<u64>().ok());
    if seconds > Some(u32::MAX.into()) {
        response.headers_mut().insert(RETRY_AFTER, u32::MAX.into());
    }
    Ok(BytesResponse::from(response))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn responses_that_would_abort_the_node_do_not_reach_the_library() {
        let directory = |body: String| {
            let response = http::Response::builder().header(RETRY_AFTER, u64::MAX);
            checked(response.body(body).unwrap().into(), true)
        };
        let valid = r#"{"newNonce":"https://ca.example/nonce"}"#;
        let accepted = directory(valid.to_owned()).await.unwrap();
        assert_eq!(accepted.parts.headers[RETRY_AFTER], u32::MAX.to_string());
        assert!(directory(valid.replace("ca.", "c a.")).await.is_err());
        let padded = valid.to_owned() + &" ".repeat(RESPONSE_BYTES_MAX);
        assert!(directory(padded).await.is_err());
    }
}
