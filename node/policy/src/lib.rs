//! Repository policies: applying the document, retention runs and usage reports.
//!
//! The state machine enforces immutability and quotas.

pub mod blocks;
pub mod changes;
mod creation;
pub mod file;
mod limits;
pub mod metrics;
mod preview;
pub mod retention;
pub mod usage;

use roadstead_cluster::boxed;
use std::path::PathBuf;
use std::sync::Arc;

use roadstead_base::error::RegistryError;
use roadstead_cluster::{Metadata, policy};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::policy::{Policy, StoredPolicy};
use roadstead_registry::Registry;
use roadstead_replication::Replicator;

/// Manages the policies of a cluster. Clones share their metrics.
#[derive(Debug, Clone)]
pub struct Policies {
    metadata: Metadata,
    /// `policy.file`
    pub file: Option<PathBuf>,
    counts: metrics::Counts,
    /// Reads image configs. Without it, no image has a creation time.
    pub registry: Option<Registry>,
    replicator: Replicator,
    /// Held from reading the document to replacing it.
    pub turn: Arc<tokio::sync::Mutex<()>>,
}

impl Policies {
    pub fn new(metadata: Metadata, file: Option<PathBuf>) -> Self {
        Self {
            replicator: Replicator::idle(metadata.clone()),
            metadata,
            file,
            counts: metrics::Counts::default(),
            registry: None,
            turn: Arc::default(),
        }
    }

    /// Lets retention read creation times and ask other sites about pulls.
    pub fn with_images(self, registry: Registry, replicator: Replicator) -> Self {
        Self {
            registry: Some(registry),
            replicator,
            ..self
        }
    }

    /// The document in effect.
    #[boxed]
    pub async fn current(&self) -> Result<StoredPolicy, RegistryError> {
        let stored = self.metadata.read(|view| policy::current(view)).await;
        stored.map_err(RegistryError::metadata)
    }

    /// Replaces the document with a validated one, and returns the revision in effect.
    #[boxed]
    pub async fn replace(&self, document: Policy) -> Result<u64, RegistryError> {
        self.metadata
            .execute::<()>(Action::SetPolicy(document))
            .await?;
        let revision = self.current().await?.revision;
        tracing::info!(revision, "policy applied");
        Ok(revision)
    }
}
