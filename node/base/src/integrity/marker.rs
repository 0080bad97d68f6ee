//! `StoreGuard` checks that the object store still belongs to this cluster.
//!
//! It compares the marker in the store with the metadata. It is an alarm, not a fence: it detects a
//! store that was unmounted, emptied, swapped or restored under a running node. While the alarm is
//! raised, deletes from the store and pushes are suspended, but pulls continue.
//!
//! A marker with a higher incarnation is different: it proves that the cluster was restored
//! elsewhere, so this node serves nothing until it sees its own marker again.

use roadstead_cluster::boxed;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use futures::future::{BoxFuture, Shared};
use roadstead_cluster::{Metadata, read};
use roadstead_proto::Digest;
use roadstead_proto::rpc::state::Settings;
use roadstead_storage::{BlobStore, Marker, ObjectKey};
use uuid::Uuid;

use crate::conditions::service::ONLY_WRITES_FAIL;
use crate::error::{RegistryError, with_causes};
use crate::runtime::mutex::lock;

/// Checks the store's marker and keeps the resulting alarm. Clones share the alarm.
#[derive(Debug, Clone)]
pub struct StoreGuard {
    metadata: Metadata,
    store: Arc<dyn BlobStore>,
    alarm: Arc<Mutex<Alarm>>,
    restored_unix_ms: Arc<OnceLock<u64>>,
    /// The marker that this node could not replace at startup.
    pub former: Option<Marker>,
    /// The orphans that are the only intact copy of a blob. Each sweep or verification finds them again.
    pub spares: Arc<Mutex<BTreeMap<Digest, ObjectKey>>>,
    /// The reads of damaged blobs that are running or have found wrong bytes, by object key.
    pub retries: Arc<Mutex<BTreeMap<String, Retry>>>,
}

/// Whether reading a damaged blob again has cleared its mark.
pub type Retry = Shared<BoxFuture<'static, bool>>;

#[derive(Debug, Default)]
pub(crate) struct Alarm {
    // The reason for the alarm, while it is raised.
    reason: Option<String>,
    // The numbers of the latest check that started and the latest that finished.
    begun: u64,
    ended: u64,
}

impl Alarm {
    /// Starts a check and returns its number.
    fn begin(&mut self) -> u64 {
        self.begun += 1;
        self.begun
    }

    /// Records the result of a check, unless a later check has already finished. Returns whether
    /// the alarm changed.
    fn end(&mut self, recheck: u64, reason: Option<&str>) -> bool {
        if recheck < self.ended {
            return false;
        }
        self.ended = recheck;
        let has_changed = self.reason.as_deref() != reason;
        self.reason = reason.map(str::to_owned);
        has_changed
    }
}

