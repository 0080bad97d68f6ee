//! Starts the scrub and repairs, and keeps this node's report to `roadstead doctor` current.

use std::sync::Arc;

use roadstead_cluster::conditions;
use roadstead_proto::rpc::peer::Authentication;

use super::Environment;
use super::limits::HEALTH_INTERVAL;
use crate::auth::enforcement;
use crate::base::error::with_causes;
use crate::base::net::tls::Acceptor;
use crate::base::runtime::leader;
use crate::config::NodeConfig;
use crate::content::registry::Transfers;
use crate::exchange::pull_through::Cache;
use crate::exchange::replication::Replicator;
use crate::http::Shared;
use crate::maintenance::verify::Verifier;
use crate::maintenance::verify::repair::Repairer;
use crate::maintenance::verify::scrub::Scrub;

pub(super) fn start_scrub(
    environment: &Environment<'_>,
    verifier: Verifier,
    transfers: Transfers,
    upstreams: Option<Cache>,
    replicator: Replicator,
) -> Scrub {
    let metadata = transfers.metadata().clone();
    let scrub = Scrub::new(metadata.clone(), environment.config.scrub);
    scrub.export_metrics(&environment.metrics);
    if let Some(worker) = scrub.worker(verifier) {
        environment.runtime.spawn(leader::run(metadata, worker));
    }
    let repairer = Repairer {
        scrub: scrub.clone(),
        transfers,
        upstreams,
        replicator,
    };
    environment.runtime.spawn(repairer.run());
    scrub
}

/// Reports that this node is not ready. Peers can ask before [`report_health`] has run.
pub(super) fn report_starting() {
    conditions::update_health(|health| health.not_ready_reason = "it is starting".into());
}

/// Reports this node's health now, and returns a task that updates it.
pub(super) fn report_health(
    config: &NodeConfig,
    tls: Option<Acceptor>,
    shared: &Arc<Shared>,
) -> impl Future<Output = ()> + Send + use<> {
    report_exposure(config);
    let shared = Arc::downgrade(shared);
    let update = move || {
        let Some(shared) = shared.upgrade() else {
            return;
        };
        let expires = tls.as_ref().map(Acceptor::expires);
        let space = shared.registry.space().check();
        let space_error = space.err().map(|error| with_causes(&error));
        let allows_anonymous_writes = shared.guard.allows_anonymous_writes();
        let not_ready = shared.check_in_service().err().map(|it| it.to_string());
        conditions::update_health(|health| {
            health.not_ready_reason = not_ready.unwrap_or_default();
            health.http_certificate_expires = expires;
            health.space_error = space_error.unwrap_or_default();
            health.allows_anonymous_writes = allows_anonymous_writes;
        });
    };
    update();
    async move {
        loop {
            tokio::time::sleep(HEALTH_INTERVAL).await;
            update();
        }
    }
}

fn report_exposure(config: &NodeConfig) {
    let http = &config.http;
    let is_exposed = http.unix_socket.is_none() && !http.addr.is_loopback();
    let admits_everyone = matches!(
        enforcement::configured(config),
        Authentication::Unset | Authentication::Disabled
    );
    let client_auth = http.tls.as_ref().map(|tls| tls.client_auth);
    let requires_certificates = client_auth.is_some_and(|it| it.is_required && it.is_verified);
    let has_proxy = !http.clients.trusted_proxies.is_empty()
        || http.host.as_ref().is_some_and(|it| it.scheme() == "https");
    let group = config.cluster.group.as_ref();
    conditions::update_health(|health| {
        health.is_open = is_exposed && admits_everyone && !requires_certificates;
        health.is_plaintext = is_exposed && !admits_everyone && http.tls.is_none() && !has_proxy;
        health.is_peer_port_open =
            group.is_some_and(|it| it.tls.is_none() && !it.listen.is_loopback());
    });
}
