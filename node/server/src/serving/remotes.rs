//! Starts the features that contact other registries: the cache and replication.

use std::sync::Arc;

use roadstead_base::error::Stopped;
use roadstead_base::live_settings::Source;
use roadstead_base::runtime::quorum::with_quorum;
use roadstead_cache::Cache;
use roadstead_cluster::Metadata;
use roadstead_config::NodeConfig;
use roadstead_registry::Transfers;
use roadstead_remote::Client;
use roadstead_replication::Replicator;

use crate::Environment;

/// The clients for the registries in a configuration.
pub(crate) struct Remotes {
    upstreams: Vec<Arc<Client>>,
    rules: Vec<Arc<Client>>,
}

impl Remotes {
    /// Creates the clients without sending requests, so that a node can start while the remotes are
    /// down.
    pub(crate) fn new(config: &NodeConfig) -> Result<Self, String> {
        Ok(Self {
            upstreams: roadstead_cache::clients(&config.proxy)?,
            rules: roadstead_replication::clients(&config.replication)?,
        })
    }
}

/// Registers the rules, waiting for a quorum if necessary.
pub(crate) async fn register(config: &NodeConfig, metadata: &Metadata) -> Result<(), Stopped> {
    if config.proxy.upstreams.is_empty() && config.replication.rules.is_empty() {
        return Ok(());
    }
    let register = || async {
        roadstead_replication::workers::resume::hold_new(config, metadata).await?;
        roadstead_replication::register(&config.replication, metadata).await
    };
    with_quorum(register)
        .await
        .map_err(|error| crate::start_error(&error))
}

pub(crate) fn start(
    environment: &Environment<'_>,
    transfers: Transfers,
) -> (Option<Cache>, Replicator) {
    let Environment {
        config,
        remotes,
        metrics,
        directories,
        runtime,
        keyring,
        ..
    } = environment;
    let source = Source::new(config, transfers.metadata(), keyring);
    let cache = Cache::start(
        config.proxy.clone(),
        (&remotes.upstreams, source.clone()),
        transfers.clone(),
        directories.metadata.clone(),
        roadstead_cache::TagRules {
            judge_upgrade: roadstead_gate::judge_upgrade,
            find_fallback: roadstead_gate::find_fallback,
            databases: config.scanning.databases.clone(),
        },
        runtime.handle(),
    );
    cache.export_metrics(metrics);
    let replicator = Replicator::start(
        &config.replication,
        (&remotes.rules, source),
        cache.clone(),
        transfers,
        roadstead_gate::ask,
        runtime.handle(),
    );
    replicator.export_metrics(metrics);
    (Some(cache), replicator)
}
