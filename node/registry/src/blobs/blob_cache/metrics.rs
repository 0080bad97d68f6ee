//! Metrics of the blob cache.

use std::fmt;

use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::gauge::ConstGauge;
use roadstead_base::telemetry::metrics::{Metrics, Scrape};
use roadstead_proto::rpc::admin::NodeCache;

use super::BlobCache;

#[derive(Default)]
pub(super) struct Counters {
    pub(super) hits: Counter,
    pub(super) misses: Counter,
    pub(super) evictions: Counter,
    pub(super) errors: Counter,
}

pub fn register(metrics: &Metrics, cache: BlobCache) {
    metrics.set_source("blob cache", move |scrape| encode(scrape, &cache.status()));
}

fn encode(scrape: &mut Scrape<'_>, status: &NodeCache) -> fmt::Result {
    for (name, help, value) in [
        (
            "roadstead_blob_cache_hits",
            "Blob reads served from the node's disk or from another request's download",
            status.hits,
        ),
        (
            "roadstead_blob_cache_misses",
            "Blob reads that the blob cache passed to the store",
            status.misses,
        ),
        (
            "roadstead_blob_cache_evictions",
            "Blobs evicted from the blob cache for lack of space",
            status.evictions,
        ),
        (
            "roadstead_blob_cache_errors",
            "Disk errors and damaged files in the blob cache",
            status.errors,
        ),
    ] {
        scrape.metric(name, help, &ConstCounter::new(value))?;
    }
    for (name, help, value) in [
        (
            "roadstead_blob_cache_size_bytes",
            "Size of the blob cache in bytes",
            status.size,
        ),
        (
            "roadstead_blob_cache_capacity_bytes",
            "Size in bytes that the configuration and free space allow the blob cache",
            status.capacity,
        ),
    ] {
        scrape.metric(name, help, &ConstGauge::new(value.cast_signed()))?;
    }
    Ok(())
}

pub fn sample_metrics(metrics: &Metrics) {
    register(metrics, BlobCache::default());
}
