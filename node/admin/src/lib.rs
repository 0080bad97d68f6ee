//! The gRPC admin API, whose client is the `roadstead` CLI.
//!
//! Handlers delegate to the collector, the metadata and the upload manager and make no decisions of
//! their own. The health and reflection services are also served, for load balancers and `grpcurl`.
//!
//! Every call passes the [`gateway`], whether it arrives on the local port, the remote port, the peer
//! port or from the web UI. Handlers therefore check no roles, but they confine
//! members to their projects.

// Proving that a future is `Send` descends through every function that it awaits.
#![recursion_limit = "256"]

mod accounts;
mod cluster;
mod content;
mod events;
mod exchange;
mod gateway;
pub mod limits;
mod listener;
mod service;
mod storage;

use std::io;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use roadstead_base::error::status;
use roadstead_base::net::Bound;
use roadstead_base::net::admin_api::{ADMINISTRATION_PAGE, PUBLIC_MESSAGE_BYTES_MAX};
use roadstead_base::net::traffic::Traffic;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_base::telemetry::{Metrics, logs};
use roadstead_cache::Cache;
use roadstead_cluster::Metadata;
use roadstead_distribution::import::Importer;
use roadstead_gate::Gate;
use roadstead_images::blocking::Blocker;
use roadstead_images::browse::Browser;
use roadstead_images::promotion::Promoter;
use roadstead_maintenance::gc::Collector;
use roadstead_maintenance::verify::Verifier;
use roadstead_maintenance::verify::scrub::Scrub;
use roadstead_policy::Policies;
use roadstead_projects::Resources;
use roadstead_proto::rpc::admin::administration_server::AdministrationServer;
use roadstead_proto::rpc::admin::browse_server::BrowseServer;
use roadstead_proto::rpc::admin::cache_server::CacheServer;
use roadstead_proto::rpc::admin::credentials_server::CredentialsServer;
use roadstead_proto::rpc::admin::descriptions_server::DescriptionsServer;
use roadstead_proto::rpc::admin::diagnostics_server::DiagnosticsServer;
use roadstead_proto::rpc::admin::images_server::ImagesServer;
use roadstead_proto::rpc::admin::in_use_server::InUseServer;
use roadstead_proto::rpc::admin::migration_server::MigrationServer;
use roadstead_proto::rpc::admin::probe_server::ProbeServer;
use roadstead_proto::rpc::admin::recovery_server::RecoveryServer;
use roadstead_proto::rpc::admin::robots_server::RobotsServer;
use roadstead_proto::rpc::admin::sessions_server::SessionsServer;
use roadstead_proto::rpc::admin::space_server::SpaceServer;
use roadstead_proto::rpc::admin::store_moves_server::StoreMovesServer;
use roadstead_proto::rpc::admin::trash_server::TrashServer;
use roadstead_proto::rpc::admin::users_server::UsersServer;
use roadstead_proto::rpc::admin::web_login_server::WebLoginServer;
use roadstead_proto::rpc::events::events_server::EventsServer;
use roadstead_proto::rpc::peer::departures_server::DeparturesServer;
use roadstead_proto::rpc::peer::relay_server::RelayServer;
use roadstead_proto::rpc::policy::policies_server::PoliciesServer;
use roadstead_proto::rpc::replication::remotes_server::RemotesServer;
use roadstead_proto::rpc::replication::replication_server::ReplicationServer;
use roadstead_proto::rpc::resources::resources_server::ResourcesServer;
use roadstead_proto::rpc::scans::vulnerabilities_server::VulnerabilitiesServer;
use roadstead_proto::rpc::sites::sites_server::SitesServer;
use roadstead_registry::upload::Uploads;
use roadstead_registry::{Registry, WriteAccess};
use roadstead_replication::Replicator;
use roadstead_sites::Sites;
use roadstead_webhooks::Notifier;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic::{Response, Status};
use tonic_health::ServingStatus;
use tonic_health::server::{HealthReporter, health_reporter};

use self::accounts::{credentials, resources, robots, sessions, users, web_login};
pub use self::cluster::cluster_status;
use self::cluster::{recovery, removal};
use self::content::{browse, descriptions, images, in_use, policies, trash, vulnerabilities};
use self::exchange::{event_log, remotes, replication, sites};
use self::gateway::Entrance;
use self::gateway::audit::Audited;
pub use self::gateway::local::LocalAdmins;
pub use self::gateway::{Gateway, Identities};
use self::limits::{ADMINISTRATION_STOP, REPORT_MESSAGE_BYTES_MAX};
use self::listener::reflection;
pub use self::listener::{RemoteListener, Waiting};
use self::storage::{cache, diagnostics, migration, space, store_move};

