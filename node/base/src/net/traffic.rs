//! Where this node's clients are served, and the tunnel that takes them to another member.
//!
//! The tunnel carries a connection's bytes unchanged. The receiver terminates TLS and authenticates
//! the client itself, so it trusts the sender for nothing but the client's address.

use std::collections::HashMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::BytesMut;
use futures::channel::mpsc;
use futures::stream::BoxStream;
use futures::{SinkExt, Stream, StreamExt, stream};
use roadstead_cluster::Metadata;
use roadstead_proto::rpc::peer::RelayedBytes;
use roadstead_proto::rpc::peer::relay_client::RelayClient;
use roadstead_proto::rpc::peer::relay_server::Relay;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status, Streaming};

use super::withdrawal::Withdrawal;
use crate::error::Source;
use crate::runtime::mutex::lock;
use crate::runtime::task::spawn;

const CLIENT: &str = "roadstead-client";

const CHUNK_BYTES: usize = 64 << 10;

/// How long a member may take to accept a connection.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(3);

/// How long either end may refuse to read. A client that stops reading must not hold a tunnel.
const STALL_TIMEOUT: Duration = Duration::from_mins(5);

/// Connection data that is present if another member has forwarded the connection.
#[derive(Clone, Copy, Debug)]
pub struct Forwarded;

/// Where new clients should be served.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Route {
    #[default]
    Here,
    /// The node is not ready because of this condition, so load balancers choose another.
    Elsewhere(String),
    /// The node forwards them to the members with these peer addresses.
    Through(Vec<String>),
    /// The node is not ready because it is about to be removed.
    Leaving,
}

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Traffic(Arc<State>);

#[derive(Debug, Default)]
struct State {
    /// Notifies only when the route ceases to be [`Route::Here`].
    route: watch::Sender<Route>,
    /// The way to other members, and the address of the registry listener.
    ends: OnceLock<(Metadata, SocketAddr)>,
    /// The client of each local connection that the listener has not accepted yet.
    arrivals: Mutex<HashMap<SocketAddr, (SocketAddr, oneshot::Sender<()>)>>,
    withdrawal: Withdrawal,
}

impl Traffic {
    /// Enables tunnels in both directions, for a registry that listens on TCP.
    pub fn enable_tunnels(&self, metadata: Metadata, mut listener: SocketAddr) {
        if listener.ip().is_unspecified() {
            listener.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        self.0.ends.get_or_init(|| (metadata, listener));
    }

    pub fn has_tunnels(&self) -> bool {
        self.0.ends.get().is_some()
    }

    pub fn route(&self) -> Route {
        self.0.route.borrow().clone()
    }

    pub fn is_deferring(&self) -> bool {
        *self.0.route.borrow() != Route::Here
    }

    /// The state of this node's removal.
    pub fn withdrawal(&self) -> &Withdrawal {
        &self.0.withdrawal
    }

    pub fn is_withdrawn(&self) -> bool {
        self.0.withdrawal.is_requested()
    }

    /// Sets the route. A node that is withdrawn can only forward.
    pub fn set_route(&self, next: Route) {
        let is_leaving = self.is_withdrawn() && !matches!(next, Route::Through(_));
        let next = if is_leaving { Route::Leaving } else { next };
        self.0.route.send_if_modified(|route| {
            std::mem::replace(route, next) == Route::Here && *route != Route::Here
        });
    }

    /// Completes when this node next begins to defer to others.
    pub fn deferred(&self) -> impl Future<Output = ()> + use<> {
        let mut changes = self.0.route.subscribe();
        // An error means that the server is gone, which retires its connections too.
        async move { changes.changed().await.unwrap_or_default() }
    }

    /// Returns the client behind a newly accepted connection, if it is the end of a tunnel.
    pub fn origin_of(&self, peer: SocketAddr) -> Option<SocketAddr> {
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        let (client, accepted) = lock(&self.0.arrivals).remove(&peer)?;
        // If the tunnel has ended, the connection carries nothing.
        let _ = accepted.send(());
        Some(client)
    }

    /// Carries a connection to another member until it ends. Returns false, and has read nothing, if
    /// this node must serve it.
    pub async fn forward(&self, socket: impl AsyncRead + AsyncWrite, client: SocketAddr) -> bool {
        let (Route::Through(mut members), Some((metadata, _))) = (self.route(), self.0.ends.get())
        else {
            return false;
        };
        // Linux prefers even source ports.
        let first = usize::from(client.port() / 2) % members.len().max(1);
        members.rotate_left(first);
        for member in members {
            let (mut sender, requests) = mpsc::channel(0);
            let responses = match open(metadata, &member, client, requests).await {
                Ok(responses) => responses,
                Err(error) => {
                    tracing::warn!(member, %error, "cannot forward a connection");
                    continue;
                }
            };
            let (reader, writer) = tokio::io::split(socket);
            let upload = async move {
                // The responses show whether the tunnel has failed.
                let _ = sender.send_all(&mut Box::pin(chunks(reader).map(Ok))).await;
                drop(sender);
                std::future::pending().await
            };
            tokio::select! {
                () = upload => {}
                () = deliver(responses, writer) => {}
            }
            return true;
        }
        false
    }

    /// Connects to this node's own listener. Nothing may be sent before the listener has learned who
    /// the client is, or a request would appear to come from this host.
    async fn enter(&self, client: SocketAddr) -> io::Result<TcpStream> {
        let (_, listener) = self.0.ends.get().ok_or(io::ErrorKind::Unsupported)?;
        let socket = if listener.is_ipv4() {
            TcpSocket::new_v4()?
        } else {
            TcpSocket::new_v6()?
        };
        socket.set_nodelay(true)?;
        socket.bind(SocketAddr::new(listener.ip(), 0))?;
        let (arrival, (sender, accepted)) =
            (Arrival(self, socket.local_addr()?), oneshot::channel());
        lock(&self.0.arrivals).insert(arrival.1, (client, sender));
        let stream = socket.connect(*listener).await?;
        accepted.await.map_err(io::Error::other)?;
        Ok(stream)
    }
}

/// Removes its entry from the arrivals when it is dropped.
struct Arrival<'a>(&'a Traffic, SocketAddr);

