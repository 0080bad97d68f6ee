//! Reads the state of garbage collection for the admin API and the metrics.

use roadstead_base::integrity::ownership;
use roadstead_cluster::metadata::View;
use roadstead_cluster::{Metadata, garbage, read};
use roadstead_proto::rpc::state::Settings;

use super::limits::BACKLOG_COUNTED;
use super::options::Options;
use super::{BacklogSnapshot, CollectionError, Counts, Progress, SweepReport, Tools};

/// The state of garbage collection, as seen by one node.
#[derive(Debug, Clone)]
pub struct Status {
    /// Whether this node is the leader, and therefore the one that collects.
    pub is_leader: bool,
    /// Whether this node is configured as read-only.
    pub is_read_only: bool,
    /// The reason why a safety check has suspended collection, if one has.
    pub alarm: Option<String>,
    /// A description of the current phase.
    pub phase: &'static str,
    /// The configured `gc.rate`, in objects per second.
    pub rate: u32,
    /// The backlog of garbage.
    pub waits: BacklogSnapshot,
    /// The totals since this node started.
    pub counts: Counts,
    /// The report of this node's latest sweep.
    pub swept: Option<SweepReport>,
    /// The cluster settings, which include the ages and policies that collection uses.
    pub settings: Settings,
}

impl Status {
    pub(crate) async fn read(
        tools: &Tools,
        options: &Options,
        progress: &Progress,
    ) -> Result<Self, roadstead_cluster::Error> {
        let (waits, settings) = read_backlog(&tools.metadata).await?;
        let refusal = ownership::check_settings(&settings).err();
        let unverified = refusal.map(|refusal| CollectionError::from(refusal).to_string());
        Ok(Self {
            is_leader: tools.metadata.status().is_leader,
            is_read_only: options.is_read_only,
            alarm: tools.guard.alarm().or(unverified),
            phase: progress.phase().as_str(),
            rate: options.rate,
            waits,
            counts: progress.counts(),
            swept: progress.swept(),
            settings,
        })
    }
}

/// Reads the current backlog and the cluster settings.
pub(super) async fn read_backlog(
    metadata: &Metadata,
) -> Result<(BacklogSnapshot, Settings), roadstead_cluster::Error> {
    let query = |view: &dyn View| {
        let settings = read::settings(view)?.unwrap_or_default();
        let snapshot = BacklogSnapshot {
            backlog: garbage::backlog(view, BACKLOG_COUNTED)?,
            deletions: read::deletions(view, BACKLOG_COUNTED)?.len() as u64,
            now_ms: read::now_ms(view)?,
            is_paused: settings.collection_paused,
            is_verify_due: settings.verify_due,
        };
        Ok((snapshot, settings))
    };
    let (mut snapshot, settings) = metadata.read(query).await?;
    // The stored time is that of the last command, which may be old. Only the leader has the
    // current cluster time.
    if let Ok(now_ms) = metadata.cluster_time().await {
        snapshot.now_ms = snapshot.now_ms.max(now_ms);
    }
    Ok((snapshot, settings))
}
