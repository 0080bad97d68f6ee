//! Starts the workers for repository policies.

use roadstead_base::error::{RegistryError, Stopped};
use roadstead_base::runtime::leader;
use roadstead_base::runtime::quorum::with_quorum;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_cluster::{Metadata, policy};
use roadstead_config::{NodeConfig, policy_document};
use roadstead_policy::retention::Scheduler;
use roadstead_policy::usage::Backfill;
use roadstead_policy::{Policies, file};
use roadstead_registry::{Registry, WriteAccess};
use roadstead_replication::Replicator;

use crate::{Environment, start_error};

/// Applies `policy.file` if the cluster has no policy yet, so that no request is served without it.
/// Otherwise the stored policy stays in effect, and an invalid file does not prevent a start.
pub(crate) async fn apply_first(config: &NodeConfig, metadata: &Metadata) -> Result<(), Stopped> {
    let Some(path) = &config.policies.file else {
        return Ok(());
    };
    let policies = Policies::new(metadata.clone(), None);
    let has_policy = || async {
        let revision = metadata.read(|view| policy::revision(view)).await;
        Ok(revision.map_err(RegistryError::metadata)? > 0)
    };
    let failed = |error: RegistryError| start_error(&error);
    if with_quorum(has_policy).await.map_err(failed)? {
        return Ok(());
    }
    let document =
        policy_document::load(path).map_err(|error| Stopped::Config(error.to_string()))?;
    // Another node may apply its own file during an outage, so each attempt checks again.
    let apply = || async {
        if has_policy().await? {
            return Ok(());
        }
        policies.apply_file(path, document.clone()).await
    };
    with_quorum(apply).await.map_err(failed)
}

pub(crate) fn start(
    environment: &Environment<'_>,
    metadata: &Metadata,
    registry: Registry,
    replicator: Replicator,
) -> Policies {
    let (config, runtime) = (&environment.config, environment.runtime);
    runtime.spawn_boxed(roadstead_gate::watch(registry.clone()));
    let policies = Policies::new(metadata.clone(), config.policies.file.clone())
        .with_images(registry, replicator);
    policies.export_metrics(&environment.metrics);
    roadstead_registry::in_use::metrics::register(&environment.metrics, metadata.clone());
    runtime.spawn_boxed(leader::run(metadata.clone(), Backfill(metadata.clone())));
    if let Some(path) = &config.policies.file {
        runtime.spawn_boxed(file::watch(policies.clone(), path.clone()));
    }
    let access = WriteAccess::check(config.storage.is_read_only).ok();
    runtime.spawn_boxed(roadstead_registry::in_use::trashed::watch(
        metadata.clone(),
        access,
    ));
    if let Some(access) = access {
        let scheduler =
            Scheduler::new(access, policies.clone(), config.policies.retention_interval);
        runtime.spawn_boxed(leader::run(metadata.clone(), scheduler));
    }
    policies
}
