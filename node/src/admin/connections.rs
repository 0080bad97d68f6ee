//! Limits the number of admin API connections and closes idle ones.
//!
//! Each connection uses a file descriptor, which the registry needs for its own clients.
//! Connections over the limit are closed immediately, and a connection that sends nothing is closed
//! after a timeout. A client that only reads a stream is not idle, because it responds to HTTP/2
//! pings.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::{Stream, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep};
use tonic::transport::server::{Connected, TcpConnectInfo, TcpIncoming};

use super::limits::{ADMINISTRATION_CONNECTIONS, ADMINISTRATION_IDLE_TIMEOUT};

/// A connection that holds a permit and has an idle timeout.
pub(super) struct Connection {
    stream: TcpStream,
    idle_timer: Pin<Box<Sleep>>,
    _permit: OwnedSemaphorePermit,
}

/// Returns the incoming connections, dropping those that exceed the limit.
pub(super) fn bounded(incoming: TcpIncoming) -> impl Stream<Item = io::Result<Connection>> {
    let permits = Arc::new(Semaphore::new(ADMINISTRATION_CONNECTIONS));
    incoming.filter_map(move |accepted| {
        let permit = Arc::clone(&permits).try_acquire_owned();
        let connection = match (accepted, permit) {
            (Ok(stream), Ok(permit)) => Some(Ok(Connection {
                stream,
                idle_timer: Box::pin(sleep(ADMINISTRATION_IDLE_TIMEOUT)),
                _permit: permit,
            })),
            (Ok(_), Err(_full)) => None,
            (Err(error), _) => Some(Err(error)),
        };
        std::future::ready(connection)
    })
}

impl Connected for Connection {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        self.stream.connect_info()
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
