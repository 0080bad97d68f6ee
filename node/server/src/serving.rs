//! The components that run while a node serves. They start from the lowest layer up and stop in the
//! reverse order. They have no supervisor, because a panic aborts the process.

mod access_record;
mod blob_cache;
mod diagnostics;
pub(crate) mod events;
mod local_admins;
mod maintenance;
pub(crate) mod policies;
pub(crate) mod remotes;
mod resources;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use roadstead_admin::Administration;
use roadstead_auth::Clients;
use roadstead_base::error::Stopped;
use roadstead_base::health::Health;
use roadstead_base::integrity::disk_space::Space;
use roadstead_base::integrity::divergence::Heartbeats;
use roadstead_base::integrity::marker::StoreGuard;
use roadstead_base::integrity::ownership;
use roadstead_base::net::traffic::Route;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_base::runtime::{Arbiters, leader};
use roadstead_base::telemetry;
use roadstead_base::telemetry::limits::LOG_FLUSH_TIMEOUT;
use roadstead_base::telemetry::metrics::RaftState;
use roadstead_base::telemetry::{AccessLog, Metrics};
use roadstead_cluster::Metadata;
use roadstead_config::{DataDirectory, NodeConfig, Role, Untagged};
use roadstead_distribution::import::{Importer, Resumer};
use roadstead_gate::scan_queue;
use roadstead_http::{Guard, Server, Shared};
use roadstead_images::browse::Browser;
use roadstead_images::promotion::Promoter;
use roadstead_maintenance::archive::Archiver;
use roadstead_maintenance::gc::limits::UNTAGGED_SCAN_INTERVAL;
use roadstead_maintenance::gc::{CollectionState, Collector, CollectorOptions};
use roadstead_maintenance::store_move::{Mover, Pair};
use roadstead_maintenance::verify::Verifier;
use roadstead_maintenance::{archive, gc, store_move};
use roadstead_registry::limits::PULLS_FLUSH_INTERVAL;
use roadstead_registry::repositories::DeletionResumer;
use roadstead_registry::upload::{Tools, Uploads};
use roadstead_registry::{Policy, Pulls, Registry, Repositories, Transfers};
use roadstead_restore::takeover::Takeover;
use roadstead_sites::Sites;
use roadstead_storage::BlobStore;
use roadstead_web::{Routes, Web};

use self::maintenance::{shorten_log, watch_store};
use crate::limits::RELEASE_TIMEOUT;
use crate::monitor::probes::Probe;
use crate::monitor::{Monitor, watch_backlogs, watch_backups};
use crate::opening::directories::{Directories, root};
use crate::opening::listeners::Listeners;
use crate::opening::spare;
use crate::opening::stores::Stores;
use crate::{Environment, system_error};

/// The running components of a node.
pub(crate) struct Serving {
    metadata: Metadata,
    uploads: Uploads,
    pulls: Arc<Pulls>,
    collector: Collector,
    archiver: Option<Archiver>,
    administration: Administration,
    shared: Arc<Shared>,
    access_log: AccessLog,
    server: Server,
    /// The servers of `http.debug` and `metrics`.
    operator_servers: Vec<Server>,
}

