//! Records the pulls of cached blobs that no manifest references.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Error, Metadata, activity, milliseconds, unix_ms};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{BlobPull, RecordPulls};

use crate::limits::{PULLS_PENDING_MAX, PULLS_PER_COMMAND};

/// How long to keep each blob, in milliseconds, by `repository@digest`. Losing a pull is harmless,
/// because the cache can fetch the blob again.
#[derive(Debug, Default)]
pub struct BlobPulls(Mutex<HashMap<String, u64>>);

impl BlobPulls {
    pub fn record(&self, repository: &str, digest: &str, kept_for: Duration) {
        let blob = [repository, digest].join("@");
        let mut pending = lock(&self.0);
        if pending.len() < PULLS_PENDING_MAX {
            pending.insert(blob, milliseconds(kept_for));
        }
    }

    /// Writes the pending pulls, except where one was recorded within `resolution_ms`.
    pub(crate) async fn flush(&self, metadata: &Metadata, resolution_ms: u64) -> Result<(), Error> {
        let taken = Vec::from_iter(std::mem::take(&mut *lock(&self.0)));
        if taken.is_empty() {
            return Ok(());
        }
        let required_ms = metadata.read_local(|view| activity::resolution_ms(view))?;
        let stale_unix_ms = unix_ms().saturating_sub(resolution_ms.min(required_ms));
        for batch in taken.chunks(PULLS_PER_COMMAND) {
            let blobs = metadata.read_local(|view| stale(view, batch, stale_unix_ms))?;
            if !blobs.is_empty() {
                let pulls = RecordPulls {
                    blobs,
                    ..RecordPulls::default()
                };
                metadata.propose(Action::RecordPulls(pulls)).await?;
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

/// Returns the unreferenced blobs that have no pull recorded after `stale_unix_ms`.
fn stale(
    view: &dyn View,
    batch: &[(String, u64)],
    stale_unix_ms: u64,
) -> Result<Vec<BlobPull>, Fault> {
    let mut pulls = Vec::new();
    for (blob, kept_for_ms) in batch {
        // A follower may not have applied a new link yet, so only `apply` skips a missing one.
        if let Some((repository, digest)) = blob.split_once('@')
            && !view.any(&keys::references(repository, digest))?
            && view
                .row(&keys::link(repository, digest))?
                .is_none_or(|link| link.pulled_at_unix_ms <= stale_unix_ms)
        {
            pulls.push(BlobPull {
                repository: repository.to_owned(),
                digest: digest.to_owned(),
                kept_for_ms: *kept_for_ms,
            });
        }
    }
    Ok(pulls)
}
