//! Opens admin API connections, limits their number and closes idle ones.
//!
//! Each connection uses a file descriptor, which the registry needs for its own clients.
//! Connections over the limit are closed immediately, and a connection that sends nothing is closed
//! after a timeout. A client that only reads a stream is not idle, because it responds to HTTP/2
//! pings.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::{Stream, StreamExt};
use roadstead_base::net::tls::{Acceptor, PeerIdentity};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep, timeout};
use tonic::transport::server::{Connected, TcpIncoming};

use crate::limits::{ADMINISTRATION_CONNECTIONS, ADMINISTRATION_IDLE_TIMEOUT, HANDSHAKE_TIMEOUT};

/// A request extension that describes the other end of the connection.
#[derive(Debug, Clone)]
pub(crate) struct Peer {
    pub(crate) address: Option<SocketAddr>,
    /// The verified client certificate.
    pub(crate) certificate: Option<PeerIdentity>,
}

trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// A connection that holds a permit and has an idle timeout.
pub(crate) struct Connection {
    stream: Box<dyn Transport>,
    peer: Peer,
    idle_timer: Pin<Box<Sleep>>,
    _permit: OwnedSemaphorePermit,
}

/// Returns the incoming connections, dropping those that exceed the limit or fail the handshake.
pub(crate) fn bounded(
    incoming: TcpIncoming,
    tls: Option<Acceptor>,
) -> impl Stream<Item = io::Result<Connection>> {
    let permits = Arc::new(Semaphore::new(ADMINISTRATION_CONNECTIONS));
    let opened = incoming.map(move |accepted| {
        let (permit, tls) = (Arc::clone(&permits).try_acquire_owned(), tls.clone());
        async move {
            match accepted {
                Ok(stream) => Box::pin(open(stream, tls, permit.ok()?)).await.map(Ok),
                Err(error) => Some(Err(error)),
            }
        }
    });
    // Every pending handshake holds a permit, so one more slot keeps the listener accepting.
    let opened = opened.buffer_unordered(ADMINISTRATION_CONNECTIONS + 1);
    opened.filter_map(std::future::ready)
}

async fn open(
    stream: TcpStream,
    tls: Option<Acceptor>,
    permit: OwnedSemaphorePermit,
) -> Option<Connection> {
    let address = stream.peer_addr().ok();
    let (stream, certificate): (Box<dyn Transport>, _) = match tls {
        None => (Box::new(stream), None),
        Some(tls) => {
            let protocols = [b"h2".as_slice()];
            let accepted = timeout(HANDSHAKE_TIMEOUT, tls.accept(stream, &protocols)).await;
            let accepted = accepted.ok()?.inspect_err(|error| {
                tracing::debug!(?address, %error, "admin TLS handshake failed");
            });
            let (stream, certificate) = accepted.ok()?;
            (Box::new(stream), certificate)
        }
    };
    Some(Connection {
        stream,
        peer: Peer {
            address,
            certificate,
        },
        idle_timer: Box::pin(sleep(ADMINISTRATION_IDLE_TIMEOUT)),
        _permit: permit,
    })
}

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if read.is_ready() {
            let deadline = Instant::now() + ADMINISTRATION_IDLE_TIMEOUT;
            self.idle_timer.as_mut().reset(deadline);
            return read;
        }
        ready!(self.idle_timer.as_mut().poll(context));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
