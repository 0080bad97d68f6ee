//! The servers: start and stop.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use actix_http::error::DispatchError;
use actix_http::{HttpService, Protocol};
use actix_rt::net::TcpStream;
use actix_server::GracefulShutdownSignal;
use actix_service::{ServiceFactoryExt, fn_service, map_config};
use actix_web::dev::{AppConfig, ServerHandle};
use actix_web::web::{self, Data};
use actix_web::{App, HttpServer};
use tokio::time::timeout;

use super::Shared;
use super::limits::{
    CONNECTION_WINDOW_BYTES, DEBUG_DRAIN_SECONDS, DISCONNECT_TIME, KEEP_ALIVE_MS,
    REQUEST_HEAD_TIME, STREAM_WINDOW_BYTES,
};
use super::transport::connection::{Connection, Share};
use super::{debug, request};
use crate::config::Http;
use crate::net::Bound;

/// What a client that speaks HTTP/2 from the start begins with (RFC 9113, 3.4), as far as it comes
/// in one piece.
const H2_PREFACE: &[u8; 12] = b"PRI * HTTP/2";

/// A running server.
pub struct Server {
    handle: ServerHandle,
    ended: tokio::task::JoinHandle<io::Result<()>>,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").finish_non_exhaustive()
    }
}

impl Server {
    /// Serves the API. Must be called inside an actix system.
    ///
    /// # Errors
    /// When the system gives no threads.
    pub fn start(bound: Bound, http: &Http, shared: &Arc<Shared>) -> io::Result<Self> {
        let data = Data::from(Arc::clone(shared));
        let workers = std::thread::available_parallelism().map_or(1, usize::from);
        // What `HttpServer` does, over a connection of our own.
        let builder = actix_server::Server::build();
        let draining = builder.graceful_shutdown_signal();
        // HTTP/2 without TLS is what `http.h2c` turns on; `http.http2` is about TLS.
        let is_h2c_enabled = http.is_h2c_enabled;
        let address = bound.address;
        let server = builder
            .workers(workers)
            .max_concurrent_connections((shared.capacity.connections / workers).max(1))
            .shutdown_timeout(http.drain_timeout.as_secs())
            .disable_signals()
            .listen("api", bound.into_listener(), move || {
                let (draining, stopping) = (draining.clone(), draining.clone());
                let app = App::new()
                    .app_data(data.clone())
                    .default_service(web::to(request::serve));
                // A test does not wait so long.
                let keep_alive = roadstead_crash::bound("ROADSTEAD_KEEP_ALIVE_MS", KEEP_ALIVE_MS);
                let keep_alive = Duration::from_millis(keep_alive);
                let service = HttpService::build()
                    .keep_alive(keep_alive)
                    .client_request_timeout(REQUEST_HEAD_TIME)
                    .client_disconnect_timeout(DISCONNECT_TIME)
                    .h2_initial_window_size(STREAM_WINDOW_BYTES)
                    .h2_initial_connection_window_size(CONNECTION_WINDOW_BYTES)
                    .local_addr(address)
                    .graceful_shutdown_signal(move || {
                        let draining = draining.clone();
                        async move { draining.notified().await }
                    })
                    .on_connect_ext(|connection: &Connection, data| {
                        data.insert(connection.requests().clone());
                        match connection.share() {
                            Share::Lane(lane) => drop(data.insert(lane.clone())),
                            Share::Streams(streams) => drop(data.insert(streams.clone())),
                        }
                    })
                    // Names and addresses come from requests, never from this.
                    .finish(map_config(app, |()| AppConfig::default()));
                let greet = move |stream| greet(stream, is_h2c_enabled.then(|| stopping.clone()));
                fn_service(greet).and_then(service)
            })?;
        Ok(Self::run(server.run()))
    }

    /// Serves what operators look at (`http.debug`).
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_debug(
        bound: Bound,
        config: &crate::config::Debug,
        shared: &Arc<Shared>,
    ) -> io::Result<Self> {
        let data = Data::from(Arc::clone(shared));
        let metrics_path = config
            .prometheus
            .is_enabled
            .then(|| config.prometheus.path.clone());
        let server = HttpServer::new(move || {
            App::new()
                .app_data(data.clone())
                .app_data(Data::new(debug::Paths {
                    metrics: metrics_path.clone(),
                }))
                .default_service(web::to(debug::serve))
        })
        .workers(1)
        .client_request_timeout(REQUEST_HEAD_TIME)
        .shutdown_timeout(DEBUG_DRAIN_SECONDS)
        .disable_signals()
        .listen(bound.into_listener())?;
        Ok(Self::run(server.run()))
    }

    pub(super) fn run(server: actix_web::dev::Server) -> Self {
        let handle = server.handle();
        Self {
            handle,
            ended: actix_rt::spawn(server),
        }
    }

    /// Takes no new connections and waits until requests in flight are answered, at most as long
    /// as `http.draintimeout` says.
    pub async fn stop(self, is_graceful: bool) {
        self.handle.stop(is_graceful).await;
        if let Ok(Err(error)) = self.ended.await {
            tracing::error!(%error, "HTTP server failed");
        }
    }
}

/// Finds out which protocol a client speaks. HTTP/2 is spoken where there is a signal for it, which
/// is given when the server begins to stop.
async fn greet(
    stream: TcpStream,
    draining: Option<GracefulShutdownSignal>,
) -> Result<(Connection, Protocol, Option<SocketAddr>), DispatchError> {
    // It fails only when the client has gone already.
    let _ = stream.set_nodelay(true);
    let peer = stream.peer_addr().ok();
    if let Some(draining) = draining {
        let mut first = [0; H2_PREFACE.len()];
        // A client that says nothing must not hold its place for ever.
        let peeked = timeout(REQUEST_HEAD_TIME, stream.peek(&mut first)).await;
        peeked.map_err(|_elapsed| DispatchError::SlowRequestTimeout)??;
        if first == *H2_PREFACE {
            return Ok((Connection::http2(stream, draining), Protocol::Http2, peer));
        }
    }
    Ok((Connection::http1(stream), Protocol::Http1, peer))
}
