//! Metrics of the scan queue. They describe the cluster, so every node reports the same values.

use std::fmt;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use roadstead_base::telemetry::metrics::{Metrics, Scrape};
use roadstead_cluster::{Metadata, scans, unix_ms};
use roadstead_proto::rpc::scans::Queue;

type Gauges = Family<Vec<(&'static str, String)>, Gauge>;

pub fn register(metrics: &Metrics, metadata: Metadata) {
    metrics.set_source("scanning", move |scrape| {
        match metadata.read_rows(|view| scans::status(view)) {
            Ok(Some(queue)) => encode(scrape, &queue),
            _ => Ok(()),
        }
    });
}

fn gauges<'a>(label: &'static str, values: impl IntoIterator<Item = (&'a str, u64)>) -> Gauges {
    let gauges = Gauges::default();
    for (name, value) in values {
        let labels = vec![(label, name.to_owned())];
        gauges.get_or_create(&labels).set(value.cast_signed());
    }
    gauges
}

fn encode(scrape: &mut Scrape<'_>, queue: &Queue) -> fmt::Result {
    let jobs = [
        ("waiting", scans::waiting(queue)),
        ("running", scans::running(queue)),
    ];
    let help = "Scan jobs in the cluster's queue, including retries";
    scrape.metric("roadstead_scan_jobs", help, &gauges("state", jobs))?;
    let images = [("scanned", queue.scanned), ("failed", queue.failed)];
    let help = "Images that have a verdict, and images whose last scan failed";
    scrape.metric("roadstead_scan_images", help, &gauges("result", images))?;
    let age = |then_ms: u64| unix_ms().saturating_sub(then_ms) / 1_000;
    let databases = || queue.databases.iter().map(|(name, it)| (name.as_str(), it));
    let built = databases().map(|(name, it)| (name, age(it.built_unix_ms)));
    let help = "Age of each scanner's vulnerability database in seconds";
    let built = gauges("scanner", built);
    scrape.metric("roadstead_scan_database_age_seconds", help, &built)?;
    let seen = databases().map(|(name, it)| (name, age(it.seen_unix_ms)));
    let help = "Time since a worker of each scanner last contacted the cluster in seconds";
    let seen = gauges("scanner", seen);
    scrape.metric("roadstead_scan_worker_silence_seconds", help, &seen)
}

pub fn sample_metrics(metrics: &Metrics) {
    let queue = Queue {
        databases: [Default::default()].into(),
        ..Queue::default()
    };
    metrics.set_source("scanning", move |scrape| encode(scrape, &queue));
}