impl Drop for Arrival<'_> {
    fn drop(&mut self) {
        lock(&self.0.0.arrivals).remove(&self.1);
    }
}

/// Each tunnel has its own connection, so that a slow client delays neither others nor Raft.
async fn open(
    metadata: &Metadata,
    member: &str,
    client: SocketAddr,
    requests: mpsc::Receiver<RelayedBytes>,
) -> Result<Streaming<RelayedBytes>, Source> {
    let mut request = Request::new(requests);
    request
        .metadata_mut()
        .insert(CLIENT, client.to_string().parse()?);
    let mut relay = RelayClient::new(metadata.admin_channel(member)?);
    Ok(
        timeout(metadata.allow(ACCEPT_TIMEOUT), relay.forward(request))
            .await??
            .into_inner(),
    )
}

/// Reads until the end or an error. HTTP's framing detects a truncated message.
fn chunks(reader: impl AsyncRead + Unpin) -> impl Stream<Item = RelayedBytes> {
    stream::unfold(reader, |mut reader| async {
        let mut data = BytesMut::with_capacity(CHUNK_BYTES);
        let count = reader.read_buf(&mut data).await.ok()?;
        (count > 0).then(|| {
            (
                RelayedBytes {
                    data: data.freeze(),
                },
                reader,
            )
        })
    })
}

async fn deliver(mut chunks: Streaming<RelayedBytes>, mut writer: impl AsyncWrite + Unpin) {
    while let Ok(Some(chunk)) = chunks.message().await {
        let written = timeout(STALL_TIMEOUT, writer.write_all(&chunk.data)).await;
        if !matches!(written, Ok(Ok(()))) {
            return;
        }
    }
    // Fails only if the other end has disconnected.
    let _ = writer.shutdown().await;
}

#[tonic::async_trait]
impl Relay for Traffic {
    type ForwardStream = BoxStream<'static, Result<RelayedBytes, Status>>;

    async fn forward(
        &self,
        request: Request<Streaming<RelayedBytes>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let client = request.metadata().get(CLIENT);
        let client = client.and_then(|it| it.to_str().ok()?.parse().ok());
        let client = client.ok_or_else(|| Status::invalid_argument("no client address"))?;
        let (reader, writer) = self.enter(client).await?.into_split();
        let upload = AbortOnDropHandle::new(spawn(deliver(request.into_inner(), writer)));
        let responses = chunks(reader).map(move |chunk| {
            // The upload lasts as long as the responses.
            let _upload = &upload;
            Ok(chunk)
        });
        Ok(Response::new(responses.boxed()))
    }
}
