//! Records when manifests were last pulled. A pull only adds to an in-memory set, which a background
//! task writes in batches.

use roadstead_cluster::boxed;
use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use roadstead_base::conditions::Job;
use roadstead_base::runtime::mutex::lock;
use roadstead_base::runtime::polling::next_poll;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Error, Metadata, activity, milliseconds};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{ManifestName, RecordPulls};

use crate::blobs::blob_pulls::BlobPulls;
use crate::limits::{PULLS_FLUSH_INTERVAL, PULLS_PENDING_MAX, PULLS_PER_COMMAND};

/// The pulls of this node that are not yet in the metadata.
#[derive(Debug)]
pub struct Pulls {
    pending: Mutex<Pending>,
    pub blobs: BlobPulls,
    resolution_ms: AtomicU64,
    /// Makes the flush at shutdown wait for one in progress.
    flushing: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct Pending {
    /// Each is `repository@digest`.
    manifests: HashSet<String>,
    has_overflowed: bool,
}

impl Pending {
    fn insert(&mut self, manifest: String) {
        if self.manifests.len() < PULLS_PENDING_MAX {
            self.manifests.insert(manifest);
        } else {
            self.has_overflowed |= !self.manifests.contains(&manifest);
        }
    }
}

impl Pulls {
    pub(crate) fn new() -> Self {
        Self {
            pending: Mutex::default(),
            blobs: BlobPulls::default(),
            resolution_ms: AtomicU64::new(u64::MAX),
            flushing: tokio::sync::Mutex::default(),
        }
    }

    /// Records that a client pulled a manifest.
    pub fn record(&self, repository: &str, digest: &str) {
        let manifest = [repository, digest].join("@");
        lock(&self.pending).insert(manifest);
    }

    /// Refreshes recorded times at least this often, even if retention does not need it.
    pub fn limit_resolution(&self, resolution: Duration) {
        self.resolution_ms
            .fetch_min(milliseconds(resolution), Ordering::Relaxed);
    }

    /// Flushes periodically until Raft stops.
    #[boxed]
    pub async fn run(self: Arc<Self>, metadata: Metadata) {
        loop {
            next_poll(PULLS_FLUSH_INTERVAL).await;
            let result = self.flush(&metadata).await;
            Job::of_node(metadata.board(), "pull times").record(&result);
            match result {
                Ok(()) => {}
                Err(Error::Stopped(_) | Error::Removed(_)) => return,
                Err(error) => tracing::debug!(%error, "failed to record pulls; retrying"),
            }
        }
    }

    /// Writes the pending pulls. Those of manifests stay pending if that fails.
    #[boxed]
    pub async fn flush(&self, metadata: &Metadata) -> Result<(), Error> {
        let _flushing = self.flushing.lock().await;
        self.flush_manifests(metadata).await?;
        let resolution_ms = self.resolution_ms.load(Ordering::Relaxed);
        self.blobs.flush(metadata, resolution_ms).await
    }

    async fn flush_manifests(&self, metadata: &Metadata) -> Result<(), Error> {
        let taken = std::mem::take(&mut *lock(&self.pending));
        if taken.manifests.is_empty() {
            return Ok(());
        }
        let manifests = Vec::from_iter(taken.manifests);
        let written = self.write(metadata, &manifests, taken.has_overflowed).await;
        if written.is_err() {
            let mut pending = lock(&self.pending);
            pending.has_overflowed |= taken.has_overflowed;
            for manifest in manifests {
                pending.insert(manifest);
            }
        } else if taken.has_overflowed {
            tracing::warn!("too many pulls to record; every image now counts as just pulled");
        }
        written
    }

    async fn write(
        &self,
        metadata: &Metadata,
        manifests: &[String],
        is_incomplete: bool,
    ) -> Result<(), Error> {
        let now_ms = metadata.cluster_time().await?;
        let resolution_ms = metadata
            .read_local(|view| activity::resolution_ms(view))?
            .min(self.resolution_ms.load(Ordering::Relaxed));
        let stale_ms = now_ms.saturating_sub(resolution_ms);
        for batch in manifests.chunks(PULLS_PER_COMMAND) {
            let manifests = metadata.read_local(|view| stale(view, batch, stale_ms))?;
            if is_incomplete || !manifests.is_empty() {
                let pulls = RecordPulls {
                    manifests,
                    is_incomplete,
                    ..RecordPulls::default()
                };
                metadata.propose(Action::RecordPulls(pulls)).await?;
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

/// Returns the manifests that have no pull recorded after `stale_ms`.
fn stale(view: &dyn View, batch: &[String], stale_ms: u64) -> Result<Vec<ManifestName>, Fault> {
    let mut names = Vec::new();
    for (repository, digest) in batch.iter().filter_map(|it| it.split_once('@')) {
        if activity::of(view, repository, digest)?.pulled_at_ms <= stale_ms {
            names.push(ManifestName {
                repository: repository.to_owned(),
                digest: digest.to_owned(),
            });
        }
    }
    Ok(names)
}
