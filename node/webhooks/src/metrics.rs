//! Webhook metrics. Those that start with `registry_` have Distribution's names and labels.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use reqwest::StatusCode;
use roadstead_base::telemetry::metrics::{Metrics, Scrape};
use roadstead_base::telemetry::private::{PRIVATE, is_public};
use roadstead_cluster::resources::{PROJECT_SEPARATOR, project_of};
use roadstead_proto::rpc::resources::Kind;

use crate::{Backlog, Notifier, PULL_QUEUE};

type Labeled<M> = Family<Vec<(&'static str, String)>, M>;

/// What this process has done for one endpoint.
#[derive(Debug, Clone, Default)]
pub(crate) struct Counts {
    pub(crate) events: u64,
    /// Requests without a response.
    pub(crate) errors: u64,
    pub(crate) statuses: BTreeMap<StatusCode, u64>,
    pub(crate) dropped_pulls: u64,
}

impl Notifier {
    pub fn export_metrics(&self, metrics: &Metrics) {
        let notifier = self.clone();
        metrics.set_source("notifications", move |scrape| {
            encode(scrape, &notifier.sample())
        });
    }

    fn sample(&self) -> Vec<(Backlog, Counts)> {
        let is_leader = self.metadata.status().is_leader;
        let snapshot = self.metadata.resources().unwrap_or_default();
        let sample = |mut backlog: Backlog| {
            // Only the leader reports the shared backlog, so that a sum over nodes is correct.
            if !is_leader {
                (backlog.length, backlog.oldest_age_ms) = (0, 0);
            }
            let endpoint = self.find(&backlog.endpoint);
            let queued = endpoint.as_ref().map(|it| PULL_QUEUE - it.pulls.capacity());
            backlog.length += queued.unwrap_or(0) as u64;
            let counts = endpoint.map(|it| it.counts().clone());
            let project = project_of(Kind::Webhook, &backlog.endpoint);
            if project.is_some_and(|project| !is_public(&snapshot, project)) {
                // The separator tells alerts that these are the webhooks of projects.
                backlog.endpoint = format!("{PRIVATE}{PROJECT_SEPARATOR}");
            }
            (backlog, counts.unwrap_or_default())
        };
        let endpoints = self.endpoints.get();
        let backlogs = (self.metadata).read_local(|view| crate::backlog::read(view, &endpoints));
        backlogs
            .unwrap_or_default()
            .into_iter()
            .map(sample)
            .collect()
    }
}

fn encode(scrape: &mut Scrape<'_>, endpoints: &[(Backlog, Counts)]) -> fmt::Result {
    if endpoints.is_empty() {
        return Ok(());
    }
    let [events, statuses, dropped] = <[Labeled<Counter>; 3]>::default();
    let [pending, age] = <[Labeled<Gauge<u64, AtomicU64>>; 2]>::default();
    for (backlog, counts) in endpoints {
        let endpoint = ("endpoint", backlog.endpoint.clone());
        let add = |family: &Labeled<Counter>, label, value: &str, count| {
            let labels = vec![endpoint.clone(), (label, value.to_owned())];
            family.get_or_create(&labels).inc_by(count);
        };
        let (mut successes, mut failures) = (0, 0);
        for (status, count) in &counts.statuses {
            add(&statuses, "code", &status.to_string(), *count);
            if status.is_success() {
                successes += count;
            } else {
                failures += count;
            }
        }
        add(&events, "type", "Events", counts.events);
        add(&events, "type", "Successes", successes);
        add(&events, "type", "Failures", failures);
        add(&events, "type", "Errors", counts.errors);
        add(&dropped, "queue", "log", backlog.cursor.dropped);
        add(&dropped, "queue", "pull", counts.dropped_pulls);
        let labels = vec![endpoint];
        pending.get_or_create(&labels).inc_by(backlog.length);
        let oldest = age.get_or_create(&labels);
        oldest.set(oldest.get().max(backlog.oldest_age_ms / 1_000));
    }
    let help = "Webhook events, and requests that succeeded, were rejected or got no response";
    scrape.metric("registry_notifications_events", help, &events)?;
    let help = "Webhook responses by HTTP status";
    scrape.metric("registry_notifications_status", help, &statuses)?;
    let help = "Events that wait for delivery by this node";
    scrape.metric("registry_notifications_pending_total", help, &pending)?;
    let help = "Age of the oldest undelivered change in seconds; 0 on followers";
    scrape.metric(
        "roadstead_notifications_oldest_pending_age_seconds",
        help,
        &age,
    )?;
    let help = "Undelivered events dropped from the cluster's log or this node's pull queue";
    scrape.metric("roadstead_notifications_dropped", help, &dropped)
}

pub fn sample_metrics(metrics: &Metrics) {
    let counts = Counts {
        statuses: [(StatusCode::OK, 1)].into(),
        ..Counts::default()
    };
    let sample = [(Backlog::default(), counts)];
    metrics.set_source("notifications", move |scrape| encode(scrape, &sample));
}