impl Serving {
    /// Starts all components on a store and metadata that are known to belong together.
    pub(crate) fn start(
        environment: &Environment<'_>,
        listeners: Listeners,
        policy: Policy,
        http_guard: Guard,
        stores: Stores,
        metadata: Metadata,
    ) -> Result<Self, Stopped> {
        let (store, configured) = (stores.serving, stores.configured);
        let Environment {
            config,
            capacity,
            runtime,
            logs,
            metrics,
            directories,
            ..
        } = environment;
        show_raft(metrics, metadata.clone());
        telemetry::cluster::register(metrics, metadata.clone(), runtime.handle());
        telemetry::conditions::register(metrics, metadata.clone());
        let workers = std::thread::available_parallelism().map_or(1, usize::from);
        let arbiters = Arbiters::new(
            (0..workers)
                .map(|_| environment.closing.new_arbiter())
                .collect(),
        );
        let mut guard = StoreGuard::new(metadata.clone(), Arc::clone(&store));
        guard.former = stores.takeover.as_ref().map(|it| it.former);
        let space = watch_space(config, directories, &metadata, configured.pair.clone())?;
        // Start the archiver before the workers that wait for it.
        let archiver = start_archiver(environment, &metadata, &store, &space, stores.takeover);
        runtime.spawn_boxed(ownership::watch(guard.clone()));
        let tools = Tools {
            metadata: metadata.clone(),
            store: Arc::clone(&store),
            guard: guard.clone(),
            space: space.clone(),
            metrics: Arc::clone(metrics),
        };
        let uploads = Uploads::start(tools, arbiters.clone(), capacity.uploads);
        release_on_request(&metadata, &uploads);
        let collection_tools = gc::Tools {
            metadata: metadata.clone(),
            store: Arc::clone(&store),
            guard: guard.clone(),
        };
        let collector = Collector::spawn(
            collection_tools.clone(),
            collector_options(config),
            config.collection.duty_cycle,
            &arbiters,
            runtime.handle().clone(),
        );
        show_collection(metrics, collector.clone());
        if !config.storage.is_read_only {
            let resumer = DeletionResumer::new(metadata.clone());
            runtime.spawn_boxed(leader::run(metadata.clone(), resumer));
            runtime.spawn_boxed(leader::run(metadata.clone(), Heartbeats(guard.clone())));
        }
        let importer = Importer::new(guard.clone(), policy.clone());
        runtime.spawn_boxed(leader::run(
            metadata.clone(),
            Resumer::new(importer.clone()),
        ));
        runtime.spawn_boxed(watch_store(guard.clone()));
        let monitor = Monitor {
            guard: guard.clone(),
            pair: configured.pair.clone(),
            store: Probe::store(environment, guard.clone(), Arc::clone(&stores.writes)),
            writes: stores.writes,
            disk: Probe::disk(environment, guard.metadata().clone()),
            tls: listeners.http.tls.clone(),
            keyring: environment.keyring.clone(),
            is_read_only: config.storage.is_read_only,
            forwards: config.cluster.forwards,
        };
        if let Some(pair) = &configured.pair {
            runtime.spawn_boxed(Arc::clone(pair).watch());
        }
        let mover = Mover::new(configured, guard.clone(), importer.clone(), space.clone());
        let mover = Arc::new(mover);
        if !config.storage.is_read_only {
            let worker = store_move::Worker::new(Arc::clone(&mover));
            runtime.spawn_boxed(leader::run(metadata.clone(), worker));
        }
        if config.archive.is_only_copy {
            let verifier = Verifier::new(collection_tools.clone());
            runtime.spawn_boxed(roadstead_restore::stateless::verify(
                metadata.clone(),
                verifier,
                Arc::clone(metrics),
            ));
        }
        runtime.spawn_boxed(shorten_log(
            metadata.clone(),
            space.clone(),
            directories.metadata.clone(),
        ));

        if matches!(config.cluster.data, DataDirectory::At(_)) {
            runtime.spawn_boxed(spare::create_when_possible(directories.metadata.clone()));
        }

        access_record::start(environment, &metadata, &http_guard);
        let events = events::start(environment, &metadata, &listeners.http.socket);
        let tools = roadstead_admin::Tools {
            metadata: metadata.clone(),
            collector: collector.clone(),
            uploads: uploads.clone(),
            verifier: Verifier::new(collection_tools),
            metrics: Arc::clone(metrics),
            is_read_only: config.storage.is_read_only,
            log_filter: logs.filter(),
        };

        let health = Health::start(&config.health, Arc::clone(&store), runtime.handle());
        let registry = Registry::new(
            metadata.clone(),
            Arc::clone(&store),
            uploads.clone(),
            Repositories::new(metadata.clone(), arbiters.clone()),
            policy,
            space,
            guard.clone(),
        )
        .with_blob_cache(blob_cache::start(environment, &metadata));
        let warmer = roadstead_registry::blobs::cache_warming::Warmer(registry.clone());
        let transfers = Transfers {
            registry: registry.clone(),
            arbiters,
        };
        let (cache, replicator) = remotes::start(environment, transfers.clone());
        let scan_jobs = scan_queue::Jobs::new(config.scanning.clone(), transfers.clone());
        scan_queue::metrics::register(metrics, metadata.clone());
        let scrub = diagnostics::start_scrub(
            environment,
            tools.verifier.clone(),
            guard,
            transfers.clone(),
            cache.clone(),
            replicator.clone(),
        );
        let policies =
            policies::start(environment, &metadata, registry.clone(), replicator.clone());
        let resources = resources::start(environment, &metadata, &http_guard, &policies);
        let sites = Sites::start(
            metadata.clone(),
            resources.clone(),
            replicator.clone(),
            runtime.handle(),
        );
        roadstead_sites::metrics::register(metrics, metadata.clone());
        let pulls = Arc::clone(registry.pulls());
        runtime.spawn_boxed(Arc::clone(&pulls).run(metadata.clone()));
        runtime.spawn_boxed(registry.clone().run_meter());
        let access_log = AccessLog::start(&config.log);
        metrics.show_dropped("access", access_log.dropped());
        metrics.show_dropped("main", logs.dropped());
        let shared = Shared::new(
            registry.clone(),
            health,
            Arc::clone(metrics),
            access_log.clone(),
            &config.http,
            *capacity,
        );
        if let Some(address) = listeners.http.address() {
            shared.traffic.enable_tunnels(metadata.clone(), address);
        }
        let shared = shared.with_scan_jobs(scan_jobs);
        let browser = Arc::new(Browser::new(
            metadata.clone(),
            shared.registry.clone(),
            shared.gate.clone(),
            shared.scan_updates(),
            cache.clone(),
        ));
        let promoter = Arc::new(Promoter::new(
            transfers,
            shared.gate.clone(),
            shared.scan_updates(),
            cache.clone(),
            importer.clone(),
            events.notifier.clone(),
            config.http.host.clone(),
        ));
        let exposure = roadstead_admin::Exposure {
            identities: roadstead_admin::Identities {
                authenticator: http_guard.authenticator.clone(),
                clients: Clients::new(&config.http.clients),
                refusals: http_guard.refusals.clone(),
                sites: Some(sites.clone()),
                is_delete_enabled: config.storage.is_delete_enabled,
            },
            local_admins: local_admins::start(
                environment,
                listeners.administration.as_ref(),
                &http_guard,
            )?,
            remote: listeners.remote_administration,
            traffic: shared.traffic.clone(),
            drain_notice: config
                .cluster
                .group
                .as_ref()
                .map_or(Duration::ZERO, |group| group.drain.notice),
            registry_url: crate::opening::listeners::registry_url(&config.http, &listeners.http),
            has_ui: config.ui.is_enabled,
        };
        let administration = Administration::start(
            listeners.administration,
            exposure,
            tools,
            roadstead_admin::Features {
                notifier: events.notifier.clone(),
                policies,
                resources: resources.clone(),
                replicator: replicator.clone(),
                cache: cache.clone(),
                importer: Some((importer.clone(), registry)),
                browser: Some(Arc::clone(&browser)),
                promoter: Some(Arc::clone(&promoter)),
                warmer: Some(warmer),
                mover: Some(mover),
                scrub: scrub.clone(),
            },
            runtime.handle(),
        )
        .map_err(system_error("serve the admin API"))?;
        let web = config.ui.is_enabled.then(|| Web {
            metadata: metadata.clone(),
            browser,
            promoter,
            admin: administration.services.clone(),
            resources,
            store,
            refuses_proxies: http_guard.authenticator.is_none() && !config.ui.is_explicit,
            listener: listeners.http.address(),
        });
        let shared = Arc::new(
            shared
                .with_guard(http_guard)
                .with_watchers(config.policies.watchers.clone())
                .with_frontend(Box::new(Routes { web }))
                .with_events(events)
                .with_remotes(cache, replicator)
                .with_sites(sites)
                .with_importer(importer),
        );
        diagnostics::report_exposure(metadata.board(), config);
        runtime.spawn_boxed(monitor.start(&shared));
        let admin = administration.services.for_role(Role::Viewer);
        let is_scanning = config.scanning.secret_file.is_some();
        runtime.spawn_boxed(watch_backlogs(metadata.clone(), scrub, admin, is_scanning));
        runtime.spawn_boxed(watch_backups(metadata.board().clone()));
        let server = Server::start(listeners.http, &config.http, &shared);
        let server = server.map_err(system_error("serve clients"))?;
        let mut operator_servers = Vec::new();
        if let Some((bound, debug)) = listeners.debug.zip(config.http.debug.as_ref()) {
            tracing::info!("debug server listening on http://{}", bound.address);
            let started = Server::start_debug(bound, debug, &shared);
            operator_servers.push(started.map_err(system_error("serve metrics and health"))?);
        }
        if let Some(bound) = listeners.metrics {
            tracing::info!("metrics available at http://{}/metrics", bound.address);
            let started = Server::start_metrics(bound, &shared);
            operator_servers.push(started.map_err(system_error("serve metrics"))?);
        }
        Ok(Self {
            metadata,
            uploads,
            pulls,
            archiver,
            collector,
            administration,
            shared,
            access_log,
            server,
            operator_servers,
        })
    }

