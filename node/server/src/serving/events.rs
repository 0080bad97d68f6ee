//! Starts the consumers of the event log.

use roadstead_base::error::{Stopped, with_causes};
use roadstead_base::live_settings::Source;
use roadstead_base::net::ListenSocket;
use roadstead_base::runtime::leader;
use roadstead_base::runtime::quorum::with_quorum;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_cluster::Metadata;
use roadstead_http::EventSource;
use roadstead_proto::rpc::peer::Authentication;
use roadstead_registry::audit::Trimmer;
use roadstead_webhooks::{Endpoints, Notifier};

use crate::Environment;

/// Registers the webhook endpoints, waiting for a quorum if necessary.
pub(crate) async fn register(endpoints: &Endpoints, metadata: &Metadata) -> Result<(), Stopped> {
    let registered = with_quorum(|| endpoints.register(metadata)).await;
    registered.map_err(|error| {
        let error = with_causes(&error);
        Stopped::Start(format!(
            "remove notifications.endpoints until this is resolved: {error}"
        ))
    })
}

/// Starts webhook delivery and log trimming. `socket` is the registry's listener.
pub(crate) fn start(
    environment: &Environment<'_>,
    metadata: &Metadata,
    socket: &ListenSocket,
) -> EventSource {
    let (config, runtime) = (&environment.config, environment.runtime.handle());
    // The log may be all that keeps a node without its login closed at the next start.
    if environment.board.facts().authentication != Authentication::Missing {
        let trimmer = Trimmer::new(metadata.clone(), config.audit);
        runtime.spawn_boxed(leader::run(metadata.clone(), trimmer));
    }
    let source = Source::new(config, metadata, &environment.keyring);
    let endpoints = (environment.webhooks.clone(), source);
    let notifier = Notifier::start(metadata.clone(), endpoints, config, runtime);
    notifier.export_metrics(&environment.metrics);
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let address = match socket {
        ListenSocket::Tcp(bound) => format!("{}:{}", host.trim(), bound.address.port()),
        ListenSocket::Unix(_) => host.trim().to_owned(),
    };
    EventSource {
        notifier,
        address,
        instance: roadstead_base::net::agent::instance_of(metadata),
    }
}
