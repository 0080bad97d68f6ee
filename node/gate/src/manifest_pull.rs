//! Pulls a manifest for a client: looks it up, applies the pull gate and records the pull.
//!
//! Everything that serves a manifest to a registry client goes through [`Puller`]. Internal reads,
//! such as those of replication and the web UI, use the registry directly and are not pulls.

use bytes::Bytes;
use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_base::net::agent::{Agent, Product};
use roadstead_cluster::boxed;
use roadstead_proto::rpc::state::Caller;
use roadstead_proto::{Reference, RepositoryName};
use roadstead_registry::policy::gate_rules::describe;
use roadstead_registry::{Registry, StoredManifest};

use crate::{Gate, Pull, PullError};

/// A client's request for a manifest.
pub struct PullRequest<'a> {
    pub repository: &'a RepositoryName,
    pub reference: &'a Reference,
    pub principal: &'a Principal,
    pub agent: Agent,
    /// See [`Pull::engine`].
    pub engine: Option<&'a Caller>,
    /// See [`Pull::accepts_one`].
    pub accepts_one: bool,
    /// The size up to which the body is read, or `None` for a `HEAD` request.
    pub body_max: Option<u64>,
    /// Whether retention counts the request as a use of the image.
    pub is_recorded: bool,
}

/// A manifest that the client may pull.
pub struct Pulled {
    pub manifest: StoredManifest,
    /// Whether a rule of the gate applies, so that another request may get another result.
    pub is_gated: bool,
}

/// Serves manifests through the pull gate.
#[derive(Debug)]
pub struct Puller {
    registry: Registry,
    gate: Gate,
}

impl Puller {
    pub fn new(registry: Registry, gate: Gate) -> Self {
        Self { registry, gate }
    }

    pub fn gate(&self) -> &Gate {
        &self.gate
    }

    /// Returns the requested manifest if the gate admits it (end-3).
    #[boxed]
    pub async fn pull(&self, request: &PullRequest<'_>) -> Result<Pulled, PullError> {
        let (repository, reference) = (request.repository, request.reference);
        let manifest = match request.body_max {
            Some(bytes) => self.registry.manifest(repository, reference, bytes).await,
            None => self.registry.stat_manifest(repository, reference).await,
        };
        // A cache may still have what was blocked and then deleted. Other clients need the 404.
        if let (Err(_), Reference::Digest(digest)) = (&manifest, reference)
            && request.agent.product == Product::Cache
            && self.registry.pull_rules().is_blocked(repository, digest)?
        {
            // The entry's reason may be about another repository.
            let message = describe(repository, digest.as_str(), "is blocked");
            return Err(RegistryError::denied(message).into());
        }
        let manifest = manifest?;
        let pull = Pull {
            repository,
            reference,
            digest: &manifest.digest,
            principal: request.principal,
            agent: request.agent,
            is_head: request.body_max.is_none(),
            engine: request.engine,
            accepts_one: request.accepts_one,
        };
        let is_gated = self.gate.check(&pull).await?;
        if request.is_recorded {
            let pulls = self.registry.pulls();
            pulls.record(repository.as_str(), &manifest.digest);
        }
        Ok(Pulled { manifest, is_gated })
    }

    /// Reads the body of a manifest that exceeded `body_max`. Returns `None` if it has been deleted.
    #[boxed]
    pub async fn body(
        &self,
        repository: &RepositoryName,
        pulled: &Pulled,
    ) -> Result<Option<Bytes>, RegistryError> {
        let digest = Reference::Digest(pulled.manifest.digest.parse()?);
        match self.registry.manifest(repository, &digest, u64::MAX).await {
            Ok(manifest) => Ok(Some(manifest.body)),
            Err(RegistryError::ManifestUnknown(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
