//! The metric of conditions. Every node exports the whole list, so it covers nodes that are down.

use std::fmt;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use roadstead_cluster::conditions::Board;
use roadstead_proto::rpc::peer::Condition;

use super::metrics::{Metrics, Scrape};
use crate::base::conditions::{CLUSTER, severity};

pub(crate) fn register(metrics: &Metrics, board: Board) {
    metrics.set_source("conditions", move |scrape| {
        encode(scrape, &board.facts().current)
    });
}

fn encode(scrape: &mut Scrape<'_>, conditions: &[Condition]) -> fmt::Result {
    let counts = Family::<[(&str, String); 4], Gauge>::default();
    for it in conditions {
        let node = (it.node != CLUSTER).then(|| it.node.to_string());
        let labels = [
            ("name", it.name.clone()),
            ("severity", severity(it).to_owned()),
            ("node", node.unwrap_or_default()),
            // The encoder escapes nothing.
            ("project", it.project.replace(['"', '\\', '\n'], "_")),
        ];
        counts.get_or_create(&labels).inc();
    }
    let help = "Number of current conditions in the cluster, as this node sees it";
    scrape.metric("roadstead_condition", help, &counts)
}

#[cfg(test)]
pub(crate) fn sample_metrics(metrics: &Metrics) {
    metrics.set_source("conditions", |scrape| {
        encode(scrape, &[Condition::default()])
    });
}
