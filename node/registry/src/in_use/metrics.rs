//! Metrics of in-use sources.

use std::fmt;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use roadstead_base::telemetry::metrics::{Metrics, Scrape};
use roadstead_cluster::{Metadata, in_use, unix_ms};
use roadstead_proto::rpc::state::InUseSource;

type BySource = Family<Vec<(&'static str, String)>, Gauge>;

pub fn register(metrics: &Metrics, metadata: Metadata) {
    metrics.set_source("in use", move |scrape| {
        let sources = metadata.read_local(|view| in_use::sources(view));
        encode(scrape, sources.unwrap_or_default())
    });
}

fn encode(scrape: &mut Scrape<'_>, sources: Vec<(String, InUseSource)>) -> fmt::Result {
    if sources.is_empty() {
        return Ok(());
    }
    let [images, ages, silent] = <[BySource; 3]>::default();
    for (name, row) in sources {
        let labels = vec![("source", name)];
        let silence_ms = in_use::silence_ms(&row, unix_ms());
        images.get_or_create(&labels).set(row.images.cast_signed());
        ages.get_or_create(&labels)
            .set((silence_ms / 1_000).cast_signed());
        silent
            .get_or_create(&labels)
            .set(i64::from(silence_ms > row.silent_after_ms));
    }
    scrape.metric(
        "roadstead_in_use_images",
        "Digests that each in-use source protects",
        &images,
    )?;
    let help = "Time since the last report of each in-use source in seconds";
    scrape.metric("roadstead_in_use_report_age_seconds", help, &ages)?;
    let help = "1 if an in-use source has not reported within its `--silent-after`";
    scrape.metric("roadstead_in_use_source_silent", help, &silent)
}

pub fn sample_metrics(metrics: &Metrics) {
    metrics.set_source("in use", |scrape| encode(scrape, vec![Default::default()]));
}
