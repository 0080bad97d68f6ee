//! Renders a scrape that contains every metric as Markdown.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use regex::Regex;
use roadstead_base::telemetry::Dropped;
use roadstead_base::telemetry::metrics::{Completed, Handler, Method, Metrics, RaftState};
use roadstead_maintenance::gc::{BacklogSnapshot, CollectionState, SweepReport};
use roadstead_maintenance::verify::Report;
use roadstead_maintenance::verify::metrics::show_report;
use roadstead_storage::{Action, Observer, Outcome};

pub(super) const INTRODUCTION: &str = "\
Set `metrics.addr` to serve `/metrics`. With `http.debug.prometheus.enabled: true`, `http.debug.addr` serves them too.
Names that start with `registry_` match Distribution's.
A metric may be absent until its feature is configured or its event first occurs.
";

/// Records one sample of every metric. A feature that registers its own adds a call here.
fn sample() -> Arc<Metrics> {
    let metrics = Arc::new(Metrics::new());
    sample_core(&metrics);
    roadstead_maintenance::archive::metrics::sample_metrics(&metrics);
    roadstead_registry::blobs::blob_cache::metrics::sample_metrics(&metrics);
    roadstead_webhooks::metrics::sample_metrics(&metrics);
    roadstead_registry::in_use::metrics::sample_metrics(&metrics);
    roadstead_policy::metrics::sample_metrics(&metrics);
    roadstead_base::telemetry::cluster::sample_metrics(&metrics);
    roadstead_cache::metrics::sample_metrics(&metrics);
    roadstead_replication::metrics::sample_metrics(&metrics);
    roadstead_gate::scan_queue::metrics::sample_metrics(&metrics);
    roadstead_maintenance::verify::scrub::metrics::sample_metrics(&metrics);
    roadstead_sites::metrics::sample_metrics(&metrics);
    roadstead_auth::metrics::sample_metrics(&metrics);
    roadstead_registry::policy::gate_rules::metrics::sample_metrics(&metrics);
    roadstead_base::telemetry::conditions::sample_metrics(&metrics);
    roadstead_http::server::show_certificate_expiry(&metrics, || 0);
    metrics
}

fn sample_core(metrics: &Arc<Metrics>) {
    metrics.request_started(Handler::Base).complete(Completed {
        method: Method::Get,
        status: 200,
        request_bytes: 0,
        response_bytes: 0,
    });
    metrics.observe(
        "s3",
        Action::Delete,
        Duration::ZERO,
        Outcome::Failed("unavailable"),
    );
    metrics.mailbox_full("uploads");
    metrics.show_dropped("access", Dropped::default());
    metrics.show_raft(|| {
        Some(RaftState {
            certificate_expires: Some(0),
            ..RaftState::default()
        })
    });
    roadstead_maintenance::gc::metrics::show_collection(metrics, || CollectionState {
        waits: Some(BacklogSnapshot::default()),
        swept: Some(SweepReport::default()),
        ..CollectionState::default()
    });
    show_report(metrics, Report::default());
}

pub(super) fn render() -> String {
    let scrape = sample().encode();
    let label = Regex::new(r#"[{,](\w+)=""#).unwrap();
    let families = scrape.split("# HELP ").skip(1);
    let mut rows: Vec<_> = families.map(|family| row(family, &label)).collect();
    rows.sort_unstable();
    format!(
        "| Metric | Type | Labels | Description |\n|---|---|---|---|\n{}",
        rows.concat()
    )
}

fn row(family: &str, label: &Regex) -> String {
    let mut lines = family.lines();
    let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
    let (_, kind) = lines.next().unwrap().rsplit_once(' ').unwrap();
    assert!(
        lines.any(|line| line.starts_with(name)),
        "{name} has no sample to take its labels from"
    );
    let labels: BTreeSet<_> = label
        .captures_iter(family)
        .filter(|found| &found[1] != "le")
        .map(|found| format!("`{}`", &found[1]))
        .collect();
    let labels = Vec::from_iter(labels).join(", ");
    let suffix = match kind {
        "counter" => "_total",
        "info" => "_info",
        _ => "",
    };
    format!("| `{name}{suffix}` | {kind} | {labels} | {help} |\n")
}

/// Returns the source, without tests, of every file under `path` that uses the metrics library.
fn metric_sources(path: &Path) -> String {
    if path.file_stem().is_some_and(|stem| stem == "tests") {
        return String::new();
    }
    if path.is_dir() {
        let entries = fs::read_dir(path).unwrap();
        return entries
            .map(|entry| metric_sources(&entry.unwrap().path()))
            .collect();
    }
    let bytes = fs::read(path).unwrap();
    let text = String::from_utf8_lossy(&bytes);
    let code = text.split("mod tests {").take(1);
    code.filter(|code| code.contains("prometheus_client"))
        .collect()
}

#[test]
fn every_metric_in_the_source_is_sampled() {
    let source = metric_sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    let literal = Regex::new(r#""((?:roadstead|registry)_\w+)""#).unwrap();
    assert!(literal.is_match(&source));
    let scrape = sample().encode();
    for found in literal.captures_iter(&source) {
        let name = &found[1];
        assert!(
            scrape.contains(&format!("# HELP {name} ")),
            "{name} is missing from the reference; record it in `sample`"
        );
    }
}
