//! Starts the scrub and repairs, and reports what is known about this node from its start.

use roadstead_auth::authenticator::enforcement;
use roadstead_base::integrity::marker::StoreGuard;
use roadstead_base::runtime::leader;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_cache::Cache;
use roadstead_cluster::conditions::Board;
use roadstead_config::NodeConfig;
use roadstead_maintenance::verify::repair::Repairer;
use roadstead_maintenance::verify::scrub::Scrub;
use roadstead_maintenance::verify::{Verifier, recent};
use roadstead_proto::rpc::peer::Authentication;
use roadstead_registry::Transfers;
use roadstead_replication::Replicator;

use crate::Environment;

pub(crate) fn start_scrub(
    environment: &Environment<'_>,
    verifier: Verifier,
    guard: StoreGuard,
    transfers: Transfers,
    upstreams: Option<Cache>,
    replicator: Replicator,
) -> Scrub {
    let metadata = transfers.metadata().clone();
    let scrub = Scrub::new(metadata.clone(), environment.config.scrub);
    scrub.export_metrics(&environment.metrics);
    if let Some(worker) = scrub.worker(verifier) {
        environment
            .runtime
            .spawn_boxed(leader::run(metadata, worker));
    }
    environment
        .runtime
        .spawn_boxed(recent::watch(guard.clone()));
    let repairer = Repairer {
        guard,
        scrub: scrub.clone(),
        transfers,
        upstreams,
        replicator,
    };
    environment.runtime.spawn_boxed(repairer.run());
    scrub
}

pub(crate) fn report_exposure(board: &Board, config: &NodeConfig) {
    let http = &config.http;
    let is_exposed = http.unix_socket.is_none() && !http.addr.is_loopback();
    let admits_everyone = matches!(
        enforcement::configured(config),
        Authentication::Unset | Authentication::Disabled
    );
    let requires_certificates = enforcement::requires_certificates(config);
    let has_proxy = !http.clients.trusted_proxies.is_empty()
        || http.host.as_ref().is_some_and(|it| it.scheme() == "https");
    let group = config.cluster.group.as_ref();
    let health = &mut board.facts().health;
    health.is_open = is_exposed && admits_everyone && !requires_certificates;
    health.is_plaintext = is_exposed && !admits_everyone && http.tls.is_none() && !has_proxy;
    health.is_peer_port_open = group.is_some_and(|it| it.tls.is_none() && !it.listen.is_loopback());
}
