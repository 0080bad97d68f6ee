//! The startup listener, which runs until the node has found its cluster. It reports that the node
//! is alive but not ready.
//!
//! It shares its sockets with the servers that start later, which inherit any connections that it
//! has not accepted. It writes no access log and records no request metrics.

use std::io;
use std::sync::Arc;

use actix_web::http::ConnectionType;
use actix_web::http::header::HeaderValue;
use actix_web::{HttpRequest, HttpResponse, web};
use roadstead_base::error::RegistryError;
use roadstead_base::net::Listener;
use roadstead_base::net::traffic::Traffic;
use roadstead_base::runtime::limits::Capacity;

use super::Server;
use crate::Respond;
use crate::limits::DEBUG_DRAIN_SECONDS;
use crate::request::request_id;
use crate::response::{API_VERSION, REQUEST_ID};
use crate::transport::accept;
use crate::transport::accept::Routes;
use crate::v2::base;

/// The listener that serves requests until the node has found its cluster.
#[derive(Debug)]
pub struct StartupListener {
    server: Server,
}

impl StartupListener {
    /// Serves HTTP on the `http` sockets. Must be called inside an actix system.
    ///
    /// # Errors
    /// Fails if threads or file descriptors cannot be allocated.
    pub fn start(
        http: impl Iterator<Item = io::Result<Listener>>,
        capacity: Capacity,
    ) -> io::Result<Self> {
        let routes: Routes = Arc::new(|app| {
            app.default_service(web::to(respond));
        });
        let mut server = actix_server::Server::build()
            .workers(1)
            .max_concurrent_connections(capacity.connections)
            .shutdown_timeout(DEBUG_DRAIN_SECONDS)
            .disable_signals();
        for listener in http {
            // HTTP/1 only, so that every response closes its connection.
            server = accept::listen(
                server,
                listener?,
                None,
                Arc::clone(&routes),
                Traffic::default(),
            )?;
        }
        Ok(Self {
            server: Server::run(server.run()),
        })
    }

    /// Stops serving, and leaves the sockets open for the servers that follow.
    pub async fn stop(self) {
        self.server.stop(true).await;
    }
}

async fn respond(request: HttpRequest) -> HttpResponse {
    let mut response = match request.path() {
        "/livez" => base::alive(),
        _ => RegistryError::Waiting.error_response(),
    };
    let head = response.head_mut();
    head.set_camel_case_headers(true);
    let (name, value) = API_VERSION;
    head.headers_mut().insert(name, value);
    if let Ok(id) = HeaderValue::from_str(&request_id(request.headers())) {
        head.headers_mut().insert(REQUEST_ID, id);
    }
    // Close the connection so that the client's next request reaches the registry as soon as it has
    // started.
    head.set_connection_type(ConnectionType::Close);
    response
}
