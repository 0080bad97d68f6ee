//! The metrics of `roadstead verify`: the findings of the last verification that completed on this
//! node.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use roadstead_base::telemetry::metrics::{KindLabels, Metrics, Scrape};

use super::Report;

/// Records the result of a completed verification.
pub fn show_report(metrics: &Metrics, report: Report) {
    let at = SystemTime::now();
    metrics.set_source("verify", move |scrape| scrape_report(scrape, at, &report));
}

fn scrape_report(scrape: &mut Scrape<'_>, at: SystemTime, report: &Report) -> fmt::Result {
    let findings = Family::<KindLabels, Gauge>::default();
    for (kind, count) in [
        ("missing", report.missing),
        ("wrong_size", report.wrong_size),
        ("wrong_hash", report.wrong_hash),
        ("marked_before", report.marked_before),
        ("unreadable", report.unreadable),
        ("orphan", report.orphans),
    ] {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        findings.get_or_create(&KindLabels { kind }).set(count);
    }
    let help = "Problems found by the last verification on this node";
    scrape.metric("roadstead_verify_findings", help, &findings)?;
    let help = "End of the last verification in seconds since the Unix epoch";
    let at = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    let at = ConstGauge::new(at.as_secs_f64());
    scrape.metric("roadstead_verify_end_time_seconds", help, &at)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn last_verification_is_shown() {
        let metrics = Metrics::new();
        assert!(!metrics.encode().contains("roadstead_verify"));
        for missing in [9, 1] {
            show_report(
                &metrics,
                Report {
                    missing,
                    wrong_size: 2,
                    wrong_hash: 3,
                    marked_before: 6,
                    unreadable: 4,
                    orphans: 5,
                    ..Report::default()
                },
            );
        }
        let text = metrics.encode();
        let found = |line: &&str| line.starts_with("roadstead_verify_findings");
        let mut lines: Vec<_> = text.lines().filter(found).collect();
        lines.sort_unstable();
        expect![[r#"
            roadstead_verify_findings{kind="marked_before"} 6
            roadstead_verify_findings{kind="missing"} 1
            roadstead_verify_findings{kind="orphan"} 5
            roadstead_verify_findings{kind="unreadable"} 4
            roadstead_verify_findings{kind="wrong_hash"} 3
            roadstead_verify_findings{kind="wrong_size"} 2"#]]
        .assert_eq(&lines.join("\n"));
        assert!(
            text.contains("roadstead_verify_end_time_seconds 1"),
            "{text}"
        );
    }
}
