//! Garbage collection metrics. Each node counts the work that it did, which is mostly the leader.
//! The backlog belongs to the cluster, and every node reports it.

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use roadstead_base::telemetry::metrics::{KindLabels, Metrics, Scrape};

use super::{BacklogSnapshot, Counts, SweepReport};

/// The values that a node's garbage collection metrics report.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CollectionState {
    /// The totals since the node started.
    pub counts: Counts,
    /// The most recently measured backlog, or `None` before the first measurement.
    pub waits: Option<BacklogSnapshot>,
    /// The report of this node's latest sweep.
    pub swept: Option<SweepReport>,
    /// Whether the store was found not to belong to this cluster.
    pub is_alarmed: bool,
}

/// A gauge of fractional seconds, labelled by kind.
type Seconds = Family<KindLabels, Gauge<f64, AtomicU64>>;

/// Reports the garbage collection state that `source` returns at each scrape.
pub fn show_collection(
    metrics: &Metrics,
    source: impl Fn() -> CollectionState + Send + Sync + 'static,
) {
    metrics.set_source("gc", move |scrape| scrape_collection(scrape, &source()));
}

fn scrape_collection(scrape: &mut Scrape<'_>, state: &CollectionState) -> fmt::Result {
    scrape_collected(scrape, &state.counts)?;
    if let Some(waits) = &state.waits {
        scrape_waits(scrape, waits)?;
    }
    if let Some(swept) = &state.swept {
        scrape_swept(scrape, swept)?;
    }
    let help = "Fraction of gc.rate in effect; always 1";
    scrape.metric("roadstead_gc_pace_factor", help, &ConstGauge::new(1.0))?;
    let help = "Whether the store marker is missing or belongs to another cluster (1) or not (0)";
    let alarm = ConstGauge::new(u64::from(state.is_alarmed));
    scrape.metric("roadstead_gc_store_alarm", help, &alarm)
}

fn scrape_collected(scrape: &mut Scrape<'_>, counts: &Counts) -> fmt::Result {
    let collected = Family::<KindLabels, Counter>::default();
    for (kind, count) in [
        ("uploads", counts.uploads),
        ("manifests", counts.manifests),
        ("links", counts.links),
        ("objects", counts.objects),
        ("orphans", counts.orphans),
        ("leftovers", counts.leftovers),
    ] {
        collected.get_or_create(&KindLabels { kind }).inc_by(count);
    }
    let help = "Number of items removed by garbage collection, by kind";
    scrape.metric("roadstead_gc_collected", help, &collected)?;
    let help = "Size of the objects deleted by garbage collection in bytes";
    let bytes = ConstCounter::new(counts.bytes);
    scrape.metric("roadstead_gc_collected_bytes", help, &bytes)?;
    let help = "Number of failed object deletes; they are retried";
    let failures = ConstCounter::new(counts.failures);
    scrape.metric("roadstead_gc_delete_failures", help, &failures)
}

fn scrape_waits(scrape: &mut Scrape<'_>, waits: &BacklogSnapshot) -> fmt::Result {
    let (waiting, oldest) = (Family::<KindLabels, Gauge>::default(), Seconds::default());
    let backlog = &waits.backlog;
    for (kind, queue) in [
        ("links", backlog.links),
        ("objects", backlog.objects),
        ("manifests", backlog.manifests),
    ] {
        let count = i64::try_from(queue.count).unwrap_or(i64::MAX);
        waiting.get_or_create(&KindLabels { kind }).set(count);
        let since_ms = queue.oldest_ms.unwrap_or(waits.now_ms);
        let age = Duration::from_millis(waits.now_ms.saturating_sub(since_ms));
        oldest
            .get_or_create(&KindLabels { kind })
            .set(age.as_secs_f64());
    }
    let help = "Number of items queued for garbage collection, by kind, counted up to 10000";
    scrape.metric("roadstead_gc_waiting", help, &waiting)?;
    let help = "Time in seconds that the oldest link has been overdue, or the oldest object or \
                manifest has been queued";
    scrape.metric("roadstead_gc_oldest_seconds", help, &oldest)?;
    let help = "Number of repository and manifest deletions in progress, counted up to 10000";
    let deletions = ConstGauge::new(waits.deletions);
    scrape.metric("roadstead_deletions_unfinished", help, &deletions)?;
    let help = "Whether garbage collection is paused (1) or not (0)";
    let paused = ConstGauge::new(u64::from(waits.is_paused));
    scrape.metric("roadstead_gc_paused", help, &paused)?;
    let help = "Whether garbage collection is waiting for `roadstead verify` (1) or not (0)";
    let due = ConstGauge::new(u64::from(waits.is_verify_due));
    scrape.metric("roadstead_gc_verify_due", help, &due)
}

