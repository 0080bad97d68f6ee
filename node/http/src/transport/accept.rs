//! Accepts connections: performs the TLS handshake, selects the protocol and passes the connection
//! to actix-http.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use actix_http::error::DispatchError;
use actix_http::{HttpService, Protocol};
use actix_server::{GracefulShutdownSignal, ServerBuilder};
use actix_service::{ServiceFactory, ServiceFactoryExt, fn_service, map_config};
use actix_web::App;
use actix_web::dev::AppConfig;
use actix_web::web::ServiceConfig;
use roadstead_auth::Clients;
use roadstead_base::net::tls::{Acceptor, PeerIdentity};
use roadstead_base::net::traffic::Traffic;
use roadstead_base::net::{ListenSocket, Listener};
use roadstead_config::Http;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::time::{sleep, timeout};

use super::connection::Connection;
use super::socket::Socket;
use crate::limits::{
    CONNECTION_WINDOW_BYTES, DETOUR_TIME, DISCONNECT_TIME, KEEP_ALIVE_MS, REQUEST_HEAD_TIME,
    STREAM_WINDOW_BYTES,
};

/// The start of the HTTP/2 connection preface (RFC 9113, 3.4).
const H2_PREFACE: &[u8; 12] = b"PRI * HTTP/2";

/// Read buffer below TLS. Without one, rustls makes a system call for every 4 KiB.
const TLS_READ_BYTES: usize = 32 * 1024;

/// How long an idle HTTP/1 connection stays open at shutdown, for a request already in transit.
const LAST_REQUEST_TIME: Duration = Duration::from_millis(500);

const PLAINTEXT_REFUSAL: &[u8] = b"HTTP/1.0 400 Bad Request\r\n\r\nThis port requires HTTPS.\n";

/// Registers handlers with each worker's application.
pub(crate) type Routes = Arc<dyn Fn(&mut ServiceConfig) + Send + Sync>;

type Accepted = (Connection, Protocol, Option<SocketAddr>);

/// Adds a listener to a server. Without `http`, it speaks only HTTP/1.
pub(crate) fn listen(
    builder: ServerBuilder,
    listener: Listener,
    http: Option<&Http>,
    routes: Routes,
    traffic: Traffic,
) -> io::Result<ServerBuilder> {
    let transport = Transport {
        offers_http2: http.is_some_and(|http| match listener.tls {
            Some(_) => !http.is_http2_disabled,
            None => http.is_h2c_enabled,
        }),
        tls: listener.tls,
        clients: Arc::new(http.map(|it| Clients::new(&it.clients)).unwrap_or_default()),
        draining: builder.graceful_shutdown_signal(),
        routes,
        traffic,
    };
    match listener.socket {
        ListenSocket::Tcp(bound) => builder.listen("http", bound.into_listener(), move || {
            transport.clone().service(Socket::Tcp)
        }),
        ListenSocket::Unix(socket) => builder.listen_uds("http", socket, move || {
            transport.clone().service(Socket::Unix)
        }),
    }
}

#[derive(Clone)]
struct Transport {
    tls: Option<Acceptor>,
    offers_http2: bool,
    clients: Arc<Clients>,
    draining: GracefulShutdownSignal,
    routes: Routes,
    traffic: Traffic,
}