/// The service's name in health checks.
const SERVICE: &str = <AdministrationServer<Service> as NamedService>::NAME;

/// The dependencies of the admin API.
#[derive(Debug, Clone)]
pub struct Tools {
    /// The replicated metadata.
    pub metadata: Metadata,
    /// This node's garbage collector.
    pub collector: Collector,
    /// This node's upload manager.
    pub uploads: Uploads,
    /// The verifier that compares the store with the metadata.
    pub verifier: Verifier,
    /// `storage.maintenance.readonly`: nothing is deleted.
    pub is_read_only: bool,
    /// This node's metrics.
    pub metrics: Arc<Metrics>,
    /// This node's log filter.
    pub log_filter: logs::Filter,
}

impl Tools {
    fn write_access(&self) -> Result<WriteAccess, Status> {
        WriteAccess::check(self.is_read_only).map_err(|error| status::of(&error))
    }

    /// Returns the current cluster time, against which ages are measured.
    async fn now_ms(&self) -> Result<u64, Status> {
        let now_ms = self.metadata.cluster_time().await;
        now_ms.map_err(status::of_metadata)
    }
}

/// The features that have a service of their own.
pub struct Features {
    pub notifier: Notifier,
    pub policies: Policies,
    pub resources: Resources,
    pub replicator: Replicator,
    pub cache: Option<Cache>,
    pub importer: Option<(Importer, Registry)>,
    pub browser: Option<Arc<Browser>>,
    pub promoter: Option<Arc<Promoter>>,
    pub warmer: Option<roadstead_registry::blobs::cache_warming::Warmer>,
    pub mover: Option<Arc<roadstead_maintenance::store_move::Mover>>,
    pub scrub: Scrub,
}

/// Who may call the admin API. By default, only peers and local users can, as administrators.
#[derive(Default)]
pub struct Exposure {
    pub identities: Identities,
    pub local_admins: LocalAdmins,
    pub remote: Option<RemoteListener>,
    /// Receives the client connections that sick members forward to the peer port.
    pub traffic: Traffic,
    /// `cluster.drain.notice`
    pub drain_notice: Duration,
    /// Where commands reach the registry API.
    pub registry_url: String,
    /// `ui.enabled`
    pub has_ui: bool,
}

/// Parses a field of a request.
fn parse<T: FromStr<Err: ToString>>(text: &str) -> Result<T, Status> {
    T::from_str(text).map_err(|error| Status::invalid_argument(error.to_string()))
}

/// Parses a field of a request that may be empty.
fn parse_optional<T: FromStr<Err: ToString>>(text: &str) -> Result<Option<T>, Status> {
    (!text.is_empty()).then(|| parse(text)).transpose()
}

/// Returns the page length for a requested limit. A limit of 0 selects the maximum.
fn page_length(limit: u32) -> usize {
    match usize::try_from(limit) {
        Ok(limit) if (1..ADMINISTRATION_PAGE).contains(&limit) => limit,
        _ => ADMINISTRATION_PAGE,
    }
}

/// Truncates `found` to `length` rows and returns whether more rows follow. The caller must have
/// queried for `length + 1` rows.
fn truncate_page<T>(mut found: Vec<T>, length: usize) -> (Vec<T>, bool) {
    let has_more = found.len() > length;
    found.truncate(length);
    (found, has_more)
}

/// A handle to the running admin API.
#[derive(Debug)]
pub struct Administration {
    /// The entrance for in-process calls.
    pub services: Gateway,
    health: HealthReporter,
    stopping: watch::Sender<bool>,
    task: JoinHandle<()>,
    runtime: Handle,
}

