//! Metrics about Raft's health, the data directory and the amount of stored content.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::{LatencyObserver, Metadata, Statistics};
use roadstead_proto::rpc::peer::{Authentication, NodeStatus};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::metrics::{Metrics, Scrape};
use crate::runtime::task::{SpawnBoxed, spawn_blocking};

/// Blob records read in one step of the usage scan.
const USAGE_PAGE_ROWS: usize = 1_000;

/// The delay after a usage scan, as a multiple of its duration: scans use at most 1% of a core.
const USAGE_DELAY_FACTOR: u32 = 100;

/// Registers the metrics and starts the task that totals the stored blobs.
pub fn register(metrics: &Metrics, metadata: Metadata, runtime: &Handle) {
    let latencies = Arc::new(Latencies::new());
    metadata.observe_latency(Arc::<Latencies>::clone(&latencies));
    let (scraped, scrapes) = watch::channel(());
    let (totals, usage) = watch::channel(None);
    runtime.spawn_boxed(track_usage(metadata.clone(), scrapes, totals));
    metrics.set_source("cluster", move |scrape| {
        scraped.send_replace(());
        encode_raft(scrape, metadata.statistics())?;
        encode_node(scrape, &metadata.describe(), metadata.feature_level().ok())?;
        latencies.encode(scrape)?;
        let usage = *usage.borrow();
        usage.map_or(Ok(()), |usage| usage.encode(scrape))
    });
}

fn gauge(scrape: &mut Scrape<'_>, name: &str, help: &str, value: u64) -> fmt::Result {
    scrape.metric(name, help, &ConstGauge::new(value))
}

fn encode_raft(scrape: &mut Scrape<'_>, raft: Statistics) -> fmt::Result {
    let help = "Whether this node recently heard from a leader or, as the leader, from a quorum";
    gauge(
        scrape,
        "roadstead_raft_has_leader",
        help,
        raft.has_leader.into(),
    )?;
    let help = "Index of the last log entry known to be committed";
    gauge(
        scrape,
        "roadstead_raft_committed_index",
        help,
        raft.committed_index,
    )?;
    let help = "Number of committed log entries that this node has not applied";
    gauge(
        scrape,
        "roadstead_raft_apply_lag_entries",
        help,
        raft.apply_lag,
    )?;
    let help = "Number of voting members";
    gauge(scrape, "roadstead_raft_voters", help, raft.voters)?;
    let help = "Number of elections that this node has started";
    scrape.metric(
        "roadstead_raft_elections",
        help,
        &ConstCounter::new(raft.elections),
    )?;
    let help = "Number of leader changes that this node has seen";
    scrape.metric(
        "roadstead_raft_leader_changes",
        help,
        &ConstCounter::new(raft.leader_changes),
    )?;
    let peers = Family::<[(&str, String); 1], Gauge>::default();
    for (address, is_reachable) in raft.peers {
        peers
            .get_or_create(&[("peer", address)])
            .set(is_reachable.into());
    }
    let help = "Whether the peer recently responded to the leader; exported by the leader only";
    scrape.metric("roadstead_raft_peer_reachable", help, &peers)
}

fn encode_node(scrape: &mut Scrape<'_>, node: &NodeStatus, level: Option<u64>) -> fmt::Result {
    if let Some(level) = level {
        gauge(
            scrape,
            "roadstead_feature_level",
            "Feature level of the cluster",
            level,
        )?;
    }
    let reloads = Family::<[(&str, String); 1], Gauge>::default();
    for reload in &node.reloads {
        let has_failed = !reload.error.is_empty();
        reloads
            .get_or_create(&[("setting", reload.setting.clone())])
            .set(has_failed.into());
    }
    let help = "1 while a changed file is invalid";
    scrape.metric("roadstead_reload_failed", help, &reloads)?;
    let help = "1 if this node serves nothing because it lacks the cluster's authentication";
    let is_missing = node.authentication() == Authentication::Missing;
    gauge(scrape, "roadstead_auth_missing", help, is_missing.into())?;
    // Zero means that the file system does not report its size.
    if node.disk_bytes > 0 {
        let help = "Free space on the file system of the data directory in bytes";
        gauge(
            scrape,
            "roadstead_data_directory_free_bytes",
            help,
            node.disk_free_bytes,
        )?;
        let help = "Size of the file system of the data directory in bytes";
        gauge(
            scrape,
            "roadstead_data_directory_capacity_bytes",
            help,
            node.disk_bytes,
        )?;
    }
    Ok(())
}