fn scrape_swept(scrape: &mut Scrape<'_>, swept: &SweepReport) -> fmt::Result {
    let started = Duration::from_millis(swept.started_at_unix_ms);
    let gauges = [
        (
            "roadstead_gc_sweep_start_time_seconds",
            "Start of the last orphan sweep in seconds since the Unix epoch",
            started.as_secs_f64(),
        ),
        (
            "roadstead_gc_sweep_duration_seconds",
            "Duration of the last orphan sweep in seconds",
            swept.duration.as_secs_f64(),
        ),
        (
            "roadstead_gc_sweep_orphans",
            "Number of orphaned objects found by the last sweep",
            swept.orphans as f64,
        ),
        (
            "roadstead_gc_sweep_leftovers",
            "Number of leftover partial writes found by the last sweep",
            swept.leftovers as f64,
        ),
        (
            "roadstead_gc_sweep_failed",
            "Whether the last orphan sweep failed (1) or not (0)",
            f64::from(u8::from(swept.error.is_some())),
        ),
    ];
    for (name, help, value) in gauges {
        scrape.metric(name, help, &ConstGauge::new(value))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use expect_test::expect;
    use roadstead_cluster::garbage::{Backlog, Waiting};

    use super::*;

    #[test]
    fn reports_every_collection_metric() {
        let waiting = |count, oldest_ms| Waiting { count, oldest_ms };
        let state = CollectionState {
            counts: Counts {
                uploads: 1,
                manifests: 2,
                links: 3,
                objects: 4,
                bytes: 5,
                orphans: 6,
                leftovers: 7,
                failures: 8,
            },
            waits: Some(BacklogSnapshot {
                backlog: Backlog {
                    // The hold has not expired yet.
                    links: waiting(9, Some(12_000)),
                    objects: waiting(10, Some(500)),
                    manifests: waiting(0, None),
                },
                deletions: 15,
                now_ms: 10_000,
                is_paused: true,
                is_verify_due: true,
            }),
            swept: Some(SweepReport {
                started_at_unix_ms: 1_500,
                duration: Duration::from_millis(2_500),
                objects: 11,
                orphans: 12,
                leftovers: 13,
                refused: 0,
                foreign: 14,
                error: Some("the store is gone".to_owned()),
            }),
            is_alarmed: true,
        };
        let metrics = Arc::new(Metrics::new());
        show_collection(&metrics, move || state.clone());
        let text = metrics.encode();
        let shown = ["roadstead_gc", "roadstead_deletions"];
        let is_shown = |line: &&str| shown.iter().any(|name| line.starts_with(name));
        let lines = text.lines().filter(is_shown);
        // The samples of one metric are encoded in arbitrary order.
        let mut lines: Vec<_> = lines.collect();
        lines.sort_unstable();
        expect![[r#"
            roadstead_deletions_unfinished 15
            roadstead_gc_collected_bytes_total 5
            roadstead_gc_collected_total{kind="leftovers"} 7
            roadstead_gc_collected_total{kind="links"} 3
            roadstead_gc_collected_total{kind="manifests"} 2
            roadstead_gc_collected_total{kind="objects"} 4
            roadstead_gc_collected_total{kind="orphans"} 6
            roadstead_gc_collected_total{kind="uploads"} 1
            roadstead_gc_delete_failures_total 8
            roadstead_gc_oldest_seconds{kind="links"} 0.0
            roadstead_gc_oldest_seconds{kind="manifests"} 0.0
            roadstead_gc_oldest_seconds{kind="objects"} 9.5
            roadstead_gc_pace_factor 1.0
            roadstead_gc_paused 1
            roadstead_gc_store_alarm 1
            roadstead_gc_sweep_duration_seconds 2.5
            roadstead_gc_sweep_failed 1.0
            roadstead_gc_sweep_leftovers 13.0
            roadstead_gc_sweep_orphans 12.0
            roadstead_gc_sweep_start_time_seconds 1.5
            roadstead_gc_verify_due 1
            roadstead_gc_waiting{kind="links"} 9
            roadstead_gc_waiting{kind="manifests"} 0
            roadstead_gc_waiting{kind="objects"} 10"#]]
        .assert_eq(&lines.join("\n"));
    }
}
