//! Blobs, uploads, manifests and tags, with their audit log and the images that are in use.
//!
//! Request handlers call [`Registry`], which is independent of HTTP and of actor addresses. Other crates
//! add content only through [`Push`].

pub mod audit;
pub mod blobs;
pub mod in_use;
pub mod limits;
pub mod manifests;
pub mod meter;
pub mod policy;
pub mod replicas;
pub mod repositories;
pub mod upload;

use roadstead_cluster::boxed;
use std::sync::Arc;

pub use blobs::download::{Client, OpenBlob};
pub use blobs::transfer::Transfers;
pub use manifests::pulls::Pulls;
pub use manifests::{Provenance, StoredManifest, manifest_command};
pub use policy::push::Push;
pub use policy::{Policy, WriteAccess};
pub use repositories::repository_actor::{Repositories, finish_deletion};
use roadstead_base::error::RegistryError;
use roadstead_base::integrity::disk_space::Space;
use roadstead_base::integrity::marker::StoreGuard;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Metadata, Seen, read};
use roadstead_config::limits::LOCAL_AFTER;
use roadstead_proto::RepositoryName;
use roadstead_storage::BlobStore;

use self::blobs::blob_cache::BlobCache;
use self::policy::gate_rules::PullRules;
use self::upload::Uploads;

/// The entry point for registry operations. Clones share its state.
#[derive(Debug, Clone)]
pub struct Registry {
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
    pub fn new(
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

    pub fn with_blob_cache(self, blob_cache: BlobCache) -> Self {
        Self { blob_cache, ..self }
    }

    pub fn blob_cache(&self) -> &BlobCache {
        &self.blob_cache
    }

    /// Checks that the metadata is available: there is a leader, and this node has caught up with
    /// it.
    ///
    /// # Errors
    /// Returns [`RegistryError::Unavailable`] if it is not.
    #[boxed]
    pub async fn check_metadata(&self) -> Result<(), RegistryError> {
        self.check_owner()?;
        self.metadata
            .read(|_view| Ok(()))
            .await
            .map_err(RegistryError::metadata)
    }

    /// Fails if the cluster was restored elsewhere, because any response could then be stale.
    pub fn check_owner(&self) -> Result<(), RegistryError> {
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
    #[boxed]
    pub async fn confirm_listing(&self, repository: &RepositoryName) -> Result<(), RegistryError> {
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
    pub fn read_local<T>(
        &self,
        query: impl FnOnce(&dyn View) -> Result<T, Fault>,
    ) -> Result<T, RegistryError> {
        let found = self.metadata.read_local(query);
        found.map_err(RegistryError::metadata)
    }

    /// Like [`Self::read_local`], for a query that takes too long for an async worker thread.
    pub async fn read_at_length<T: Send + 'static>(
        &self,
        query: impl FnOnce(&dyn View) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, RegistryError> {
        let registry = self.clone();
        let read =
            roadstead_base::runtime::task::spawn_blocking(move || registry.read_local(query)).await;
        read.map_err(|error| RegistryError::Internal(error.into()))?
    }

    /// Like [`Self::read_local`], for rows that need not be consistent with each other.
    pub fn read_rows<T>(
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

    pub fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    pub fn pull_rules(&self) -> &PullRules {
        &self.pull_rules
    }

    /// Returns the recorder of last-pull times.
    pub fn pulls(&self) -> &Arc<Pulls> {
        &self.pulls
    }

    /// Checks that clients may push.
    ///
    /// # Errors
    /// Returns [`RegistryError::ReadOnly`], [`RegistryError::Short`] if a disk is low on space, or
    /// [`RegistryError::StoreChanged`].
    pub fn check_push(&self) -> Result<(), RegistryError> {
        self.policy.check_write()?;
        self.guard.check()?;
        self.space.check()
    }

    /// Returns the free space monitor.
    pub fn space(&self) -> &Space {
        &self.space
    }

    pub fn store(&self) -> &dyn BlobStore {
        &*self.store
    }

    /// Returns whether blobs are stored in local files.
    pub fn has_files(&self) -> bool {
        self.store.is_local()
    }

    /// Returns the policy that restricts clients.
    pub fn policy(&self) -> &Policy {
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
