//! The metric of conditions. Every node exports the whole list, so it covers nodes that are down.

use std::fmt;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use roadstead_cluster::conditions::Board;
use roadstead_proto::rpc::peer::Condition;

use super::metrics::{Metrics, Scrape};
use crate::base::conditions::catalog::IN_USE_REFUSED;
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
            ("project", label(&it.project)),
        ];
        counts.get_or_create(&labels).inc();
    }
    let help = "Number of current conditions in the cluster, as this node sees it";
    scrape.metric("roadstead_condition", help, &counts)?;

    let refused = Family::<[(&str, String); 3], Gauge>::default();
    for it in conditions
        .iter()
        .filter(|it| it.name == IN_USE_REFUSED.name)
    {
        let labels = [
            ("image", label(&it.key)),
            ("project", label(&it.project)),
            ("cause", label(&it.cause)),
        ];
        refused.get_or_create(&labels).set(1);
    }
    let help = "1 for each image in use that the pull gate refuses. The cause names its workloads and the rule";
    scrape.metric("roadstead_in_use_refused", help, &refused)
}

/// The encoder escapes nothing.
fn label(text: &str) -> String {
    text.replace(['"', '\\', '\n'], "_")
}

#[cfg(test)]
pub(crate) fn sample_metrics(metrics: &Metrics) {
    metrics.set_source("conditions", |scrape| {
        let refused = Condition {
            name: IN_USE_REFUSED.name.to_owned(),
            ..Condition::default()
        };
        encode(scrape, &[refused])
    });
}
