//! The registry's operations, independent of HTTP and of actor addresses.
//!
//! Request handlers call `Registry`. Each kind of resource has its own file.

pub(crate) mod arrivals;
pub(crate) mod attachments;
mod blob_pulls;
mod blobs;
pub(crate) mod damage;
mod download;
pub(crate) mod limits;
pub(crate) mod listing;
mod lists;
mod manifests;
pub(crate) mod meter;
pub(crate) mod object;
pub(crate) mod omitted;
mod policy;
mod pulls;
mod push;
pub(crate) mod recheck;
pub(crate) mod replicas;
pub(crate) mod repositories;
mod repository_actor;
pub(crate) mod room;
mod signature_tags;
mod transfer;
pub(crate) mod upload;
mod visibility;
mod write_order;

use std::sync::Arc;

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Metadata, Seen, read};
use roadstead_proto::RepositoryName;
use roadstead_storage::BlobStore;

use crate::base::error::RegistryError;
use crate::config::limits::LOCAL_AFTER;
use crate::content::blob_cache::BlobCache;
pub(crate) use download::Client;
pub(crate) use download::OpenBlob;
pub(crate) use manifests::StoredManifest;
pub(crate) use manifests::{Provenance, manifest_command};
pub(crate) use policy::Policy;
pub(crate) use policy::WriteAccess;
pub(crate) use pulls::Pulls;
pub(crate) use push::Push;
pub(crate) use repository_actor::{Repositories, finish_deletion};
pub(crate) use transfer::Transfers;

use self::upload::Uploads;
use crate::base::integrity::disk_space::Space;
use crate::base::integrity::marker::StoreGuard;
use crate::content::gate_rules::PullRules;

/// The entry point for registry operations. Clones share its state.
#[derive(Debug, Clone)]
pub(crate) struct Registry {
    metadata: Metadata,
    store: Arc<dyn BlobStore>,
    uploads: Uploads,
    repositories: Repositories,
    policy: Arc<Policy>,
    pulls: Arc<Pulls>,
    meter: Arc<meter::Meter>,
    pull_rules: Arc<PullRules>,
    space: Space,
    guard: StoreGuard,
    blob_cache: BlobCache,
}

impl Registry {
    /// Creates a registry from its components.
    pub(crate) fn new(
        metadata: Metadata,
        store: Arc<dyn BlobStore>,
        uploads: Uploads,
        repositories: Repositories,
        policy: Policy,
        space: Space,
        guard: StoreGuard,
    ) -> Self {
        Self {
            pull_rules: Arc::new(PullRules::new(metadata.clone())),
            metadata,
            store,
            uploads,
            repositories,
            policy: Arc::new(policy),
            pulls: Arc::new(Pulls::new()),
            meter: Arc::default(),
            space,
            guard,
            blob_cache: BlobCache::default(),
        }
    }

    pub(crate) fn with_blob_cache(self, blob_cache: BlobCache) -> Self {
        Self { blob_cache, ..self }
    }

    pub(crate) fn blob_cache(&self) -> &BlobCache {
        &self.blob_cache
    }

    /// Checks that the metadata is available: there is a leader, and this node has caught up with
    /// it.
    ///
    /// # Errors
    /// Returns [`RegistryError::Unavailable`] if it is not.
    pub(crate) async fn check_metadata(&self) -> Result<(), RegistryError> {
        self.check_owner()?;
        self.metadata
            .read(|_view| Ok(()))
            .await
            .map_err(RegistryError::metadata)
    }

    /// Fails if the cluster was restored elsewhere, because any response could then be stale.
    pub(crate) fn check_owner(&self) -> Result<(), RegistryError> {
        let owned = self.metadata.check_owner();
        owned.map_err(|_superseded| RegistryError::StoreChanged)
    }

    /// Waits until the result of looking up the tag or digest `name` cannot be lost.
    async fn confirm_lookup(
        &self,
        repository: &RepositoryName,
        name: &str,
        is_found: bool,
    ) -> Result<(), RegistryError> {
        if !is_found {
            return self.confirm_listing(repository).await;
        }
        let confirmed = self.metadata.confirm_found(repository.as_str(), name);
        confirmed.await.map_err(RegistryError::metadata)
    }

    /// Waits until nothing that was read from `repository` can be lost.
    pub(crate) async fn confirm_listing(
        &self,
        repository: &RepositoryName,
    ) -> Result<(), RegistryError> {
        let confirmed = self.metadata.confirm_repository(repository.as_str());
        confirmed.await.map_err(RegistryError::metadata)
    }

