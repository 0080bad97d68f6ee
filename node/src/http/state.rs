//! State shared by all request handlers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use actix_web::http::header::{HeaderName, HeaderValue};
use actix_web::{HttpMessage, HttpRequest};
use roadstead_cluster::Metadata;
use tokio::sync::Semaphore;

use super::body::{ManifestBudget, Pump};
use super::events::EventSource;
use super::guard::Guard;
use super::importing::Importing;
use super::limits::{RESPONSE_BYTES_IN_FLIGHT, STREAMS_MAX};
use super::v2::location::Locations;
use super::web::Web;
use crate::auth::Principal;
use crate::base::error::RegistryError;
use crate::base::health::Health;
use crate::base::net::traffic::Traffic;
use crate::base::runtime::limits::Capacity;
use crate::base::telemetry::{AccessLog, Metrics};
use crate::config::Http;
use crate::content::in_use::limits::REPORTS_MAX;
use crate::content::registry::Registry;
use crate::exchange::import::Importer;
use crate::exchange::pull_through::Cache;
use crate::exchange::replication::Replicator;
use crate::manage::browse::Browser;
use crate::manage::sites::Sites;
use crate::supply_chain::gate::Gate;
use crate::supply_chain::manifest_pull::Puller;
use crate::supply_chain::scan_queue::{Jobs, Updates};

/// The state available to every request handler.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) registry: Registry,
    pub(super) health: Health,
    pub(crate) guard: Guard,
    pub(crate) gate: Gate,
    pub(super) puller: Puller,
    pub(super) metrics: Arc<Metrics>,
    pub(super) locations: Locations,
    pub(super) manifest_budget: ManifestBudget,
    pub(super) pump: Pump,
    // Memory budget, in bytes, for large responses that clients have not read yet.
    pub(super) response_budget: Arc<Semaphore>,
    // The single permit for checking a blob whose response failed midway.
    pub(super) blob_check_permit: Arc<Semaphore>,
    // Permits for HTTP/2 requests.
    pub(super) streams: Arc<Semaphore>,
    // Permits for blobs that are streamed in chunks.
    pub(super) streaming_permits: Arc<Semaphore>,
    // Permits for in-use reports.
    pub(super) report_permits: Semaphore,
    pub(super) access_log: AccessLog,
    /// Headers added to every response (`http.headers`).
    pub(super) headers: Vec<(HeaderName, HeaderValue)>,
    pub(super) capacity: Capacity,
    pub(super) events: Option<EventSource>,
    pub(super) importer: Option<Importer>,
    pub(super) scan_jobs: Option<Jobs>,
    pub(super) web: Option<Web>,
    pub(super) cache: Option<Cache>,
    pub(super) replicator: Option<Replicator>,
    pub(super) sites: Option<Sites>,
    pub(crate) traffic: Traffic,
    watchers: Vec<String>,
    is_draining: AtomicBool,
}

impl Shared {
    /// Creates the shared state, with all optional features disabled.
    pub(crate) fn new(
        registry: Registry,
        health: Health,
        metrics: Arc<Metrics>,
        access_log: AccessLog,
        http: &Http,
        capacity: Capacity,
    ) -> Self {
        let pairs = http.headers.iter().flat_map(|header| {
            header.values.iter().filter_map(|value| {
                // Configuration loading has already validated the name and the value.
                let name = HeaderName::try_from(header.name.as_str()).ok()?;
                Some((name, HeaderValue::from_str(value).ok()?))
            })
        });
        let gate = Gate::new(registry.clone(), &metrics);
        Self {
            pump: Pump::new(registry.space().clone()),
            puller: Puller::new(registry.clone(), gate.clone()),
            gate,
            registry,
            health,
            guard: Guard::default(),
            metrics,
            locations: Locations::new(http),
            manifest_budget: ManifestBudget::new(),
            response_budget: Arc::new(Semaphore::new(RESPONSE_BYTES_IN_FLIGHT)),
            blob_check_permit: Arc::new(Semaphore::new(1)),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            streaming_permits: Arc::new(Semaphore::new(capacity.in_chunks)),
            report_permits: Semaphore::new(REPORTS_MAX),
            access_log,
            headers: pairs.collect(),
            capacity,
            events: None,
            cache: None,
            replicator: None,
            sites: None,
            web: None,
            importer: None,
            scan_jobs: None,
            traffic: Traffic::default(),
            watchers: Vec::new(),
            is_draining: AtomicBool::new(false),
        }
    }

