//! Metrics of the metadata archive.

use std::fmt;
use std::time::Duration;

use prometheus_client::metrics::gauge::ConstGauge;
use roadstead_base::telemetry::metrics::{Metrics, Scrape};
use roadstead_cluster::Metadata;

pub fn register(metrics: &Metrics, metadata: Metadata) {
    metrics.set_source("archive", move |scrape| {
        encode(scrape, metadata.archive_status().unwrap_or_default().lag_ms)
    });
}

fn encode(scrape: &mut Scrape<'_>, lag_ms: u64) -> fmt::Result {
    let help = "Age of the oldest unarchived metadata change in seconds; 0 on followers";
    let lag = ConstGauge::new(Duration::from_millis(lag_ms).as_secs_f64());
    scrape.metric("roadstead_archive_lag_seconds", help, &lag)
}

pub fn sample_metrics(metrics: &Metrics) {
    metrics.set_source("archive", |scrape| encode(scrape, 0));
}
