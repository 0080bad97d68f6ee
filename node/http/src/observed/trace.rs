//! The server span of an HTTP request.

use actix_web::HttpRequest;
use actix_web::http::header::{HeaderMap, HeaderName};
use opentelemetry::propagation::Extractor;
use opentelemetry::trace::{SpanKind, Status, TraceContextExt, Tracer};
use opentelemetry::{Context, KeyValue, global};
use roadstead_base::telemetry::metrics::Handler;
use roadstead_base::telemetry::traces;
use roadstead_registry::audit::field;

struct Headers<'a>(&'a HeaderMap);

impl Extractor for Headers<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.to_str().ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(HeaderName::as_str).collect()
    }
}

/// Starts the span of a registry API request. Returns `None` if tracing is off or the request is
/// not sampled.
pub(crate) fn start(request: &HttpRequest, handler: Handler, id: &str) -> Option<Context> {
    if !traces::is_enabled() {
        return None;
    }
    let route = match handler {
        Handler::Base => "/v2/",
        Handler::Catalog => "/v2/_catalog",
        Handler::Blob => "/v2/{name}/blobs/{digest}",
        Handler::Manifest => "/v2/{name}/manifests/{reference}",
        Handler::BlobUpload => "/v2/{name}/blobs/uploads/",
        Handler::BlobUploadChunk => "/v2/{name}/blobs/uploads/{id}",
        Handler::Tags => "/v2/{name}/tags/list",
        Handler::Referrers => "/v2/{name}/referrers/{digest}",
        _ => return None,
    };
    let parent = global::get_text_map_propagator(|it| it.extract(&Headers(request.headers())));
    let method = field(request.method().as_str());
    let tracer = global::tracer(traces::NAME);
    let span = tracer
        .span_builder(format!("{method} {route}"))
        .with_kind(SpanKind::Server)
        .with_attributes([
            KeyValue::new("http.request.method", method),
            KeyValue::new("http.route", route),
            KeyValue::new("url.path", field(request.path())),
            KeyValue::new("http.request.id", id.to_owned()),
        ])
        .start_with_context(&tracer, &parent);
    Some(parent.with_span(span)).filter(|trace| trace.span().is_recording())
}

/// Ends the span when the response has been sent.
pub(crate) fn end(trace: &Context, status: u16) {
    let span = trace.span();
    span.set_attribute(KeyValue::new(
        "http.response.status_code",
        i64::from(status),
    ));
    if status >= 500 {
        span.set_status(Status::error(""));
    }
    span.end();
}