    /// Completes when another node has taken over this node's synchronous archive.
    pub(crate) async fn fenced(&self) {
        match &self.archiver {
            Some(archiver) => archiver.fenced().await,
            None => std::future::pending().await,
        }
    }

    /// Returns whether this node is being removed, and passes its clients to another member.
    pub(crate) fn is_forwarding_its_last_clients(&self) -> bool {
        let traffic = &self.shared.traffic;
        traffic.is_withdrawn() && matches!(traffic.route(), Route::Through(_))
    }

    /// Signals load balancers and peers to stop sending work to this node.
    pub(crate) fn drain(&self) {
        self.shared.drain();
        self.administration.drain();
        self.metadata.set_draining();
    }

    /// Stops all components. If `interrupted` completes, the remaining graceful steps are skipped.
    pub(crate) async fn stop(self, is_graceful: bool, interrupted: impl Future<Output = ()>) {
        let stopped = async {
            self.server.stop(is_graceful).await;
            self.collector.stop();
            // Must not delay a shutdown without a quorum.
            let counts = Box::pin(self.shared.registry.flush_counts());
            let flushed = futures::future::join(self.pulls.flush(&self.metadata), counts);
            let _ = tokio::time::timeout(PULLS_FLUSH_INTERVAL, flushed).await;
            // Released uploads can be resumed after the node restarts. Repositories need no
            // cleanup: a manifest write is either in the log or not.
            let released = tokio::time::timeout(RELEASE_TIMEOUT, self.uploads.release_all());
            if released.await.is_err() {
                tracing::warn!("timed out releasing uploads");
            }
            // A member must flush while it still leads; a single node flushes last.
            let mut archiver = self.archiver;
            if let Some(archiver) = archiver.take_if(|_| !self.metadata.address().is_empty()) {
                archiver.stop().await;
            }
            self.metadata.leave().await;
            if let Some(archiver) = archiver {
                archiver.stop().await;
            }
            // The admin API stops last, because operators take its end as the sign that the node
            // has stopped.
            self.administration.stop().await;
        };
        tokio::select! {
            () = stopped => {}
            () = interrupted => tracing::warn!("interrupted; stopping immediately"),
        }
        for server in self.operator_servers {
            server.stop(false).await;
        }
        self.access_log.flush(LOG_FLUSH_TIMEOUT);
    }
}

