//! The metrics registry, with the request, storage and process metrics. Features add their own
//! through [`Metrics::set_source`].
//!
//! Metrics that Distribution also has keep its names, so that existing dashboards and alerts work.
//! Roadstead's own begin with `roadstead_`. Counters are exported with `_total` appended to the
//! name registered here.
//!
//! Invariant: the program bounds the number of label values; a client never chooses one. The hot
//! path does not allocate once a label set has been seen.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use process::Process;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric, text};
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Metric, Registry};
use roadstead_storage::{Action, Observer, Outcome};

use super::Dropped;
use crate::runtime::mutex::lock;

mod labels;
mod process;
#[cfg(test)]
mod tests;

pub use labels::{Handler, Method};

/// The content type of the output of [`Metrics::encode`].
pub const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

// The default buckets of Distribution's metrics library.
const REQUEST_SECONDS: [f64; 13] = [
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 25.0, 60.0,
];
const STORAGE_SECONDS: [f64; 11] = [
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];
/// The number of size buckets, which double from 1 KiB to 2 GiB.
const SIZES: i32 = 22;

/// All metrics of a node.
pub struct Metrics {
    registry: Registry,
    http: Http,
    storage_seconds: Family<StorageLabels, Histogram>,
    store_errors: Family<StoreErrorLabels, Counter>,
    uploads_open: Gauge,
    upload_bytes: Counter,
    damaged_reads: Counter,
    mailbox_full: Family<ActorLabels, Counter>,
    sources: Arc<Sources>,
}

