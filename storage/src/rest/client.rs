//! Authorization, timeouts and retries.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use tokio::time::{Instant, sleep, timeout_at};

use super::request::{Request, Response};
use crate::backoff::Backoff;
use crate::error::{Error, Result};
use crate::limits::{
    DOCUMENT_BYTES_MAX, STORE_ATTEMPT_TIME, STORE_ATTEMPTS_MAX, STORE_BACKOFF_FIRST,
    STORE_BACKOFF_MAX, STORE_OPERATION_TIME,
};
use crate::transport::Transport;

/// Adds credentials to each attempt of a request.
#[async_trait]
pub(crate) trait Authorizer: Send + Sync {
    async fn authorize(&self, request: &mut reqwest::Request) -> Result<()>;

    /// Discards the token in `sent`, which got a 401. Returns whether a new one can be obtained.
    async fn discard(&self, _sent: &HeaderMap) -> bool {
        false
    }
}

pub(crate) struct Anonymous;

#[async_trait]
impl Authorizer for Anonymous {
    async fn authorize(&self, _: &mut reqwest::Request) -> Result<()> {
        Ok(())
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Retry {
    pub(crate) retries: u32,
    /// The first delay. It doubles with each retry.
    pub(crate) delay: Duration,
}

impl Default for Retry {
    fn default() -> Self {
        Self {
            retries: STORE_ATTEMPTS_MAX - 1,
            delay: STORE_BACKOFF_FIRST,
        }
    }
}

/// What to do with the body of a successful response.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Body {
    /// Read up to this many bytes, retrying if the connection breaks.
    Buffer(usize),
    Stream,
}

pub(crate) struct Client {
    pub(super) transport: Transport,
    authorizer: Arc<dyn Authorizer>,
    retry: Retry,
}

impl Client {
    pub(crate) fn new(transport: Transport, authorizer: Arc<dyn Authorizer>, retry: Retry) -> Self {
        Self {
            transport,
            authorizer,
            retry,
        }
    }

    /// Sends a request and expects a 2xx status.
    pub(crate) async fn call(&self, request: Request) -> Result<Response> {
        self.send(request).await?.success()
    }

    /// Sends a request and returns the last response, whatever its status.
    pub(crate) async fn send(&self, request: Request) -> Result<Response> {
        self.exchange(request, Body::Buffer(DOCUMENT_BYTES_MAX))
            .await
    }

    pub(super) async fn exchange(&self, request: Request, body: Body) -> Result<Response> {
        let deadline = Instant::now() + STORE_OPERATION_TIME + 2 * request.extra_time;
        let backoff = Backoff::new(self.retry.delay, STORE_BACKOFF_MAX);
        let mut retries = 0;
        loop {
            let limit = deadline.min(Instant::now() + STORE_ATTEMPT_TIME + request.extra_time);
            let outcome = timeout_at(limit, self.attempt(&request, body)).await;
            let outcome =
                outcome.unwrap_or_else(|_| Err(Error::unavailable(request.subject(), "timed out")));
            let is_transient = match &outcome {
                // 498 is Swift's rate limit.
                Ok(response) => matches!(response.status, 408 | 429 | 498 | 500 | 502..=504),
                Err(error) => error.is_transient(),
            };
            let pause = backoff.delay(retries);
            if !is_transient || retries == self.retry.retries || Instant::now() + pause >= deadline
            {
                return outcome;
            }
            tracing::debug!(request = request.subject(), "retrying storage request");
            sleep(pause).await;
            retries += 1;
        }
    }

    async fn attempt(&self, request: &Request, body: Body) -> Result<Response> {
        let failed =
            |error: reqwest::Error| Error::unavailable(request.subject(), error.without_url());
        let mut may_renew = true;
        let mut received = loop {
            let mut built = request.build()?;
            self.authorizer.authorize(&mut built).await?;
            let sent = built.headers().clone();
            let received = self.transport.execute(built).await;
            let received =
                received.map_err(|error| Error::unavailable(request.subject(), error))?;
            if !(received.status() == 401 && may_renew && self.authorizer.discard(&sent).await) {
                break received;
            }
            may_renew = false;
        };
        let mut response = Response {
            subject: request.subject(),
            status: received.status().as_u16(),
            headers: std::mem::take(received.headers_mut()),
            body: Bytes::new(),
            stream: None,
        };
        let bytes_max = match body {
            _ if !received.status().is_success() => DOCUMENT_BYTES_MAX,
            Body::Buffer(bytes_max) => bytes_max,
            Body::Stream => {
                response.stream = Some(received);
                return Ok(response);
            }
        };
        let announced = received.content_length().unwrap_or(0);
        let mut buffer = BytesMut::with_capacity(bytes_max.min(announced as usize));
        while let Some(chunk) = received.chunk().await.map_err(failed)? {
            if buffer.len() + chunk.len() > bytes_max {
                return Err(response.malformed(format!("larger than {bytes_max} bytes")));
            }
            buffer.extend_from_slice(&chunk);
        }
        response.body = buffer.freeze();
        Ok(response)
    }
}