fn start_archiver(
    environment: &Environment<'_>,
    metadata: &Metadata,
    store: &Arc<dyn BlobStore>,
    space: &Space,
    takeover: Option<Takeover>,
) -> Option<Archiver> {
    let config = environment.config.archive;
    if environment.config.storage.is_read_only && !config.is_enabled {
        let worker = archive::UnarchivedChanges::new(metadata.clone(), Arc::clone(store));
        environment
            .runtime
            .spawn_boxed(leader::run(metadata.clone(), worker));
    }
    config.is_enabled.then(|| {
        archive::metrics::register(&environment.metrics, metadata.clone());
        let context = archive::Context {
            metadata: metadata.clone(),
            store: Arc::clone(store),
            space: space.clone(),
            is_synchronous: config.is_synchronous,
            is_only_copy: config.is_only_copy,
        };
        let takeover = takeover.map(|takeover| {
            // Reads need not wait: the state is that of the archive, and of the configuration.
            metadata
                .archive()
                .advance(metadata.applied_index().unwrap_or_default());
            takeover.finish(context.clone()).boxed()
        });
        Archiver::start(context, takeover, environment.runtime.handle())
    })
}

/// Sets the handler that releases an upload when a peer has a request for it.
fn release_on_request(metadata: &Metadata, uploads: &Uploads) {
    let uploads = uploads.clone();
    metadata.on_release(move |upload| {
        let uploads = uploads.clone();
        Box::pin(async move {
            // The peer read the ID from the upload's record, so it should be valid.
            if let Ok(id) = upload.parse() {
                uploads.release(id).await;
            }
        })
    });
}

