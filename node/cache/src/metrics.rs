//! Cache metrics. Those that start with `registry_` have Distribution's names and labels.

use std::fmt;
use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use roadstead_base::telemetry::metrics::{Metrics, Scrape};

use crate::{Cache, Lookup};

pub(crate) type Kind = [(&'static str, &'static str); 1];
pub const BLOB: Kind = [("type", "blob")];
pub const MANIFEST: Kind = [("type", "manifest")];

#[derive(Default)]
pub struct Counters {
    requests: Family<Kind, Counter>,
    hits: Family<Kind, Counter>,
    misses: Family<Kind, Counter>,
    pulled_bytes: Family<Kind, Counter>,
    pushed_bytes: Family<Kind, Counter>,
    failures: Family<[(&'static str, String); 1], Counter>,
    stale: Counter,
    pub(crate) evicted: Counter,
    pub(crate) size: Gauge<u64, AtomicU64>,
}

impl Counters {
    pub fn served(&self, kind: Kind, lookup: Lookup, bytes: u64) {
        self.requests.get_or_create(&kind).inc();
        self.pushed_bytes.get_or_create(&kind).inc_by(bytes);
        self.hits
            .get_or_create(&kind)
            .inc_by(u64::from(lookup != Lookup::Fetched));
        self.stale.inc_by(u64::from(lookup == Lookup::Stale));
    }

    pub(crate) fn fetched(&self, kind: Kind, bytes: u64) {
        self.misses.get_or_create(&kind).inc();
        self.pulled_bytes.get_or_create(&kind).inc_by(bytes);
    }

    pub(crate) fn failed(&self, upstream: &str) {
        self.failures
            .get_or_create(&[("upstream", upstream.to_owned())])
            .inc();
    }

    fn encode(&self, scrape: &mut Scrape<'_>) -> fmt::Result {
        for (name, help, family) in [
            (
                "registry_proxy_requests",
                "Pulls from cached repositories",
                &self.requests,
            ),
            (
                "registry_proxy_hits",
                "Pulls that needed no download",
                &self.hits,
            ),
            (
                "registry_proxy_misses",
                "Downloads from upstreams",
                &self.misses,
            ),
            (
                "registry_proxy_pulled_bytes",
                "Bytes downloaded from upstreams",
                &self.pulled_bytes,
            ),
            (
                "registry_proxy_pushed_bytes",
                "Bytes in responses from cached repositories, excluding redirects",
                &self.pushed_bytes,
            ),
        ] {
            for kind in [BLOB, MANIFEST] {
                family.get_or_create(&kind).inc_by(0);
            }
            scrape.metric(name, help, family)?;
        }
        scrape.metric(
            "roadstead_proxy_failures",
            "Failed downloads and revalidations",
            &self.failures,
        )?;
        scrape.metric(
            "roadstead_proxy_stale_responses",
            "Tags served although the upstream did not confirm them",
            &self.stale,
        )?;
        scrape.metric(
            "roadstead_proxy_evicted_manifests",
            "Manifests evicted from the cache",
            &self.evicted,
        )?;
        scrape.metric(
            "roadstead_proxy_size_bytes",
            "Size of cached images in bytes; 0 on followers",
            &self.size,
        )
    }
}

impl Cache {
    pub fn export_metrics(&self, metrics: &Metrics) {
        let Self(state) = self.clone();
        metrics.set_source("proxy", move |scrape| {
            if state.links.get().is_empty() {
                return Ok(());
            }
            if !state.transfers.metadata().status().is_leader {
                state.counters.size.set(0);
            }
            state.counters.encode(scrape)
        });
    }
}

pub fn sample_metrics(metrics: &Metrics) {
    let counters = Counters::default();
    counters.failed("example.com");
    metrics.set_source("proxy", move |scrape| counters.encode(scrape));
}