    /// Reads immutable content, from local state if there is no quorum within `local_after`. Waits
    /// out an election if that result is not usable, so a short `local_after` speeds up pulls
    /// without failing other requests. Also returns cluster time, if the read barrier supplied it.
    async fn read_usable<T>(
        &self,
        query: impl Fn(&dyn View) -> Result<T, Fault>,
        is_usable: impl FnOnce(&T) -> bool,
    ) -> Result<(Seen<T>, Option<u64>), RegistryError> {
        let read = |local_after| self.metadata.read_immutable_with_time(local_after, &query);
        let first = read(self.policy.reads().local_after).await;
        let (seen, now_ms) = first.map_err(RegistryError::metadata)?;
        if !seen.is_local || is_usable(&seen.found) {
            return Ok((seen, now_ms));
        }
        let second = Box::pin(read(LOCAL_AFTER)).await;
        second.map_err(RegistryError::metadata)
    }

    /// Reads this node's state, for a request that has already passed a read barrier.
    pub(crate) fn read_local<T>(
        &self,
        query: impl FnOnce(&dyn View) -> Result<T, Fault>,
    ) -> Result<T, RegistryError> {
        let found = self.metadata.read_local(query);
        found.map_err(RegistryError::metadata)
    }

    /// Like [`Self::read_local`], for a query that takes too long for an async worker thread.
    pub(crate) async fn read_at_length<T: Send + 'static>(
        &self,
        query: impl FnOnce(&dyn View) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, RegistryError> {
        let registry = self.clone();
        let read = crate::base::task::spawn_blocking(move || registry.read_local(query)).await;
        read.map_err(|error| RegistryError::Internal(error.into()))?
    }

    /// Like [`Self::read_local`], for rows that need not be consistent with each other.
    pub(crate) fn read_rows<T>(
        &self,
        query: impl FnOnce(&dyn View) -> Result<T, Fault>,
    ) -> Result<T, RegistryError> {
        let found = self.metadata.read_rows(query);
        found.map_err(RegistryError::metadata)
    }

    /// Returns cluster time and the grace period in milliseconds, for a request that has passed a
    /// read barrier. `read_at_ms` is the time that the barrier supplied. A sole voter has none, and
    /// reads its own clock.
    async fn now_and_grace(&self, read_at_ms: Option<u64>) -> Result<(u64, u64), RegistryError> {
        let now_ms = match read_at_ms {
            Some(now_ms) => now_ms,
            None => {
                let now_ms = self.metadata.cluster_time().await;
                now_ms.map_err(RegistryError::metadata)?
            }
        };
        let settings = self.read_rows(|view| read::settings(view))?;
        Ok((now_ms, settings.unwrap_or_default().grace_ms))
    }

    pub(crate) fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    pub(crate) fn pull_rules(&self) -> &PullRules {
        &self.pull_rules
    }

    /// Returns the recorder of last-pull times.
    pub(crate) fn pulls(&self) -> &Arc<Pulls> {
        &self.pulls
    }

    /// Checks that clients may push.
    ///
    /// # Errors
    /// Returns [`RegistryError::ReadOnly`], [`RegistryError::Short`] if a disk is low on space, or
    /// [`RegistryError::StoreChanged`].
    pub(crate) fn check_push(&self) -> Result<(), RegistryError> {
        self.policy.check_write()?;
        self.guard.check()?;
        self.space.check()
    }

    /// Returns the free space monitor.
    pub(crate) fn space(&self) -> &Space {
        &self.space
    }

    pub(crate) fn store(&self) -> &dyn BlobStore {
        &*self.store
    }

    /// Returns whether blobs are stored in local files.
    pub(crate) fn has_files(&self) -> bool {
        self.store.is_local()
    }

    /// Returns the policy that restricts clients.
    pub(crate) fn policy(&self) -> &Policy {
        &self.policy
    }
}

/// Unwraps a lookup result. A miss in a local read without quorum is reported as an outage, because
/// the content may exist nevertheless.
fn found_or<T>(
    seen: Seen<Option<T>>,
    unknown: impl FnOnce() -> RegistryError,
) -> Result<Seen<T>, RegistryError> {
    let is_local = seen.is_local;
    match seen.found {
        Some(found) => Ok(Seen { found, is_local }),
        None if is_local => Err(outage()),
        None => Err(unknown()),
    }
}

/// Returns the error for a request that this node cannot serve without quorum.
fn outage() -> RegistryError {
    RegistryError::Unavailable {
        what: "the metadata",
        source: "no quorum, and the content is not in this node's local metadata".into(),
    }
}
