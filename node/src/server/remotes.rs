//! Starts the features that contact other registries: the cache and replication.

use std::sync::Arc;

use roadstead_cluster::Metadata;

use super::{Environment, Stopped};
use crate::base::live_settings::Source;
use crate::base::remote_registry::Client;
use crate::base::runtime::quorum::with_quorum;
use crate::config::NodeConfig;
use crate::content::registry::Transfers;
use crate::exchange::pull_through::{self, Cache};
use crate::exchange::replication::{self, Replicator};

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
            upstreams: pull_through::clients(&config.proxy)?,
            rules: replication::clients(&config.replication)?,
        })
    }
}

/// Registers the rules, waiting for a quorum if necessary.
pub(super) async fn register(config: &NodeConfig, metadata: &Metadata) -> Result<(), Stopped> {
    if config.proxy.upstreams.is_empty() && config.replication.rules.is_empty() {
        return Ok(());
    }
    let register = || async {
        replication::resume::hold_new(config, metadata).await?;
        replication::register(&config.replication, metadata).await
    };
    with_quorum(register)
        .await
        .map_err(|error| super::start_error(&error))
}

pub(super) fn start(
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
        pull_through::TagRules {
            judge_upgrade: crate::supply_chain::gate::judge_upgrade,
            find_fallback: crate::supply_chain::gate::find_fallback,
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
        crate::supply_chain::gate::ask,
        runtime.handle(),
    );
    replicator.export_metrics(metrics);
    (Some(cache), replicator)
}
