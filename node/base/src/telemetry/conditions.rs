//! The metric of conditions. Every node exports the whole list, so it covers nodes that are down.

use std::fmt;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use roadstead_cluster::Metadata;
use roadstead_cluster::resources::Snapshot;
use roadstead_proto::rpc::peer::Condition;

use super::metrics::{Metrics, Scrape};
use super::private::{PRIVATE, is_public};
use crate::conditions::catalog::IN_USE_REFUSED;
use crate::conditions::{CLUSTER, severity};

pub fn register(metrics: &Metrics, metadata: Metadata) {
    metrics.set_source("conditions", move |scrape| {
        let snapshot = metadata.resources().unwrap_or_default();
        encode(scrape, &snapshot, &metadata.board().facts().current)
    });
}

fn encode(scrape: &mut Scrape<'_>, snapshot: &Snapshot, conditions: &[Condition]) -> fmt::Result {
    let counts = Family::<[(&str, String); 4], Gauge>::default();
    let refused = Family::<[(&str, String); 1], Gauge>::default();
    for it in conditions {
        let node = (it.node != CLUSTER).then(|| it.node.to_string());
        let is_shown = it.project.is_empty() || is_public(snapshot, &it.project);
        let project = if is_shown { &it.project } else { PRIVATE };
        let labels = [
            ("name", it.name.clone()),
            ("severity", severity(it).to_owned()),
            ("node", node.unwrap_or_default()),
            ("project", project.to_owned()),
        ];
        counts.get_or_create(&labels).inc();
        if it.name == IN_USE_REFUSED.name {
            let labels = [("project", project.to_owned())];
            refused.get_or_create(&labels).inc();
        }
    }
    let help = "Number of current conditions in the cluster, as this node sees it";
    scrape.metric("roadstead_condition", help, &counts)?;
    let help = "Number of images in use that the pull gate refuses; `roadstead doctor` names them";
    scrape.metric("roadstead_in_use_refused", help, &refused)
}

pub fn sample_metrics(metrics: &Metrics) {
    metrics.set_source("conditions", |scrape| {
        let refused = Condition {
            name: IN_USE_REFUSED.name.to_owned(),
            ..Condition::default()
        };
        encode(scrape, &Snapshot::default(), &[refused])
    });
}
