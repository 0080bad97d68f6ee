//! Renders a scrape that contains every metric as Markdown.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use regex::Regex;
use roadstead_storage::{Action, Observer, Outcome};

use crate::base::telemetry::Dropped;
use crate::base::telemetry::metrics::{Completed, Handler, Method, Metrics, RaftState};
use crate::maintenance::gc::CollectionState;
use crate::maintenance::gc::{BacklogSnapshot, SweepReport};
use crate::maintenance::verify::Report;

pub(super) const INTRODUCTION: &str = "\
Set `metrics.addr` to serve `/metrics`. With `http.debug.prometheus.enabled: true`, `http.debug.addr` serves them too.
Names that start with `registry_` match Distribution's.
A metric may be absent until its feature is configured or its event first occurs.
";

/// Records one sample of every metric. A feature that registers its own adds a call here.
fn sample() -> Arc<Metrics> {
    let metrics = Arc::new(Metrics::new());
    sample_core(&metrics);
    crate::maintenance::archive::metrics::sample_metrics(&metrics);
    crate::content::blob_cache::metrics::sample_metrics(&metrics);
    crate::exchange::notifications::metrics::sample_metrics(&metrics);
    crate::content::in_use::metrics::sample_metrics(&metrics);
    crate::maintenance::repository_policy::metrics::sample_metrics(&metrics);
    crate::base::telemetry::cluster::sample_metrics(&metrics);
    crate::exchange::pull_through::metrics::sample_metrics(&metrics);
    crate::exchange::replication::metrics::sample_metrics(&metrics);
    crate::supply_chain::scan_queue::metrics::sample_metrics(&metrics);
    crate::maintenance::verify::scrub::metrics::sample_metrics(&metrics);
    crate::manage::sites::metrics::sample_metrics(&metrics);
    crate::auth::metrics::sample_metrics(&metrics);
    crate::content::gate_rules::metrics::sample_metrics(&metrics);
    crate::base::telemetry::conditions::sample_metrics(&metrics);
    metrics.show_certificate_expiry(|| 0);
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
    metrics.show_collection(|| CollectionState {
        waits: Some(BacklogSnapshot::default()),
        swept: Some(SweepReport::default()),
        ..CollectionState::default()
    });
    metrics.verified(Report::default());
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
    let source = metric_sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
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