impl Administration {
    /// Starts the admin API on `runtime`. It is served on `bound`, if given, and on the cluster
    /// port.
    ///
    /// # Errors
    /// Fails if the listener cannot be used.
    pub fn start(
        bound: Option<Bound>,
        exposure: Exposure,
        tools: Tools,
        features: Features,
        runtime: &Handle,
    ) -> io::Result<Self> {
        let Exposure {
            identities,
            local_admins,
            remote,
            traffic,
            drain_notice,
            registry_url,
            has_ui,
        } = exposure;
        let Features {
            notifier,
            policies,
            resources,
            replicator,
            cache,
            importer,
            browser,
            promoter,
            warmer,
            mover,
            scrub,
        } = features;
        let (stopping, stopped) = watch::channel(false);
        let (health, health_service) = health_reporter();
        let metadata = tools.metadata.clone();
        let event_log = EventsServer::new(event_log::Service {
            tools: tools.clone(),
            resources: resources.clone(),
            notifier,
        });
        let migration = importer.map(|(importer, registry)| migration::Service {
            tools: tools.clone(),
            importer,
            registry,
            stopped: stopped.clone(),
        });
        let store_move = mover.map(|mover| store_move::Service {
            tools: tools.clone(),
            mover,
            stopped: stopped.clone(),
        });
        let space = SpaceServer::new(space::Service {
            tools: tools.clone(),
            stopped: stopped.clone(),
        });
        let gate = policies.registry.as_ref().map(Gate::detached);
        let blocker = Blocker::new(tools.metadata.clone(), policies.clone());
        let policies = PoliciesServer::new(policies::Service {
            tools: tools.clone(),
            policies,
            resources: resources.clone(),
            stopped: stopped.clone(),
        });
        let diagnostics = DiagnosticsServer::new(diagnostics::Service(tools.clone(), scrub));
        let descriptions = DescriptionsServer::new(descriptions::Service(tools.clone()));
        let images = ImagesServer::new(images::Service {
            tools: tools.clone(),
            promoter,
            blocker,
            registry_url: registry_url.clone(),
            stopped: stopped.clone(),
        });
        let in_use = InUseServer::new(in_use::Service(tools.clone()))
            .max_decoding_message_size(REPORT_MESSAGE_BYTES_MAX);
        let trash = TrashServer::new(trash::Service {
            tools: tools.clone(),
            queries: (browser.as_ref().map(|it| it.queries.clone())).unwrap_or_default(),
            replicator: replicator.clone(),
            gate,
            stopped: stopped.clone(),
        });
        let departures = DeparturesServer::new(removal::Service {
            tools: tools.clone(),
            traffic: traffic.clone(),
            notice: drain_notice,
        });
        let service = AdministrationServer::new(Service {
            tools,
            sites: identities.sites.clone(),
            stopped: stopped.clone(),
        });
        let remotes = RemotesServer::new(remotes::Service {
            metadata: metadata.clone(),
            cache,
            replicator: replicator.clone(),
            stopped: stopped.clone(),
        });
        let replication = ReplicationServer::new(replication::Service {
            metadata: metadata.clone(),
            replicator,
            stopped: stopped.clone(),
        });
        let accounts = identities.authenticator.as_ref();
        let accounts = accounts.and_then(|it| it.accounts()).cloned();
        let credentials =
            CredentialsServer::new(credentials::Service(resources.clone(), accounts.clone()));
        let robots = RobotsServer::new(robots::Service(metadata.clone(), resources.clone()));
        let users = UsersServer::new(users::Service(metadata.clone(), resources.clone()));
        let resources = ResourcesServer::new(resources::Service(resources, browser.clone()))
            .max_decoding_message_size(roadstead_base::net::admin_api::REQUEST_BYTES_MAX);
        let mut routes = Routes::new(Audited::new(service, &metadata))
            .add_service(Audited::new(event_log, &metadata))
            .add_service(Audited::new(policies, &metadata))
            .add_service(Audited::new(space, &metadata))
            .add_service(Audited::new(diagnostics, &metadata))
            .add_service(Audited::new(descriptions, &metadata))
            .add_service(Audited::new(images, &metadata))
            .add_service(Audited::new(in_use, &metadata))
            .add_service(Audited::new(trash, &metadata))
            .add_service(Audited::new(replication, &metadata))
            .add_service(Audited::new(remotes, &metadata))
            .add_service(Audited::new(robots, &metadata))
            .add_service(Audited::new(credentials, &metadata))
            .add_service(Audited::new(resources, &metadata))
            .add_service(Audited::new(users, &metadata));
        if let Some(sites) = identities.sites.clone() {
            let registry_url = registry_url.clone();
            let service = SitesServer::new(sites::Service {
                sites,
                registry_url,
            });
            routes = routes.add_service(Audited::new(service, &metadata));
        }
        if let Some(service) = migration {
            routes = routes.add_service(Audited::new(MigrationServer::new(service), &metadata));
        }
        if let Some(service) = store_move {
            let recovery = recovery::Service(metadata.clone(), Arc::clone(&service.mover));
            routes = routes.add_service(Audited::new(RecoveryServer::new(recovery), &metadata));
            routes = routes.add_service(Audited::new(StoreMovesServer::new(service), &metadata));
        }
        if let Some(browser) = browser {
            let service = vulnerabilities::Service(Arc::clone(&browser), metadata.clone());
            let service = VulnerabilitiesServer::new(service);
            routes = routes.add_service(Audited::new(service, &metadata));
            let service = BrowseServer::new(browse::Service(browser, metadata.clone()));
            routes = routes.add_service(Audited::new(service, &metadata));
        }
        if let Some(warmer) = warmer {
            let stopped = stopped.clone();
            let service = CacheServer::new(cache::Service { warmer, stopped });
            routes = routes.add_service(Audited::new(service, &metadata));
        }
        let web_login = WebLoginServer::new(web_login::Service {
            authenticator: identities.authenticator.clone(),
            registry_url: registry_url.clone(),
            has_ui,
        });
        let routes = routes.add_service(SessionsServer::new(sessions::Service {
            accounts,
            registry_url,
        }));
        let probe = ProbeServer::new(sessions::Quorum(metadata.clone()));
        let routes = reflection::add_to(routes)
            .add_service(web_login.max_decoding_message_size(PUBLIC_MESSAGE_BYTES_MAX))
            .add_service(probe.max_decoding_message_size(PUBLIC_MESSAGE_BYTES_MAX))
            .add_service(health_service.max_decoding_message_size(PUBLIC_MESSAGE_BYTES_MAX));
        let services = Gateway::new(routes, metadata.clone(), identities, traffic.clone());
        metadata.administer(
            services
                .routes(Entrance::Cluster)
                .add_service(RelayServer::new(traffic))
                .add_service(departures),
        );
        let mut servers = Vec::new();
        let mut serve = |bound: Bound, tls, entrance| {
            let (socket, routes) = (bound.into_listener(), services.routes(entrance));
            listener::serve(socket, tls, routes, stopped.clone(), runtime)
                .map(|it| servers.push(it))
        };
        if let Some(bound) = bound {
            let address = bound.address;
            serve(bound, None, Entrance::Local(local_admins))?;
            tracing::info!("admin API available at {address}");
        }
        if let Some(RemoteListener { bound, tls }) = remote {
            let address = bound.address;
            serve(bound, Some(tls), Entrance::Remote)?;
            tracing::info!("remote admin API listening on https://{address}");
        }
        let reporter = health.clone();
        let task = runtime.spawn_boxed(async move {
            reporter
                .set_service_status(SERVICE, ServingStatus::Serving)
                .await;
            futures::future::join_all(servers).await;
        });
        Ok(Self {
            services,
            health,
            stopping,
            task,
            runtime: runtime.clone(),
        })
    }

