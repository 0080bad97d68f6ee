//! Quota and retention metrics.

use std::fmt;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use roadstead_base::telemetry::metrics::{Metrics, Scrape};
use roadstead_base::telemetry::private::{PRIVATE, is_in_private_project};
use roadstead_cluster::resources::Snapshot;
use roadstead_cluster::usage;
use roadstead_cluster::usage::Usage;
use roadstead_proto::rpc::state::PrefixUsage;

use crate::Policies;

type ByPrefix = Family<Vec<(&'static str, String)>, Gauge>;

/// What the workers of this node report.
#[derive(Debug, Clone, Default)]
pub(crate) struct Counts {
    pub(crate) removed_tags: Counter,
    pub(crate) file_invalid: Gauge,
}

impl Policies {
    pub fn export_metrics(&self, metrics: &Metrics) {
        let (metadata, counts) = (self.metadata.clone(), self.counts.clone());
        metrics.set_source("policies", move |scrape| {
            if !metadata.status().is_leader {
                counts.file_invalid.set(0);
            }
            let quotas = metadata.read_local(|view| usage::quotas(view));
            let shown = match (quotas, metadata.resources()) {
                (Ok(quotas), Ok(snapshot)) => without_private_names(&snapshot, quotas),
                _ => Vec::new(),
            };
            encode(scrape, &counts, shown)
        });
    }
}

/// Of the quotas in projects that are not public, keeps only the fullest, which an alert needs.
fn without_private_names(
    snapshot: &Snapshot,
    mut quotas: Vec<(String, PrefixUsage)>,
) -> Vec<(String, PrefixUsage)> {
    let private = quotas.extract_if(.., |(prefix, _)| is_in_private_project(snapshot, prefix));
    let fullest = private.map(|(_, row)| row).max_by_key(|row| {
        let used = u128::from(Usage::from(*row).used);
        (used << u64::BITS) / u128::from(row.limit().max(1))
    });
    quotas.extend(fullest.map(|row| (PRIVATE.to_owned(), row)));
    quotas
}

fn encode(
    scrape: &mut Scrape<'_>,
    counts: &Counts,
    quotas: Vec<(String, PrefixUsage)>,
) -> fmt::Result {
    let help = "Tags removed by retention runs on this node";
    scrape.metric(
        "roadstead_retention_removed_tags",
        help,
        &counts.removed_tags,
    )?;
    let help = "1 on the leader while policy.file cannot be loaded";
    scrape.metric("roadstead_policy_file_invalid", help, &counts.file_invalid)?;
    if quotas.is_empty() {
        return Ok(());
    }
    let [used, limits] = <[ByPrefix; 2]>::default();
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    for (prefix, row) in quotas {
        let labels = vec![("prefix", prefix)];
        used.get_or_create(&labels)
            .set(signed(Usage::from(row).used));
        limits.get_or_create(&labels).set(signed(row.limit()));
    }
    scrape.metric(
        "roadstead_quota_used_bytes",
        "Usage of each quota in bytes",
        &used,
    )?;
    scrape.metric(
        "roadstead_quota_limit_bytes",
        "Limit of each quota in bytes",
        &limits,
    )
}

pub fn sample_metrics(metrics: &Metrics) {
    metrics.set_source("policies", |scrape| {
        encode(scrape, &Counts::default(), vec![Default::default()])
    });
}
