//! Records the metrics, trace and access log entry of a request once its response is fully sent or
//! the client disconnects.

pub(crate) mod events;
pub(crate) mod trace;
pub mod usage;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use actix_web::body::{BodySize, BoxBody, MessageBody};
use actix_web::http::header::{self, HeaderValue};
use actix_web::http::{Method, Version};
use actix_web::web::Data;
use actix_web::{HttpMessage, HttpRequest};
use bytes::Bytes;
use roadstead_auth::Principal;
use roadstead_base::runtime::task::spawn_local;
use roadstead_base::telemetry::access_log::Entry;
use roadstead_base::telemetry::metrics::{Completed, Method as CountedMethod, RequestInFlight};

use crate::Shared;
use crate::request::routes::Endpoint;
use crate::request::{content_length, percent_decoded, redact};
use crate::transport::idle::OpenRequest;
use crate::transport::lane::Sent;
use crate::transport::streams::Stream;

/// The request state needed to record it when the response ends.
pub(crate) struct Finished {
    pub(crate) shared: Data<Shared>,
    pub(crate) request: HttpRequest,
    pub(crate) received_at: SystemTime,
    // Taken when the request completes.
    pub(crate) in_flight: Option<RequestInFlight>,
    pub(crate) trace: Option<opentelemetry::Context>,
    // The digest of the manifest that was served or stored.
    pub(crate) manifest: Option<HeaderValue>,
    // Absent if the request failed with an error.
    pub(crate) endpoint: Option<Endpoint>,
}

impl Finished {
    /// Starts a background check of a blob whose response failed midway. If the blob is damaged,
    /// the next push repairs it.
    fn check_blob(&self) {
        let path = percent_decoded(self.request.path()).unwrap_or_default();
        let endpoint = Endpoint::parse(&path, self.shared.locations.prefix());
        let Ok(Endpoint::Blob(_, digest)) = endpoint else {
            return;
        };
        // Run one check at a time, because it reads the whole blob. If this one is skipped, the
        // next failed read tries again.
        let Ok(permit) = Arc::clone(&self.shared.blob_check_permit).try_acquire_owned() else {
            return;
        };
        let registry = self.shared.registry.clone();
        spawn_local(async move {
            let _permit = permit;
            if let Err(error) = registry.check_content(&digest, Duration::MAX).await {
                tracing::warn!(%digest, %error, "cannot check whether the blob is damaged");
            }
        });
    }
}

/// A response body that counts the bytes sent.
pub(crate) struct Observed {
    pub(crate) body: BoxBody,
    pub(crate) bytes: u64,
    // Bytes that were sent directly, without passing through the body.
    pub(crate) sent: Sent,
    // Present only over HTTP/2.
    pub(crate) stream: Option<Stream>,
    // Keeps the connection from counting as idle.
    pub(crate) _open: Option<OpenRequest>,
    pub(crate) status: u16,
    pub(crate) finished: Finished,
}

impl MessageBody for Observed {
    type Error = Box<dyn std::error::Error>;

    fn size(&self) -> BodySize {
        self.body.size()
    }

    fn poll_next(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Self::Error>>> {
        if let Some(stream) = &mut self.stream {
            // Being polled again means that the previous piece has been sent.
            stream.mark_read();
        }
        let polled = Pin::new(&mut self.body).poll_next(context);
        match &polled {
            Poll::Ready(Some(Ok(data))) => {
                self.bytes += data.len() as u64;
                if let Some(stream) = &mut self.stream {
                    stream.mark_waiting();
                }
            }
            Poll::Ready(Some(Err(_broken))) => self.finished.check_blob(),
            _ => {}
        }
        polled
    }
}

impl Drop for Observed {
    fn drop(&mut self) {
        if let Some(trace) = &self.finished.trace {
            trace::end(trace, self.status);
        }
        let in_flight = self.finished.in_flight.take();
        let Finished {
            shared,
            request,
            received_at,
            manifest,
            ..
        } = &self.finished;
        // Small bodies are handed over whole and never polled.
        let response_bytes = match self.body.size() {
            BodySize::Sized(size) if self.bytes == 0 && request.method() != Method::HEAD => size,
            _ => self.bytes + self.sent.bytes(),
        };
        if let Some(in_flight) = in_flight {
            in_flight.complete(Completed {
                method: CountedMethod::of(request.method().as_str()),
                status: self.status,
                request_bytes: content_length(request).unwrap_or(0),
                response_bytes,
            });
        }
        usage::count(&self.finished, self.status, response_bytes);
        if !shared.access_log.is_enabled() {
            return;
        }
        let headers = request.headers();
        let referer = headers
            .get(header::REFERER)
            .map(|value| String::from_utf8_lossy(value.as_bytes()));
        let referer = referer.as_deref().map(redact::url);
        let referer = referer.as_deref().map(str::as_bytes);
        shared.access_log.record(&Entry {
            remote: Some(shared.guard.client(request).0),
            user: request.extensions().get().and_then(Principal::name),
            received_at: *received_at,
            method: request.method().as_str(),
            target: &redact::target(request),
            protocol: protocol(request.version()),
            status: self.status,
            bytes: response_bytes,
            // Parsers of the combined format refuse a further field, but accept any text in this one.
            referer: manifest.as_ref().map(HeaderValue::as_bytes).or(referer),
            user_agent: headers.get(header::USER_AGENT).map(HeaderValue::as_bytes),
        });
    }
}

fn protocol(version: Version) -> &'static str {
    match version {
        Version::HTTP_10 => "HTTP/1.0",
        Version::HTTP_2 => "HTTP/2.0",
        _ => "HTTP/1.1",
    }
}