fn collector_options(config: &NodeConfig) -> CollectorOptions {
    CollectorOptions {
        rate: config.collection.rate,
        sweep: config.collection.sweep,
        untagged_look: untagged_scan_interval(config.collection.untagged.as_ref()),
        purging: config.storage.upload_purging.clone(),
        is_read_only: config.storage.is_read_only,
    }
}

/// Returns the interval between scans for untagged manifests. A short expiry age shortens it.
fn untagged_scan_interval(untagged: Option<&Untagged>) -> Duration {
    match untagged {
        Some(Untagged::Expire { age, .. }) => (*age / 4).min(UNTAGGED_SCAN_INTERVAL),
        Some(Untagged::Keep) | None => UNTAGGED_SCAN_INTERVAL,
    }
}

fn watch_space(
    config: &NodeConfig,
    directories: &Directories,
    metadata: &Metadata,
    pair: Option<Arc<Pair>>,
) -> Result<Space, Stopped> {
    let disks = directories.on_disk(config, metadata);
    let (datadir, next) = (
        directories.metadata.clone(),
        root(config.storage.next.as_ref()).cloned(),
    );
    // Of two stores, only the one that gets new uploads can make the node refuse them.
    let is_in_use = move |directory: &Path| {
        let is_next = next.as_deref() == Some(directory);
        directory == datadir || is_next == pair.as_ref().is_some_and(|it| it.uploads_to_next())
    };
    Space::watch(disks, config.storage.reserve, is_in_use)
        .map_err(system_error("monitor disk space"))
}

/// Exports the Raft status, which is read at each scrape.
fn show_raft(metrics: &Metrics, metadata: Metadata) {
    metrics.show_raft(move || {
        let status = metadata.status();
        Some(RaftState {
            is_leader: status.is_leader,
            term: status.term,
            last_log_index: status.last_log_index,
            last_applied_index: status.last_applied_index,
            snapshot_index: status.snapshot_index,
            certificate_expires: metadata.certificate_expires(),
        })
    });
}

/// Exports the GC status, which is read at each scrape.
fn show_collection(metrics: &Metrics, collector: Collector) {
    roadstead_maintenance::gc::metrics::show_collection(metrics, move || CollectionState {
        counts: collector.progress().counts(),
        waits: collector.progress().waits(),
        swept: collector.progress().swept(),
        is_alarmed: collector.is_alarmed(),
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untagged_scan_interval_follows_the_expiry_age() {
        let expire = |seconds| Untagged::Expire {
            age: Duration::from_secs(seconds),
            repositories: Vec::new(),
        };
        for (untagged, seconds) in [
            (None, 60),
            (Some(Untagged::Keep), 60),
            (Some(expire(8)), 2),
            (Some(expire(30 * 24 * 60 * 60)), 60),
        ] {
            let expected = Duration::from_secs(seconds);
            assert_eq!(
                untagged_scan_interval(untagged.as_ref()),
                expected,
                "{untagged:?}"
            );
        }
    }
}