impl Transport {
    fn service<S: 'static>(self, wrap: fn(S) -> Socket) -> impl ServiceFactory<S, Config = ()> {
        let http = http_service(self.clone());
        fn_service(move |stream| self.clone().admit(wrap(stream))).and_then(http)
    }

    /// Prepares a connection for this node to serve, or forwards it until it ends.
    async fn admit(self, mut socket: Socket) -> Result<Accepted, DispatchError> {
        if let Some(stream) = socket.tcp() {
            // Fails only if the client has already disconnected.
            let _ = stream.set_nodelay(true);
        }
        let open = self.traffic.withdrawal().open_connection();
        let origin = socket.peer().and_then(|peer| self.traffic.origin_of(peer));
        // A connection is forwarded only once.
        if origin.is_none()
            && self.traffic.is_deferring()
            && let Some(client) = socket.peer()
            && Box::pin(self.traffic.forward(&mut socket, client)).await
        {
            return Err(io::Error::from(io::ErrorKind::ConnectionAborted).into());
        }
        let accepted = timeout(REQUEST_HEAD_TIME, self.accept(socket, origin)).await;
        let (mut connection, protocol, peer) =
            accepted.map_err(|_| DispatchError::SlowRequestTimeout)??;
        connection.open = Some(open);
        Ok((connection, protocol, peer))
    }

    /// `origin` is the client's address if another node has forwarded the connection.
    async fn accept(self, mut socket: Socket, origin: Option<SocketAddr>) -> io::Result<Accepted> {
        let peer = origin.or_else(|| socket.peer());
        let mut identity = None;
        if self.tls.is_some() || self.offers_http2 {
            self.first_byte(&socket).await?;
        }
        if let Some(tls) = &self.tls {
            let result = Box::pin(handshake(tls, socket, self.protocols(peer))).await;
            (socket, identity) = result.inspect_err(|error| {
                // Other kinds are disconnects, such as those of TCP health checks.
                if error.kind() == io::ErrorKind::InvalidData {
                    let peer = peer.map(tracing::field::display);
                    tracing::info!(peer, %error, "TLS handshake failed");
                }
            })?;
        }
        let (mut connection, protocol) = if self.offers_http2 && speaks_http2(&socket).await? {
            let retired = self.retired(origin.is_some());
            (
                Connection::http2(socket, identity, &self.draining, retired),
                Protocol::Http2,
            )
        } else {
            (Connection::http1(socket, identity), Protocol::Http1)
        };
        connection.is_forwarded = origin.is_some();
        Ok((connection, protocol, peer))
    }

    /// Returns the ALPN protocols for a peer, in order of preference.
    ///
    /// HTTP/2 carries one window per round trip, and a window that fills a long link would need too
    /// much memory. A proxy is near, and uses the pings of HTTP/2 to detect a frozen node.
    fn protocols(&self, peer: Option<SocketAddr>) -> &'static [&'static [u8]] {
        if !self.offers_http2 {
            &[b"http/1.1", b"http/1.0"]
        } else if peer.is_none_or(|peer| self.clients.is_proxy(peer.ip())) {
            &[b"h2", b"http/1.1", b"http/1.0"]
        } else {
            &[b"http/1.1", b"h2", b"http/1.0"]
        }
    }

    /// Completes when a connection that opens now should take no further requests.
    fn retired(&self, is_forwarded: bool) -> impl Future<Output = ()> + use<> {
        let (draining, deferred) = (self.draining.clone(), self.traffic.deferred());
        // A load balancer keeps sending connections until it has noticed that this node defers.
        let is_detour = is_forwarded || self.traffic.is_deferring();
        async move {
            tokio::select! {
                () = draining.notified() => {}
                () = deferred => {}
                () = sleep(DETOUR_TIME), if is_detour => {}
            }
        }
    }

    /// Waits until the client sends something. A silent client does not delay shutdown.
    async fn first_byte(&self, socket: &Socket) -> io::Result<()> {
        let mut byte = [0];
        tokio::select! {
            peeked = socket.peek(&mut byte) => peeked.map(drop),
            () = closing(self.draining.notified()) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

/// Completes when an idle connection is closed because of `reason`.
async fn closing(reason: impl Future<Output = ()>) {
    reason.await;
    sleep(LAST_REQUEST_TIME).await;
}

async fn handshake(
    tls: &Acceptor,
    socket: Socket,
    protocols: &[&[u8]],
) -> io::Result<(Socket, Option<PeerIdentity>)> {
    let mut socket = BufReader::with_capacity(TLS_READ_BYTES, socket);
    // An HTTP method starts with a letter; a TLS record does not.
    if socket
        .fill_buf()
        .await?
        .first()
        .is_some_and(u8::is_ascii_uppercase)
    {
        socket.write_all(PLAINTEXT_REFUSAL).await?;
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the client sent plain HTTP",
        ));
    }
    let (stream, identity) = tls.accept(socket, protocols).await?;
    Ok((Socket::Tls(Box::new(stream)), identity))
}

async fn speaks_http2(socket: &Socket) -> io::Result<bool> {
    if let Socket::Tls(stream) = socket {
        return Ok(stream.get_ref().1.alpn_protocol() == Some(b"h2"));
    }
    let mut first = [0; H2_PREFACE.len()];
    socket.peek(&mut first).await?;
    Ok(first == *H2_PREFACE)
}

fn http_service(
    transport: Transport,
) -> impl ServiceFactory<Accepted, Config = (), Error = DispatchError, InitError = ()> + use<> {
    let keep_alive = roadstead_crash::bound("ROADSTEAD_KEEP_ALIVE_MS", KEEP_ALIVE_MS);
    let app = App::new().configure(|config| (transport.routes)(config));
    HttpService::build()
        .keep_alive(Duration::from_millis(keep_alive))
        .client_request_timeout(REQUEST_HEAD_TIME)
        .client_disconnect_timeout(DISCONNECT_TIME)
        .h2_initial_window_size(STREAM_WINDOW_BYTES)
        .h2_initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .graceful_shutdown_signal(move || closing(transport.retired(false)))
        .on_connect_ext(Connection::describe)
        // The default is unused: host names and schemes come from requests and connections.
        .finish(map_config(app, |()| AppConfig::default()))
}
