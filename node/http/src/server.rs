//! Starts and stops the HTTP servers.

mod debug;
pub(crate) mod startup;

use std::io;
use std::sync::Arc;

use actix_web::dev::ServerHandle;
use actix_web::web::{self, Data};
use actix_web::{App, HttpServer};
use prometheus_client::metrics::gauge::ConstGauge;
use roadstead_base::net::{Bound, Listener};
use roadstead_base::runtime::task::spawn_local;
use roadstead_base::telemetry::Metrics;
use roadstead_config::Http;
use tokio_util::task::AbortOnDropHandle;

use crate::limits::{DEBUG_DRAIN_SECONDS, METRICS_CONNECTIONS_MAX, REQUEST_HEAD_TIME};
use crate::transport::accept;
use crate::transport::accept::Routes;
use crate::{Shared, request};

/// A running server.
pub struct Server {
    handle: ServerHandle,
    ended: tokio::task::JoinHandle<io::Result<()>>,
    renewal: Option<AbortOnDropHandle<()>>,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").finish_non_exhaustive()
    }
}

impl Server {
    /// Starts the API server. Must be called inside an actix system.
    ///
    /// # Errors
    /// Fails if  threads cannot be started.
    pub fn start(listener: Listener, http: &Http, shared: &Arc<Shared>) -> io::Result<Self> {
        let data = Data::from(Arc::clone(shared));
        let routes: Routes = Arc::new(move |app| {
            app.app_data(data.clone())
                .default_service(web::to(request::serve));
        });
        let workers = std::thread::available_parallelism().map_or(1, usize::from);
        let builder = actix_server::Server::build()
            .workers(workers)
            .max_concurrent_connections((shared.capacity.connections / workers).max(1))
            .shutdown_timeout(http.drain_timeout.as_secs())
            .disable_signals();
        let tls = listener.tls.clone();
        let traffic = shared.traffic.clone();
        let builder = accept::listen(builder, listener, Some(http), routes, traffic)?;
        let mut server = Self::run(builder.run());
        if let Some(tls) = tls {
            let renewal = spawn_local(tls.clone().maintain());
            server.renewal = Some(AbortOnDropHandle::new(renewal));
            show_certificate_expiry(&shared.metrics, move || tls.expires());
        }
        Ok(server)
    }

    /// Starts the debug server for operators (`http.debug`).
    ///
    /// # Errors
    /// See [`Self::start`].
    pub fn start_debug(
        bound: Bound,
        config: &roadstead_config::Debug,
        shared: &Arc<Shared>,
    ) -> io::Result<Self> {
        let metrics = config
            .prometheus
            .is_enabled
            .then(|| config.prometheus.path.clone());
        Self::start_for_operators(
            bound,
            debug::Paths {
                metrics,
                has_health: true,
            },
            shared,
        )
    }

    /// Starts the server of `metrics.addr`.
    pub fn start_metrics(bound: Bound, shared: &Arc<Shared>) -> io::Result<Self> {
        let paths = debug::Paths {
            metrics: Some("/metrics".to_owned()),
            has_health: false,
        };
        Self::start_for_operators(bound, paths, shared)
    }

    fn start_for_operators(
        bound: Bound,
        paths: debug::Paths,
        shared: &Arc<Shared>,
    ) -> io::Result<Self> {
        let data = Data::from(Arc::clone(shared));
        let connections = if paths.has_health {
            shared.capacity.connections
        } else {
            METRICS_CONNECTIONS_MAX
        };
        let server = HttpServer::new(move || {
            App::new()
                .app_data(data.clone())
                .app_data(Data::new(paths.clone()))
                .default_service(web::to(debug::serve))
        })
        .workers(1)
        .max_connections(connections)
        .client_request_timeout(REQUEST_HEAD_TIME)
        .shutdown_timeout(DEBUG_DRAIN_SECONDS)
        .disable_signals()
        .listen(bound.into_listener())?;
        Ok(Self::run(server.run()))
    }

    pub(crate) fn run(server: actix_web::dev::Server) -> Self {
        let handle = server.handle();
        Self {
            handle,
            ended: spawn_local(server),
            renewal: None,
        }
    }

    /// Stops accepting connections. If `is_graceful` is set, waits up to `http.draintimeout` for
    /// requests in flight to complete.
    pub async fn stop(self, is_graceful: bool) {
        self.handle.stop(is_graceful).await;
        if let Ok(Err(error)) = self.ended.await {
            tracing::error!(%error, "HTTP server failed");
        }
    }
}

/// Exports the expiry of the API's certificate, which `expires` returns in Unix seconds.
pub fn show_certificate_expiry(
    metrics: &Metrics,
    expires: impl Fn() -> i64 + Send + Sync + 'static,
) {
    metrics.set_source("tls", move |scrape| {
        scrape.metric(
            "roadstead_http_certificate_expiry_seconds",
            "Expiry of the API's TLS certificate as a Unix timestamp",
            &ConstGauge::new(expires()),
        )
    });
}