#[derive(Debug)]
struct Http {
    in_flight: Family<HandlerLabels, Gauge>,
    requests: Family<RequestLabels, Counter>,
    seconds: Family<MethodLabels, Histogram>,
    request_bytes: Family<HandlerLabels, Histogram>,
    response_bytes: Family<HandlerLabels, Histogram>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct HandlerLabels {
    handler: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct MethodLabels {
    handler: &'static str,
    method: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    handler: &'static str,
    method: &'static str,
    code: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StorageLabels {
    driver: &'static str,
    action: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StoreErrorLabels {
    driver: &'static str,
    kind: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ActorLabels {
    actor: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LogLabels {
    log: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct KindLabels {
    pub kind: &'static str,
}

/// The details of a completed request.
#[derive(Clone, Copy, Debug)]
pub struct Completed {
    /// The method.
    pub method: Method,
    /// The response status.
    pub status: u16,
    /// The number of request body bytes received.
    pub request_bytes: u64,
    /// The number of response body bytes sent.
    pub response_bytes: u64,
}

/// A node's Raft status, for export as metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftState {
    /// Whether this node is the leader.
    pub is_leader: bool,
    /// The current term.
    pub term: u64,
    /// Index of the last entry in the log.
    pub last_log_index: u64,
    /// Index of the last entry applied on this node.
    pub last_applied_index: u64,
    /// Index of the last entry in the snapshot.
    pub snapshot_index: u64,
    /// Expiry of the node's peer certificate, in seconds since the Unix epoch.
    pub certificate_expires: Option<i64>,
}

impl Metrics {
    /// Creates the registry with all metrics at zero.
    #[must_use]
    pub fn new() -> Self {
        let mut registry = Registry::default();
        let labels = [("version", env!("CARGO_PKG_VERSION"))];
        registry.register(
            "roadstead_build",
            "Build version",
            Info::new(labels.to_vec()),
        );
        let http = Http::register(&mut registry);
        let sources = Arc::new(Sources::default());
        registry.register_collector(Box::new(Arc::clone(&sources)));
        Self {
            http,
            storage_seconds: register_metric(
                &mut registry,
                "registry_storage_action_seconds",
                "Duration of object store operations in seconds",
                Family::new_with_constructor(|| Histogram::new(STORAGE_SECONDS)),
            ),
            store_errors: register_metric(
                &mut registry,
                "roadstead_store_errors",
                "Failed object store operations",
                Family::default(),
            ),
            uploads_open: register_metric(
                &mut registry,
                "roadstead_uploads_open",
                "Upload sessions open on this node",
                Gauge::default(),
            ),
            upload_bytes: register_metric(
                &mut registry,
                "roadstead_upload_received_bytes",
                "Blob bytes received from clients",
                Counter::default(),
            ),
            damaged_reads: register_metric(
                &mut registry,
                "roadstead_damaged_reads",
                "Pulls that failed because blob data is missing or damaged",
                Counter::default(),
            ),
            mailbox_full: register_metric(
                &mut registry,
                "roadstead_mailbox_full",
                "Requests rejected because a queue or concurrency limit was full",
                Family::default(),
            ),
            registry,
            sources,
        }
    }

    /// Counts a request as in flight until the returned guard is dropped.
    #[must_use]
    pub fn request_started(self: &Arc<Self>, handler: Handler) -> RequestInFlight {
        let handler = handler.as_str();
        let in_flight = self
            .http
            .in_flight
            .get_or_create_owned(&HandlerLabels { handler });
        in_flight.inc();
        RequestInFlight {
            metrics: Arc::clone(self),
            in_flight,
            handler,
            since: Instant::now(),
        }
    }

    /// Counts an upload as open until the returned guard is dropped.
    #[must_use]
    pub fn upload_opened(&self) -> UploadOpen {
        self.uploads_open.inc();
        UploadOpen(self.uploads_open.clone())
    }

    /// Counts bytes of a blob that a client sent.
    pub fn upload_bytes_received(&self, bytes: u64) {
        self.upload_bytes.inc_by(bytes);
    }

    /// Counts a pull of a blob whose bytes are missing or damaged.
    pub fn damaged_read(&self) {
        self.damaged_reads.inc();
    }

    /// Counts a message that was refused. `actor` is the name of a type of actor.
    pub fn mailbox_full(&self, actor: &'static str) {
        self.mailbox_full
            .get_or_create(&ActorLabels { actor })
            .inc();
    }

    /// Exports the number of dropped lines of the log named `log`.
    pub fn show_dropped(&self, log: &'static str, dropped: Dropped) {
        lock(&self.sources.dropped).insert(log, dropped);
    }

    /// Sets the function that supplies the Raft status at each scrape.
    ///
    /// The Raft metrics are absent until this is called, and while `source` returns `None`.
    pub fn show_raft(&self, source: impl Fn() -> Option<RaftState> + Send + Sync + 'static) {
        *lock(&self.sources.raft) = Some(Arc::new(source));
    }

    /// Calls `source` at each scrape. A later source with the same `name` replaces it.
    pub fn set_source(
        &self,
        name: &'static str,
        source: impl Fn(&mut Scrape<'_>) -> fmt::Result + Send + Sync + 'static,
    ) {
        lock(&self.sources.features).insert(name, Arc::new(source));
    }

    /// Drops the components that scrapes read. They also report to these metrics, so neither would
    /// ever be dropped otherwise.
    pub fn clear_sources(&self) {
        lock(&self.sources.raft).take();
        lock(&self.sources.features).clear();
    }

    /// Encodes all metrics in the format of [`CONTENT_TYPE`].
    #[must_use]
    pub fn encode(&self) -> String {
        let mut text = String::new();
        if let Err(error) = text::encode(&mut text, &self.registry) {
            // The partial text lacks the `# EOF` line, so a scraper cannot mistake it for a
            // complete response.
            tracing::error!(%error, "cannot encode metrics");
        }
        text
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Metrics").finish_non_exhaustive()
    }
}

impl Http {
    fn register(registry: &mut Registry) -> Self {
        Self {
            in_flight: register_metric(
                registry,
                "registry_http_in_flight_requests",
                "HTTP requests in flight",
                Family::default(),
            ),
            requests: register_metric(
                registry,
                "registry_http_requests",
                "Completed HTTP requests",
                Family::default(),
            ),
            seconds: register_metric(
                registry,
                "registry_http_request_duration_seconds",
                "Duration of HTTP requests in seconds",
                Family::new_with_constructor(|| Histogram::new(REQUEST_SECONDS)),
            ),
            request_bytes: register_metric(
                registry,
                "registry_http_request_size_bytes",
                "Size of HTTP request bodies in bytes",
                Family::new_with_constructor(sizes),
            ),
            response_bytes: register_metric(
                registry,
                "registry_http_response_size_bytes",
                "Size of HTTP response bodies in bytes",
                Family::new_with_constructor(sizes),
            ),
        }
    }
}

fn sizes() -> Histogram {
    Histogram::new((0..SIZES).map(|doubled| 1024.0 * 2_f64.powi(doubled)))
}

/// Registers a metric and returns it.
fn register_metric<M: Metric + Clone>(
    registry: &mut Registry,
    name: &str,
    help: &str,
    metric: M,
) -> M {
    registry.register(name, help, metric.clone());
    metric
}

/// A guard that counts a request as in flight.
#[derive(Debug)]
pub struct RequestInFlight {
    metrics: Arc<Metrics>,
    in_flight: Gauge,
    handler: &'static str,
    since: Instant,
}

impl RequestInFlight {
    /// Counts the request and measures its duration and sizes.
    pub fn complete(self, completed: Completed) {
        let (http, handler) = (&self.metrics.http, self.handler);
        let took = self.since.elapsed();
        let (method, code) = (completed.method.as_str(), completed.status);
        let request = RequestLabels {
            handler,
            method,
            code,
        };
        http.requests.get_or_create(&request).inc();
        http.seconds
            .get_or_create(&MethodLabels { handler, method })
            .observe(took.as_secs_f64());
        http.request_bytes
            .get_or_create(&HandlerLabels { handler })
            .observe(completed.request_bytes as f64);
        http.response_bytes
            .get_or_create(&HandlerLabels { handler })
            .observe(completed.response_bytes as f64);
    }
}

impl Drop for RequestInFlight {
    fn drop(&mut self) {
        self.in_flight.dec();
    }
}

/// A guard that counts an upload as open on this node.
#[derive(Debug)]
pub struct UploadOpen(Gauge);

impl Drop for UploadOpen {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Observer for Metrics {
    fn observe(&self, driver: &'static str, action: Action, duration: Duration, outcome: Outcome) {
        let action = action.as_str();
        self.storage_seconds
            .get_or_create(&StorageLabels { driver, action })
            .observe(duration.as_secs_f64());
        if let Outcome::Failed(kind) = outcome {
            self.store_errors
                .get_or_create(&StoreErrorLabels { driver, kind })
                .inc();
        }
    }
}

type Source = Arc<dyn Fn(&mut Scrape<'_>) -> fmt::Result + Send + Sync>;
type RaftSource = Arc<dyn Fn() -> Option<RaftState> + Send + Sync>;

/// The sources that are queried at each scrape.
#[derive(Default)]
struct Sources {
    raft: Mutex<Option<RaftSource>>,
    features: Mutex<BTreeMap<&'static str, Source>>,
    dropped: Mutex<BTreeMap<&'static str, Dropped>>,
}

impl fmt::Debug for Sources {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Sources").finish_non_exhaustive()
    }
}

impl Collector for Sources {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut scrape = Scrape(encoder);
        let raft = lock(&self.raft).clone();
        if let Some(state) = raft.and_then(|source| source()) {
            scrape.raft(&state)?;
        }
        let features = lock(&self.features).clone();
        for source in features.values() {
            source(&mut scrape)?;
        }
        scrape.dropped(&lock(&self.dropped))?;
        scrape.process(&Process::read())
    }
}

/// An encoder for values that are computed at scrape time.
pub struct Scrape<'a>(DescriptorEncoder<'a>);

impl Scrape<'_> {
    fn raft(&mut self, state: &RaftState) -> fmt::Result {
        let gauges = [
            (
                "roadstead_raft_is_leader",
                "1 if this node is the Raft leader, otherwise 0",
                u64::from(state.is_leader),
            ),
            ("roadstead_raft_term", "Current Raft term", state.term),
            (
                "roadstead_raft_last_log_index",
                "Index of the last Raft log entry",
                state.last_log_index,
            ),
            (
                "roadstead_raft_last_applied_index",
                "Index of the last applied Raft log entry",
                state.last_applied_index,
            ),
            (
                "roadstead_raft_snapshot_index",
                "Index of the last Raft log entry in a snapshot",
                state.snapshot_index,
            ),
        ];
        for (name, help, value) in gauges {
            self.metric(name, help, &ConstGauge::new(value))?;
        }
        if let Some(expires) = state.certificate_expires {
            let name = "roadstead_cluster_certificate_expiry_seconds";
            let help = "Expiry of the peer certificate in seconds since the Unix epoch";
            self.metric(name, help, &ConstGauge::new(expires))?;
        }
        Ok(())
    }

    fn dropped(&mut self, dropped: &BTreeMap<&'static str, Dropped>) -> fmt::Result {
        if dropped.is_empty() {
            return Ok(());
        }
        let lines = Family::<LogLabels, Counter>::default();
        for (&log, dropped) in dropped {
            lines
                .get_or_create(&LogLabels { log })
                .inc_by(dropped.count());
        }
        let help = "Log lines dropped because the output was too slow";
        self.metric("roadstead_log_lines_dropped", help, &lines)
    }

    /// Writes the process metrics under the names that Prometheus client libraries use. Values that
    /// the system does not report are omitted.
    fn process(&mut self, process: &Process) -> fmt::Result {
        if let Some(seconds) = process.cpu_seconds {
            let help = "CPU time used in seconds";
            self.metric("process_cpu_seconds", help, &ConstCounter::new(seconds))?;
        }
        if let Some(seconds) = process.started_at_seconds {
            let help = "Process start time in seconds since the Unix epoch";
            self.metric(
                "process_start_time_seconds",
                help,
                &ConstGauge::new(seconds),
            )?;
        }
        let gauges = [
            (
                "process_resident_memory_bytes",
                "Resident memory in bytes",
                process.resident_bytes,
            ),
            (
                "process_open_fds",
                "Open file descriptors",
                process.open_fds,
            ),
            (
                "process_max_fds",
                "Limit on open file descriptors",
                process.max_fds,
            ),
        ];
        for (name, help, value) in gauges {
            if let Some(value) = value {
                self.metric(name, help, &ConstGauge::new(value))?;
            }
        }
        Ok(())
    }

    /// Writes one metric. `help` has no trailing period.
    pub fn metric(&mut self, name: &str, help: &str, metric: &impl EncodeMetric) -> fmt::Result {
        let kind = metric.metric_type();
        // The registry appends a period to help texts, but this path bypasses it.
        let help = format!("{help}.");
        metric.encode(self.0.encode_descriptor(name, &help, None, kind)?)
    }
}
