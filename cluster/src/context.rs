//! The request that a task works for: its caller, for the event log, and its trace.

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;

use opentelemetry::trace::{SpanKind, Status, TraceContextExt, Tracer};
use opentelemetry::{Context, global};
use roadstead_proto::rpc::state::Caller;
use tonic::metadata::MetadataMap;

/// The W3C Trace Context headers.
const TRACE_HEADERS: [&str; 2] = ["traceparent", "tracestate"];

tokio::task_local! {
    static CURRENT: RequestContext;
}

/// Applies to everything that runs inside [`scope`](Self::scope). It is local to a task: code that
/// hands work to another task or an actor must pass [`current`](Self::current) along.
#[derive(Debug, Clone, Default)]
pub struct RequestContext {
    /// Recorded in the events of every command that is proposed.
    pub caller: Option<Arc<Caller>>,
    /// The parent of new spans. `None` if the request is not traced.
    pub trace: Option<Context>,
}

impl RequestContext {
    /// The context of this task; empty outside a scope.
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    /// Runs `work` in this context.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }
}

/// A span of a traced request, or nothing. It ends when it is dropped.
#[derive(Debug)]
pub(crate) struct Span(Option<Context>);

impl Span {
    fn start(name: &'static str, kind: SpanKind, parent: Option<Context>) -> Self {
        Self(parent.map(|parent| {
            let tracer = global::tracer("roadstead");
            let builder = tracer.span_builder(name).with_kind(kind);
            parent.with_span(builder.start_with_context(&tracer, &parent))
        }))
    }

    /// Starts a child of the current request's span.
    pub(crate) fn child(name: &'static str) -> Self {
        Self::start(name, SpanKind::Internal, RequestContext::current().trace)
    }

    /// Starts the span of a call to a peer, and adds it to the call's headers.
    pub(crate) fn client(name: &'static str, headers: &mut MetadataMap) -> Self {
        let span = Self::start(name, SpanKind::Client, RequestContext::current().trace);
        if let Some(trace) = &span.0 {
            let mut fields = HashMap::new();
            global::get_text_map_propagator(|it| it.inject_context(trace, &mut fields));
            for name in TRACE_HEADERS {
                if let Some(value) = fields.get(name).and_then(|value| value.parse().ok()) {
                    headers.insert(name, value);
                }
            }
        }
        span
    }

    /// Continues the trace in the headers of a peer's call.
    pub(crate) fn server(name: &'static str, headers: &MetadataMap) -> Self {
        let field = |name: &str| {
            let value = headers.get(name)?.to_str().ok()?;
            Some((name.to_owned(), value.to_owned()))
        };
        let fields: HashMap<_, _> = TRACE_HEADERS.into_iter().filter_map(field).collect();
        let extract = || global::get_text_map_propagator(|it| it.extract(&fields));
        Self::start(name, SpanKind::Server, (!fields.is_empty()).then(extract))
    }

    /// Ends the span with the result of its operation.
    pub(crate) fn end<T, E: Display>(self, result: Result<T, E>) -> Result<T, E> {
        if let (Some(trace), Err(error)) = (&self.0, &result) {
            trace.span().set_status(Status::error(error.to_string()));
        }
        result
    }
}
