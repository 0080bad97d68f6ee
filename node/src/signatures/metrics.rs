//! Metrics of signature verification.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;

use crate::telemetry::Metrics;

/// The result of a manifest request that a rule matches. Of several, the greatest counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Verified,
    Attachment,
    Exempt,
    Audited,
    Denied,
}

/// In the order of [`Outcome`].
const LABELS: [&str; 5] = ["verified", "attachment", "exempt", "audited", "denied"];

#[derive(Debug, Clone)]
pub(super) struct Counters {
    checks: [Counter; LABELS.len()],
    verifications: Counter,
}

impl Counters {
    pub(super) fn register(metrics: &Metrics) -> Self {
        let checks = Family::<[(&'static str, &'static str); 1], Counter>::default();
        let verifications: Counter = Counter::default();
        let counters = Self {
            checks: LABELS.map(|label| checks.get_or_create(&[("result", label)]).clone()),
            verifications: verifications.clone(),
        };
        metrics.set_source("signatures", move |scrape| {
            let help = "Manifest requests that matched a signature rule, by result";
            scrape.metric("roadstead_signature_checks", help, &checks)?;
            let help = "Signature verifications that were not served from the cache";
            scrape.metric("roadstead_signature_verifications", help, &verifications)
        });
        counters
    }

    pub(super) fn count(&self, outcome: Outcome) {
        self.checks[outcome as usize].inc();
    }

    pub(super) fn count_verification(&self) {
        self.verifications.inc();
    }
}

#[cfg(test)]
pub(crate) fn sample_metrics(metrics: &Metrics) {
    Counters::register(metrics);
}
