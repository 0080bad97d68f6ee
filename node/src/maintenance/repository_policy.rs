//! Repository policies: applying the document, retention runs and usage reports.
//!
//! The state machine enforces immutability and quotas.

pub(crate) mod blocks;
pub(crate) mod changes;
mod creation;
pub(crate) mod file;
mod limits;
pub(crate) mod metrics;
mod preview;
pub(crate) mod retention;
pub(crate) mod usage;

use std::path::PathBuf;
use std::sync::Arc;

use roadstead_cluster::{Metadata, RequestContext, policy};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::policy::{Policy, StoredPolicy};
use roadstead_proto::rpc::state::Caller;

use crate::base::error::RegistryError;
use crate::content::registry::Registry;
use crate::exchange::replication::Replicator;

/// Manages the policies of a cluster. Clones share their metrics.
#[derive(Debug, Clone)]
pub(crate) struct Policies {
    metadata: Metadata,
    /// `policy.file`
    pub(crate) file: Option<PathBuf>,
    counts: metrics::Counts,
    /// Reads image configs. Without it, no image has a creation time.
    pub(crate) registry: Option<Registry>,
    replicator: Replicator,
    /// Held from reading the document to replacing it.
    pub(crate) turn: Arc<tokio::sync::Mutex<()>>,
}

impl Policies {
    pub(crate) fn new(metadata: Metadata, file: Option<PathBuf>) -> Self {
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
    pub(crate) fn with_images(self, registry: Registry, replicator: Replicator) -> Self {
        Self {
            registry: Some(registry),
            replicator,
            ..self
        }
    }

    /// The document in effect.
    pub(crate) async fn current(&self) -> Result<StoredPolicy, RegistryError> {
        let stored = self.metadata.read(|view| policy::current(view)).await;
        stored.map_err(RegistryError::metadata)
    }

    /// Replaces the document with a validated one, and returns the revision in effect.
    pub(crate) async fn replace(&self, document: Policy) -> Result<u64, RegistryError> {
        self.metadata
            .execute::<()>(Action::SetPolicy(document))
            .await?;
        let revision = self.current().await?.revision;
        tracing::info!(revision, "policy applied");
        Ok(revision)
    }
}

/// Attributes events to a part of the registry. No account name starts with `system:`.
pub(crate) fn acting_as(user: &str) -> RequestContext {
    let caller = Caller {
        user: user.to_owned(),
        ..Caller::default()
    };
    RequestContext {
        caller: Some(Arc::new(caller)),
        ..RequestContext::default()
    }
}
