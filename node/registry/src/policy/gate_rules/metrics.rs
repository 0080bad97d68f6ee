//! Metrics of the pull gate.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use roadstead_base::telemetry::Metrics;
use serde::Serialize;

use super::Check;

/// The result of one check for a request. Of several rules, the greatest counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Passed,
    Attachment,
    Exempt,
    Audited,
    Waiting,
    Denied,
}

/// In the order of [`Outcome`].
const RESULTS: [&str; 6] = [
    "passed",
    "attachment",
    "exempt",
    "audited",
    "waiting",
    "denied",
];

#[derive(Debug, Clone, Default)]
pub struct Counters {
    checks: [[Counter; RESULTS.len()]; Check::ALL.len()],
    /// Signature verifications that were not served from the cache.
    pub verifications: Counter,
}

impl Counters {
    pub fn register(&self, metrics: &Metrics) {
        let counters = self.clone();
        metrics.set_source("gate", move |scrape| {
            let checks = Family::<[(&str, &str); 2], Counter>::default();
            let signatures = Family::<[(&str, &str); 1], Counter>::default();
            for check in Check::ALL {
                for (result, counter) in RESULTS.into_iter().zip(&counters.checks[check as usize]) {
                    let labels = [("check", check.as_str()), ("result", result)];
                    checks.get_or_create(&labels).inc_by(counter.get());
                    if check == Check::Signatures && result != "waiting" {
                        let result = if result == "passed" {
                            "verified"
                        } else {
                            result
                        };
                        let labels = [("result", result)];
                        signatures.get_or_create(&labels).inc_by(counter.get());
                    }
                }
            }
            let help = "Requests that matched a rule of the pull gate, by check and result";
            scrape.metric("roadstead_gate_checks", help, &checks)?;
            let help = "Manifest requests that matched a signature rule, by result";
            scrape.metric("roadstead_signature_checks", help, &signatures)?;
            let help = "Signature verifications that were not served from the cache";
            let verifications = &counters.verifications;
            scrape.metric("roadstead_signature_verifications", help, verifications)
        });
    }

    pub fn count(&self, check: Check, outcome: Outcome) {
        self.checks[check as usize][outcome as usize].inc();
    }
}

pub fn sample_metrics(metrics: &Metrics) {
    Counters::default().register(metrics);
}
