//! Replication metrics.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use roadstead_base::runtime::mutex::lock;
use roadstead_base::telemetry::metrics::{Metrics, Scrape};
use roadstead_proto::rpc::replication::RuleStatus;

use crate::Replicator;

type Labeled<M> = Family<Vec<(&'static str, String)>, M>;

/// What this process has done for one rule.
#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) bytes: Counter,
    actions: Mutex<BTreeMap<&'static str, u64>>,
}

impl Counters {
    pub(crate) fn count(&self, action: &'static str) {
        *lock(&self.actions).entry(action).or_default() += 1;
    }
}

impl Replicator {
    pub fn export_metrics(&self, metrics: &Metrics) {
        let this = self.clone();
        metrics.set_source("replication", move |scrape| {
            let status = this
                .metadata
                .read_local(|view| this.read_status(view))
                .unwrap_or_default();
            let rules = this.rules.get();
            let counters: Vec<_> = rules
                .iter()
                .map(|it| (it.config.name.as_str(), &it.route.counters))
                .collect();
            encode(scrape, &status, &counters)
        });
    }
}

fn encode(
    scrape: &mut Scrape<'_>,
    status: &[RuleStatus],
    counters: &[(&str, &Counters)],
) -> fmt::Result {
    if status.is_empty() {
        return Ok(());
    }
    let [lag, backlog, success] = <[Labeled<Gauge<u64, AtomicU64>>; 3]>::default();
    for rule in status {
        let labels = vec![("rule", rule.name.clone())];
        lag.get_or_create(&labels).set(rule.lag_ms / 1_000);
        backlog.get_or_create(&labels).set(rule.backlog);
        success
            .get_or_create(&labels)
            .set(rule.last_success_unix_ms / 1_000);
    }
    let [bytes, changes] = <[Labeled<Counter>; 2]>::default();
    for (name, counters) in counters {
        let rule = ("rule", (*name).to_owned());
        for action in ["copy", "repair", "delete", "keep", "fail"] {
            let count = lock(&counters.actions).get(action).copied().unwrap_or(0);
            changes
                .get_or_create(&vec![rule.clone(), ("action", action.to_owned())])
                .inc_by(count);
        }
        bytes
            .get_or_create(&vec![rule])
            .inc_by(counters.bytes.get());
    }
    let help = "Seconds that a rule's target has been behind; the same on every node";
    scrape.metric("roadstead_replication_lag_seconds", help, &lag)?;
    let help = "Events that a push rule has not processed; the same on every node";
    scrape.metric("roadstead_replication_backlog_events", help, &backlog)?;
    let help = "Unix time of the last reconciliation without failures";
    scrape.metric(
        "roadstead_replication_last_success_timestamp_seconds",
        help,
        &success,
    )?;
    let help = "Images that were copied, repaired, deleted, kept in a conflict, or failed";
    scrape.metric("roadstead_replication_changes", help, &changes)?;
    scrape.metric(
        "roadstead_replication_bytes",
        "Bytes of blobs copied",
        &bytes,
    )
}

pub fn sample_metrics(metrics: &Metrics) {
    metrics.set_source("replication", |scrape| {
        encode(
            scrape,
            &[RuleStatus::default()],
            &[("", &Counters::default())],
        )
    });
}