/// The reason a marker check failed.
#[derive(Debug, thiserror::Error)]
pub enum GuardError {
    /// The store does not belong to this cluster.
    #[error("{0}")]
    Alarm(String),
    /// The metadata could not be read.
    #[error("{0}")]
    Metadata(#[from] roadstead_cluster::Error),
    /// The store failed with a transient error, which does not raise the alarm.
    #[error("{0}")]
    Store(#[from] roadstead_storage::Error),
}

impl From<GuardError> for RegistryError {
    fn from(error: GuardError) -> Self {
        match error {
            GuardError::Alarm(_) => Self::StoreChanged,
            GuardError::Metadata(error) => Self::metadata(error),
            GuardError::Store(error) => Self::store(error),
        }
    }
}

impl StoreGuard {
    /// Creates a guard for `store`.
    pub fn new(metadata: Metadata, store: Arc<dyn BlobStore>) -> Self {
        Self {
            metadata,
            store,
            alarm: Arc::default(),
            spares: Arc::default(),
            retries: Arc::default(),
            restored_unix_ms: Arc::default(),
            former: None,
        }
    }

    /// Reads the marker, and raises or clears the alarm. Returns the settings that the marker
    /// matches.
    ///
    /// # Errors
    /// Returns [`GuardError`], in which case nothing may be deleted.
    #[boxed]
    pub async fn recheck(&self) -> Result<Settings, GuardError> {
        let settings = self.metadata.settings().await?;
        let own = Uuid::try_parse(&settings.cluster_id).ok();
        let recheck = lock(&self.alarm).begin();
        let was_superseded = self.metadata.check_owner().is_err();
        let found = match self.store.read_marker().await {
            Ok(found) => found,
            Err(error) if error.is_transient() => return Err(error.into()),
            // The marker is corrupt or this process may not read it, so the owner of the store is
            // unknown.
            Err(error) => {
                let reason = with_causes(&error);
                return Err(
                    self.raise_alarm(recheck, format!("cannot read the store marker: {reason}"))
                );
            }
        };
        if let Some(marker) = found {
            fence_if_superseded(&self.metadata, marker);
        }
        match found {
            Some(Marker {
                cluster_id,
                incarnation,
            }) if Some(cluster_id) == own && incarnation == settings.incarnation => {
                if lock(&self.alarm).end(recheck, None) {
                    tracing::info!("store marker restored; accepting pushes");
                }
                // A later check may have found a different marker meanwhile.
                let alarm = self.alarm().map(GuardError::Alarm);
                if was_superseded && alarm.is_none() {
                    self.metadata.set_superseded(false);
                }
                alarm.map_or(Ok(settings), Err)
            }
            Some(_) if found == self.former => Err(self.raise_alarm(
                recheck,
                format!("{ONLY_WRITES_FAIL}: this node cannot write its marker"),
            )),
            Some(marker) => Err(self.raise_alarm(
                recheck,
                format!(
                    "the object store now belongs to cluster {} (incarnation {}), not to {} \
                 (incarnation {})",
                    marker.cluster_id,
                    marker.incarnation,
                    settings.cluster_id,
                    settings.incarnation
                ),
            )),
            None => Err(self.raise_alarm(
                recheck,
                format!(
                    "the marker of cluster {} is missing from the object store; the store was \
                     unmounted, emptied or swapped. If only the marker was lost, run `roadstead \
                     cluster repair-marker --config FILE`. To change stores, see \
                     docs/guides/storage/moving.md",
                    settings.cluster_id
                ),
            )),
        }
    }

    /// Checks only whether the cluster was restored elsewhere, which needs no quorum.
    #[boxed]
    pub async fn recheck_without_quorum(&self) {
        if let Ok(Some(marker)) = self.store.read_marker().await {
            fence_if_superseded(&self.metadata, marker);
        }
    }

    /// Returns when an operator last restored a node without a data directory. Such a node also
    /// restores itself at every start, so its settings do not show this. Returns `None` for other
    /// nodes.
    pub fn restored_unix_ms(&self) -> Option<u64> {
        self.restored_unix_ms.get().copied()
    }

    pub fn set_restored_unix_ms(&self, unix_ms: u64) {
        self.restored_unix_ms.get_or_init(|| unix_ms);
    }

    /// Returns the cluster's metadata.
    pub fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    /// Returns the guarded store.
    pub fn store(&self) -> &dyn BlobStore {
        &*self.store
    }

    /// Returns the reason for the alarm, if it is raised.
    pub fn alarm(&self) -> Option<String> {
        lock(&self.alarm).reason.clone()
    }

    /// Checks that the store may be written to, according to the latest marker check.
    ///
    /// # Errors
    /// Returns [`RegistryError::StoreChanged`] while the alarm is raised.
    pub fn check(&self) -> Result<(), RegistryError> {
        self.alarm()
            .map_or(Ok(()), |_reason| Err(RegistryError::StoreChanged))
    }

    fn raise_alarm(&self, recheck: u64, reason: String) -> GuardError {
        if lock(&self.alarm).end(recheck, Some(&reason)) {
            tracing::error!(
                "{reason}; pushes and garbage collection are suspended until the marker is \
                 restored"
            );
        }
        GuardError::Alarm(reason)
    }
}

/// Returns the marker that `settings` expect in the store.
pub fn marker_of(settings: &Settings) -> Option<Marker> {
    Some(Marker {
        cluster_id: Uuid::try_parse(&settings.cluster_id).ok()?,
        incarnation: settings.incarnation,
    })
}

/// Stops serving if `found` is the marker of a later incarnation of this cluster.
pub fn fence_if_superseded(metadata: &Metadata, found: Marker) {
    let settings = metadata.read_local(|view| read::settings(view));
    let own = settings.ok().flatten().as_ref().and_then(marker_of);
    let is_later =
        |own: Marker| own.cluster_id == found.cluster_id && own.incarnation < found.incarnation;
    if own.is_some_and(is_later) && metadata.set_superseded(true) {
        tracing::error!(
            incarnation = found.incarnation,
            "the cluster was restored elsewhere; refusing all registry requests. Stop this node, \
             and rejoin with an empty data directory"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_check_does_not_clear_the_alarm_of_a_later_check() {
        let mut alarm = Alarm::default();
        let (slow, quick) = (alarm.begin(), alarm.begin());
        assert!(alarm.end(quick, Some("gone")));
        assert!(!alarm.end(slow, None));
        assert_eq!(alarm.reason.as_deref(), Some("gone"));
        let next = alarm.begin();
        assert!(alarm.end(next, None));
        assert_eq!(alarm.reason, None);
    }
}