    /// Fails the health checks, so that load balancers choose another node.
    pub fn drain(&self) {
        let health = self.health.clone();
        self.runtime.spawn_boxed(async move {
            for name in ["", SERVICE] {
                health
                    .set_service_status(name, ServingStatus::NotServing)
                    .await;
            }
        });
    }

    /// Stops the admin API. Long-running operations that it started continue in their own tasks, or
    /// resume after the node restarts.
    pub async fn stop(mut self) {
        self.stopping.send_replace(true);
        for name in ["", SERVICE] {
            // Clearing the status ends the health watch streams.
            self.health.clear_service_status(name).await;
        }
        if timeout(ADMINISTRATION_STOP, &mut self.task).await.is_err() {
            tracing::warn!("closed admin connections that were still open at shutdown");
            self.task.abort();
        }
    }
}

/// The `Administration` service, which dispatches each call to the module for its topic.
#[derive(Debug)]
struct Service {
    tools: Tools,
    sites: Option<Sites>,
    // Becomes true when the node starts to shut down.
    stopped: watch::Receiver<bool>,
}

type RpcResult<T> = Result<Response<T>, Status>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_length_is_capped_at_the_limit() {
        for (result, expected) in [
            (0, ADMINISTRATION_PAGE),
            (1, 1),
            (999, 999),
            (1_001, ADMINISTRATION_PAGE),
            (u32::MAX, ADMINISTRATION_PAGE),
        ] {
            assert_eq!(page_length(result), expected, "{result}");
        }
    }
}
