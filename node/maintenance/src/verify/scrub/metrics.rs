//! The metrics of the scrub and of repairs.

use std::fmt;
use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use roadstead_base::telemetry::metrics::{Metrics, Scrape};
use roadstead_proto::rpc::admin::ScrubStatus;

use super::Scrub;

type Labeled<M> = Family<[(&'static str, &'static str); 1], M>;

/// What this process has checked and repaired.
#[derive(Default)]
pub(crate) struct Counters {
    pub(super) bytes: Counter,
    pub(super) intact: Counter,
    pub(super) damaged: Counter,
    pub(super) unreadable: Counter,
    pub(crate) repaired: Counter,
    /// The blobs that are marked damaged now, by what needs them.
    pub(crate) in_images: Gauge<u64, AtomicU64>,
    pub(crate) in_trash: Gauge<u64, AtomicU64>,
}

impl Scrub {
    pub fn export_metrics(&self, metrics: &Metrics) {
        let this = self.clone();
        metrics.set_source("scrub", move |scrape| {
            encode(scrape, &this.status(), &this.counters)
        });
    }
}

fn encode(scrape: &mut Scrape<'_>, status: &ScrubStatus, counters: &Counters) -> fmt::Result {
    let checked = Labeled::<Counter>::default();
    for (result, count) in [
        ("intact", &counters.intact),
        ("damaged", &counters.damaged),
        ("unreadable", &counters.unreadable),
    ] {
        let labels = [("result", result)];
        checked.get_or_create(&labels).inc_by(count.get());
    }
    let damaged = Labeled::<Gauge<u64, AtomicU64>>::default();
    for (holder, count) in [
        ("image", &counters.in_images),
        ("trash", &counters.in_trash),
    ] {
        damaged
            .get_or_create(&[("holder", holder)])
            .set(count.get());
    }
    let help = "Blobs that this node's scrub checked";
    scrape.metric("roadstead_scrub_blobs", help, &checked)?;
    let help = "Bytes that this node's scrub checked";
    scrape.metric("roadstead_scrub_bytes", help, &counters.bytes)?;
    let help = "Share of the current scrub pass that is complete, from 0 to 1";
    let progress = ConstGauge::new(status.progress);
    scrape.metric("roadstead_scrub_progress_ratio", help, &progress)?;
    let help = "Seconds by which the current scrub pass exceeds `scrub.period`";
    let overdue = ConstGauge::new(status.overdue_ms / 1_000);
    scrape.metric("roadstead_scrub_overdue_seconds", help, &overdue)?;
    let help = "Unix time at which the last scrub pass ended, or 0";
    let completed = ConstGauge::new(status.completed_unix_ms / 1_000);
    scrape.metric("roadstead_scrub_end_time_seconds", help, &completed)?;
    let help = "Damaged blobs that an image needs, or that only the trash keeps";
    scrape.metric("roadstead_damaged_blobs", help, &damaged)?;
    let help = "Damaged blobs that this node replaced with a copy in the background";
    scrape.metric("roadstead_repaired_blobs", help, &counters.repaired)
}

pub fn sample_metrics(metrics: &Metrics) {
    metrics.set_source("scrub", |scrape| {
        encode(scrape, &ScrubStatus::default(), &Counters::default())
    });
}
