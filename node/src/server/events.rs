//! Starts the consumers of the event log.

use roadstead_cluster::Metadata;
use roadstead_proto::rpc::peer::Authentication;

use super::{Environment, Stopped};
use crate::base::error::with_causes;
use crate::base::live_settings::Source;
use crate::base::net::ListenSocket;
use crate::base::runtime::leader;
use crate::base::runtime::quorum::with_quorum;
use crate::base::task::SpawnBoxed;
use crate::content::audit::Trimmer;
use crate::exchange::notifications::{Endpoints, Notifier};
use crate::http::EventSource;

/// Registers the webhook endpoints, waiting for a quorum if necessary.
pub(super) async fn register(endpoints: &Endpoints, metadata: &Metadata) -> Result<(), Stopped> {
    let registered = with_quorum(|| endpoints.register(metadata)).await;
    registered.map_err(|error| {
        let error = with_causes(&error);
        Stopped::Start(format!(
            "remove notifications.endpoints until this is resolved: {error}"
        ))
    })
}

/// Starts webhook delivery and log trimming. `socket` is the registry's listener.
pub(super) fn start(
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
        instance: crate::base::agent::instance_of(metadata),
    }
}