    /// Enables the pull-through cache and the status of replication.
    pub(crate) fn with_remotes(self, cache: Option<Cache>, replicator: Replicator) -> Self {
        Self {
            cache,
            replicator: Some(replicator),
            ..self
        }
    }

    /// Enables the exchange with the other site of a pair.
    pub(crate) fn with_sites(self, sites: Sites) -> Self {
        Self {
            sites: Some(sites),
            ..self
        }
    }

    /// Enables pull events, and names this node in all events.
    pub(crate) fn with_events(self, source: EventSource) -> Self {
        Self {
            events: Some(source),
            ..self
        }
    }

    /// Asks clients to retry for content that an import has not reached.
    pub(crate) fn with_importer(self, importer: Importer) -> Self {
        Self {
            importer: Some(importer),
            ..self
        }
    }

    /// Returns a browser that shares signature verification results with pulls.
    pub(crate) fn browser(&self, metadata: Metadata, cache: Option<Cache>) -> Browser {
        Browser::new(
            metadata,
            self.registry.clone(),
            self.gate.clone(),
            self.scan_updates(),
            cache,
        )
    }

    pub(crate) fn scan_updates(&self) -> Updates {
        let updates = self.scan_jobs.as_ref().map(|jobs| jobs.updates.clone());
        updates.unwrap_or_default()
    }

    /// Enables the requests of scanners.
    pub(crate) fn with_scan_jobs(self, jobs: Jobs) -> Self {
        Self {
            scan_jobs: Some(jobs),
            ..self
        }
    }

    /// Enables the web UI and the JSON API.
    pub(crate) fn with_web(self, web: Option<Web>) -> Self {
        Self { web, ..self }
    }

    /// Names the accounts whose reads are not pulls.
    pub(crate) fn with_watchers(self, watchers: Vec<String>) -> Self {
        Self { watchers, ..self }
    }

    /// Returns whether `policy.watchers` names the client of an admitted request.
    pub(super) fn is_watcher(&self, request: &HttpRequest) -> bool {
        let extensions = request.extensions();
        let name = extensions.get::<Principal>().and_then(Principal::name);
        name.is_some_and(|name| self.watchers.iter().any(|it| it == name))
    }

    /// Marks the node as draining, which tells load balancers to send requests elsewhere.
    pub(crate) fn drain(&self) {
        self.is_draining.store(true, Ordering::Release);
    }

    /// Enables authentication and rate limits.
    pub(crate) fn with_guard(self, guard: Guard) -> Self {
        Self { guard, ..self }
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Acquire)
    }

    /// Fails for each reason not to be ready that depends on no other member.
    pub(crate) fn check_serving(&self) -> Result<(), RegistryError> {
        if self.is_draining() {
            return Err(RegistryError::Draining);
        }
        self.guard.check_open()?;
        self.check_in_service()?;
        self.registry.check_owner()
    }

    /// Fails while a health check or an import keeps the node out of service.
    pub(crate) fn check_in_service(&self) -> Result<(), RegistryError> {
        if !self.health.is_healthy() {
            return Err(RegistryError::Unhealthy);
        }
        if Importing::current(self)?.is_some_and(|import| import.blocks_readiness()) {
            return Err(RegistryError::Importing);
        }
        Ok(())
    }
}
