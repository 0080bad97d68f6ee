//! Trace export over OTLP, configured by the standard `OTEL_*` variables.
//!
//! Spans use the OpenTelemetry API and not `tracing`, so they do not depend on the log level. When
//! export is off, no span is created and the store is not wrapped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};
use std::{env, thread};

use opentelemetry::trace::{Span, Status, Tracer};
use opentelemetry::{KeyValue, global};
use opentelemetry_otlp::{SpanExporter, WithHttpConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::SdkTracerProvider;
use roadstead_cluster::RequestContext;
use roadstead_storage::{Action, BlobStore, Measured, Observer, Outcome, proxy};
use roadstead_tls::ServerVerifier;
use tokio::runtime::Handle;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint};

/// The default service name, and the name of the tracer.
pub const NAME: &str = "roadstead";

const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The default of `OTEL_EXPORTER_OTLP_TIMEOUT`.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);

static IS_ENABLED: AtomicBool = AtomicBool::new(false);

pub fn is_enabled() -> bool {
    IS_ENABLED.load(Ordering::Relaxed)
}

/// The running exporter. Dropping it sends the remaining spans.
#[derive(Debug)]
pub struct Exporter(SdkTracerProvider);

impl Drop for Exporter {
    fn drop(&mut self) {
        if let Err(error) = self.0.shutdown_with_timeout(FLUSH_TIMEOUT) {
            tracing::warn!(%error, "failed to export the remaining spans");
        }
    }
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn exporter_option(name: &str) -> Option<String> {
    variable(&format!("OTEL_EXPORTER_OTLP_TRACES_{name}"))
        .or_else(|| variable(&format!("OTEL_EXPORTER_OTLP_{name}")))
}

/// Starts exporting if the environment enables it. As the OpenTelemetry specification requires,
/// invalid settings do not stop the process.
pub fn install(runtime: &Handle) -> Option<Exporter> {
    // The gRPC transport runs on this runtime.
    let _entered = runtime.enter();
    let exporter = exporter().unwrap_or_else(|error| {
        tracing::warn!(error, "tracing is disabled");
        None
    })?;
    let provider = SdkTracerProvider::builder()
        .with_resource(resource())
        .with_batch_exporter(exporter)
        .build();
    global::set_text_map_propagator(TraceContextPropagator::new());
    global::set_tracer_provider(provider.clone());
    IS_ENABLED.store(true, Ordering::Relaxed);
    tracing::info!("exporting traces");
    Some(Exporter(provider))
}

fn exporter() -> Result<Option<SpanExporter>, String> {
    if variable("OTEL_SDK_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true")) {
        return Ok(None);
    }
    let endpoint = exporter_option("ENDPOINT");
    match variable("OTEL_TRACES_EXPORTER").as_deref() {
        Some("otlp") => {}
        None if endpoint.is_some() => {}
        None | Some("none") => return Ok(None),
        Some(other) => {
            return Err(format!(
                "OTEL_TRACES_EXPORTER is {other:?}; expected otlp or none"
            ));
        }
    }
    let builder = SpanExporter::builder();
    let built = match exporter_option("PROTOCOL").as_deref() {
        None | Some("http/protobuf") => {
            builder.with_http().with_http_client(http_client()?).build()
        }
        Some("grpc") => match endpoint.and_then(https_url) {
            Some(url) => builder.with_tonic().with_channel(tls_channel(url)?).build(),
            None => builder.with_tonic().build(),
        },
        Some(other) => {
            return Err(format!(
                "the OTLP protocol is {other:?}; expected grpc or http/protobuf"
            ));
        }
    };
    built.map(Some).map_err(|error| error.to_string())
}

fn export_timeout() -> Duration {
    exporter_option("TIMEOUT")
        .and_then(|text| text.parse().ok())
        .map_or(EXPORT_TIMEOUT, Duration::from_millis)
}

fn verifier() -> Result<ServerVerifier, String> {
    let Some(path) = exporter_option("CERTIFICATE") else {
        return ServerVerifier::with_system(&[]).map_err(|error| error.to_string());
    };
    ServerVerifier::following(path.as_ref())
        .map(ServerVerifier::and_system)
        .map_err(|error| format!("cannot load {path}: {error}"))
}

fn http_client() -> Result<reqwest::blocking::Client, String> {
    let tls = verifier()?.config(&["h2", "http/1.1"]);
    let builder = reqwest::blocking::Client::builder()
        .timeout(export_timeout())
        .proxy(reqwest::Proxy::custom(proxy::for_url))
        .tls_backend_preconfigured(tls.map_err(|error| error.to_string())?);
    // A blocking client must be built outside the runtime's context.
    let building = thread::Builder::new().spawn(move || builder.build());
    let built = building.map_err(|error| error.to_string())?.join();
    built
        .map_err(|_| "cannot create the HTTP client".to_owned())?
        .map_err(|error| error.to_string())
}

/// Returns the URL of a gRPC endpoint if it uses TLS, which is the default for one without a
/// scheme.
fn https_url(endpoint: String) -> Option<String> {
    let is_insecure = exporter_option("INSECURE").is_some_and(|it| it.eq_ignore_ascii_case("true"));
    match endpoint.split_once("://") {
        Some((scheme, _)) => scheme.eq_ignore_ascii_case("https").then_some(endpoint),
        None => (!is_insecure).then(|| format!("https://{endpoint}")),
    }
}

fn tls_channel(url: String) -> Result<Channel, String> {
    let verifier = Arc::new(verifier()?);
    let endpoint = Endpoint::from_shared(url)
        .and_then(|it| it.tls_config_with_verifier(ClientTlsConfig::new(), verifier))
        .map_err(|error| format!("the OTLP endpoint is invalid: {error}"))?;
    Ok(endpoint.timeout(export_timeout()).connect_lazy())
}

fn resource() -> Resource {
    let version = KeyValue::new("service.version", env!("CARGO_PKG_VERSION"));
    let builder = Resource::builder().with_attribute(version);
    let is_named = variable("OTEL_SERVICE_NAME").is_some()
        || variable("OTEL_RESOURCE_ATTRIBUTES").is_some_and(|it| it.contains("service.name="));
    if is_named {
        builder.build()
    } else {
        builder.with_service_name(NAME).build()
    }
}

/// Adds a span for each storage operation of a traced request.
pub fn instrument(store: Arc<dyn BlobStore>) -> Arc<dyn BlobStore> {
    if is_enabled() {
        Arc::new(Measured::new(store, Arc::new(StorageSpans)))
    } else {
        store
    }
}

#[derive(Debug)]
struct StorageSpans;

impl Observer for StorageSpans {
    fn observe(&self, driver: &'static str, action: Action, duration: Duration, outcome: Outcome) {
        // A large upload makes thousands of writes.
        if (action, outcome) == (Action::Write, Outcome::Succeeded) {
            return;
        }
        let Some(parent) = RequestContext::current().trace else {
            return;
        };
        let tracer = global::tracer(NAME);
        let mut span = tracer
            .span_builder(format!("storage {}", action.as_str()))
            .with_start_time(SystemTime::now() - duration)
            .with_attributes([KeyValue::new("storage.driver", driver)])
            .start_with_context(&tracer, &parent);
        if let Outcome::Failed(kind) = outcome {
            span.set_status(Status::error(kind));
        }
    }
}
