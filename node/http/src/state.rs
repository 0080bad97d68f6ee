//! State shared by all request handlers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use actix_web::http::header::{HeaderName, HeaderValue};
use actix_web::{HttpMessage, HttpRequest};
use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_base::health::Health;
use roadstead_base::net::traffic::Traffic;
use roadstead_base::runtime::limits::Capacity;
use roadstead_base::telemetry::{AccessLog, Metrics};
use roadstead_cache::Cache;
use roadstead_config::Http;
use roadstead_distribution::import::Importer;
use roadstead_gate::Gate;
use roadstead_gate::manifest_pull::Puller;
use roadstead_gate::scan_queue::{Jobs, Updates};
use roadstead_registry::Registry;
use roadstead_registry::in_use::limits::REPORTS_MAX;
use roadstead_replication::Replicator;
use roadstead_sites::Sites;
use tokio::sync::Semaphore;

use crate::Frontend;
use crate::body::{ManifestBudget, Pump};
use crate::guard::Guard;
use crate::limits::{RESPONSE_BYTES_IN_FLIGHT, STREAMS_MAX};
use crate::observed::events::EventSource;
use crate::v2::importing::Importing;
use crate::v2::location::Locations;

/// The state available to every request handler.
#[derive(Debug)]
pub struct Shared {
    pub registry: Registry,
    pub(crate) health: Health,
    pub guard: Guard,
    pub gate: Gate,
    pub(crate) puller: Puller,
    pub(crate) metrics: Arc<Metrics>,
    pub locations: Locations,
    pub(crate) manifest_budget: ManifestBudget,
    pub(crate) pump: Pump,
    // Memory budget, in bytes, for large responses that clients have not read yet.
    pub(crate) response_budget: Arc<Semaphore>,
    // The single permit for checking a blob whose response failed midway.
    pub(crate) blob_check_permit: Arc<Semaphore>,
    // Permits for HTTP/2 requests.
    pub(crate) streams: Arc<Semaphore>,
    // Permits for blobs that are streamed in chunks.
    pub(crate) streaming_permits: Arc<Semaphore>,
    // Permits for in-use reports.
    pub report_permits: Semaphore,
    pub(crate) access_log: AccessLog,
    /// Headers added to every response (`http.headers`).
    pub(crate) headers: Vec<(HeaderName, HeaderValue)>,
    pub(crate) capacity: Capacity,
    pub events: Option<EventSource>,
    pub(crate) importer: Option<Importer>,
    pub scan_jobs: Option<Jobs>,
    pub(crate) frontend: Option<Box<dyn Frontend>>,
    pub cache: Option<Cache>,
    pub replicator: Option<Replicator>,
    pub(crate) sites: Option<Sites>,
    pub traffic: Traffic,
    watchers: Vec<String>,
    is_draining: AtomicBool,
}

impl Shared {
    /// Creates the shared state, with all optional features disabled.
    pub fn new(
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
            frontend: None,
            importer: None,
            scan_jobs: None,
            traffic: Traffic::default(),
            watchers: Vec::new(),
            is_draining: AtomicBool::new(false),
        }
    }

    /// Enables the pull-through cache and the status of replication.
    pub fn with_remotes(self, cache: Option<Cache>, replicator: Replicator) -> Self {
        Self {
            cache,
            replicator: Some(replicator),
            ..self
        }
    }

    /// Enables the exchange with the other site of a pair.
    pub fn with_sites(self, sites: Sites) -> Self {
        Self {
            sites: Some(sites),
            ..self
        }
    }

    /// Enables pull events, and names this node in all events.
    pub fn with_events(self, source: EventSource) -> Self {
        Self {
            events: Some(source),
            ..self
        }
    }

    /// Asks clients to retry for content that an import has not reached.
    pub fn with_importer(self, importer: Importer) -> Self {
        Self {
            importer: Some(importer),
            ..self
        }
    }

    pub fn scan_updates(&self) -> Updates {
        let updates = self.scan_jobs.as_ref().map(|jobs| jobs.updates.clone());
        updates.unwrap_or_default()
    }

    /// Enables the requests of scanners.
    pub fn with_scan_jobs(self, jobs: Jobs) -> Self {
        Self {
            scan_jobs: Some(jobs),
            ..self
        }
    }

    /// Enables the web UI and the JSON API.
    pub fn with_frontend(self, frontend: Box<dyn Frontend>) -> Self {
        Self {
            frontend: Some(frontend),
            ..self
        }
    }

    /// Names the accounts whose reads are not pulls.
    pub fn with_watchers(self, watchers: Vec<String>) -> Self {
        Self { watchers, ..self }
    }

    /// Returns whether `policy.watchers` names the client of an admitted request.
    pub(crate) fn is_watcher(&self, request: &HttpRequest) -> bool {
        let extensions = request.extensions();
        let name = extensions.get::<Principal>().and_then(Principal::name);
        name.is_some_and(|name| self.watchers.iter().any(|it| it == name))
    }

    /// Marks the node as draining, which tells load balancers to send requests elsewhere.
    pub fn drain(&self) {
        self.is_draining.store(true, Ordering::Release);
    }

    /// Enables authentication and rate limits.
    pub fn with_guard(self, guard: Guard) -> Self {
        Self { guard, ..self }
    }

    pub fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Acquire)
    }

    /// Fails for each reason not to be ready that depends on no other member.
    pub fn check_serving(&self) -> Result<(), RegistryError> {
        if self.is_draining() {
            return Err(RegistryError::Draining);
        }
        self.guard.check_open()?;
        self.check_in_service()?;
        self.registry.check_owner()
    }

    /// Fails while a health check or an import keeps the node out of service.
    pub fn check_in_service(&self) -> Result<(), RegistryError> {
        if !self.health.is_healthy() {
            return Err(RegistryError::Unhealthy);
        }
        if Importing::current(self)?.is_some_and(|import| import.blocks_readiness()) {
            return Err(RegistryError::Importing);
        }
        Ok(())
    }
}