#[derive(Debug)]
struct Latencies {
    proposal: Histogram,
    fsync: Histogram,
    apply: Histogram,
}

impl Latencies {
    fn new() -> Self {
        // From 0.25 ms to 16 s.
        let histogram = || Histogram::new(exponential_buckets(0.000_25, 2.0, 17));
        Self {
            proposal: histogram(),
            fsync: histogram(),
            // From 0.3 ms to 20 s, with a bound at the 20 ms that a step should stay within.
            apply: Histogram::new(exponential_buckets(0.000_312_5, 2.0, 17)),
        }
    }

    fn encode(&self, scrape: &mut Scrape<'_>) -> fmt::Result {
        let help = "Duration of metadata writes proposed by this node in seconds";
        scrape.metric(
            "roadstead_raft_proposal_duration_seconds",
            help,
            &self.proposal,
        )?;
        let help = "Duration of applying one batch of Raft log entries in seconds";
        scrape.metric("roadstead_raft_apply_duration_seconds", help, &self.apply)?;
        let help = "Duration of Raft log fsync calls in seconds";
        scrape.metric("roadstead_raft_fsync_duration_seconds", help, &self.fsync)
    }
}

impl LatencyObserver for Latencies {
    fn proposal(&self, duration: Duration) {
        self.proposal.observe(duration.as_secs_f64());
    }

    fn fsync(&self, duration: Duration) {
        self.fsync.observe(duration.as_secs_f64());
    }

    fn apply(&self, duration: Duration) {
        self.apply.observe(duration.as_secs_f64());
    }
}

/// Totals over all distinct blobs.  They come from a scan.
#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    blobs: u64,
    bytes: u64,
}

impl Usage {
    async fn scan(metadata: &Metadata) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let mut usage = Self::default();
        let mut from = Vec::new();
        loop {
            let metadata = metadata.clone();
            let page = spawn_blocking(move || {
                metadata.read_local(|view| view.rows(&keys::blobs(), &from, USAGE_PAGE_ROWS))
            });
            let page = page.await??;
            let Some((last, _)) = page.last() else {
                return Ok(usage);
            };
            from = keys::after(last);
            usage.blobs += page.len() as u64;
            usage.bytes += page.iter().map(|(_, blob)| blob.size).sum::<u64>();
        }
    }

    fn encode(self, scrape: &mut Scrape<'_>) -> fmt::Result {
        let help = "Number of distinct blobs in the registry, as of the last background scan";
        gauge(scrape, "roadstead_stored_blobs", help, self.blobs)?;
        let help = "Total size of distinct blobs in bytes, as of the last background scan";
        gauge(scrape, "roadstead_stored_bytes", help, self.bytes)
    }
}

/// Scans at startup and again after each scrape, so that an unmonitored node stays idle.
async fn track_usage(
    metadata: Metadata,
    mut scrapes: watch::Receiver<()>,
    totals: watch::Sender<Option<Usage>>,
) {
    loop {
        let started = Instant::now();
        let usage = Usage::scan(&metadata).await;
        let usage = usage.inspect_err(|error| tracing::warn!(%error, "blob usage scan failed"));
        totals.send_replace(usage.ok());
        tokio::time::sleep(started.elapsed() * USAGE_DELAY_FACTOR).await;
        if scrapes.changed().await.is_err() {
            return;
        }
    }
}

/// Records one sample of each metric, for the generated reference.
pub fn sample_metrics(metrics: &Metrics) {
    metrics.set_source("cluster", |scrape| {
        let mut raft = Statistics::default();
        raft.peers.push(("node2:7400".to_owned(), true));
        encode_raft(scrape, raft)?;
        let node = NodeStatus {
            disk_bytes: 1,
            reloads: vec![Default::default()],
            ..NodeStatus::default()
        };
        encode_node(scrape, &node, Some(1))?;
        Latencies::new().encode(scrape)?;
        Usage::default().encode(scrape)
    });
}
