//! The stream that actix-http reads and writes. It sits above TLS, so its limits see plaintext.
//!
//! Invariant: a client that stops reading, or sends no request, loses its connection.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use actix_http::Extensions;
use actix_server::GracefulShutdownSignal;
use roadstead_base::net::tls::{Encrypted, PeerIdentity};
use roadstead_base::net::traffic::Forwarded;
use roadstead_base::net::withdrawal::OpenConnection;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::batch::Batch;
use super::frames::Frames;
use super::goaway::GoAway;
use super::http10::FirstRequest;
use super::idle::Idle;
use super::lane::Lane;
use super::socket::Socket;
use super::stall::Stall;
use super::streams::Streams;
use crate::limits::{DISCONNECT_TIME, FRAME_BATCH_BYTES_MAX};

/// A client connection.
pub(crate) struct Connection {
    socket: Socket,
    identity: Option<PeerIdentity>,
    pub(super) is_forwarded: bool,
    /// Delays the removal of this node while the connection is open.
    pub(super) open: Option<OpenConnection>,
    protocol: Protocol,
    idle: Idle,
    stall: Stall,
    /// Bounds the wait to send TLS close_notify.
    closing: Stall,
}

enum Protocol {
    Http1 {
        lane: Lane,
        first: FirstRequest,
    },
    Http2 {
        streams: Streams,
        frames: Frames,
        goaway: GoAway,
        batch: Batch,
    },
}

impl Connection {
    /// Creates an HTTP/1 connection. actix-http closes it when the server stops.
    pub(super) fn http1(socket: Socket, identity: Option<PeerIdentity>) -> Self {
        let protocol = Protocol::Http1 {
            lane: Lane::default(),
            first: FirstRequest::default(),
        };
        Self::new(socket, identity, protocol, Idle::new(None))
    }

    /// Creates an HTTP/2 connection. `draining` fires when the server begins to stop, and
    /// `retired` when the client should use a new connection for any reason.
    pub(super) fn http2(
        mut socket: Socket,
        identity: Option<PeerIdentity>,
        draining: &GracefulShutdownSignal,
        retired: impl Future<Output = ()> + 'static,
    ) -> Self {
        if let Socket::Tls(stream) = &mut socket {
            // By default, rustls accepts a few bytes less than a batch in one write.
            let tls = stream.get_mut().1;
            tls.set_buffer_limit(Some(FRAME_BATCH_BYTES_MAX));
        }
        let draining = draining.clone();
        let protocol = Protocol::Http2 {
            streams: Streams::default(),
            frames: Frames::new(),
            goaway: GoAway::after(retired),
            batch: Batch::default(),
        };
        let idle = Idle::new(Some(Box::pin(async move { draining.notified().await })));
        Self::new(socket, identity, protocol, idle)
    }

    fn new(socket: Socket, identity: Option<PeerIdentity>, protocol: Protocol, idle: Idle) -> Self {
        Self {
            socket,
            identity,
            is_forwarded: false,
            open: None,
            protocol,
            idle,
            stall: Stall::default(),
            closing: Stall::default(),
        }
    }

    /// Provides the connection data that handlers read.
    pub(super) fn describe(&self, data: &mut Extensions) {
        data.insert(self.idle.requests().clone());
        match &self.protocol {
            Protocol::Http1 { lane, .. } => drop(data.insert(lane.clone())),
            Protocol::Http2 { streams, .. } => drop(data.insert(streams.clone())),
        }
        if matches!(self.socket, Socket::Tls(_)) {
            data.insert(Encrypted);
        }
        if self.is_forwarded {
            data.insert(Forwarded);
        }
        if let Some(identity) = &self.identity {
            data.insert(identity.clone());
        }
    }

    /// Writes `slices`. Over HTTP/1, `write` passes them to the socket.
    fn write_with(
        &mut self,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
        write: impl FnOnce(Pin<&mut Socket>, &mut Context<'_>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        match &mut self.protocol {
            Protocol::Http1 { lane, .. } => {
                let written = write(Pin::new(&mut self.socket), context);
                self.stall.check(written, lane.stall_timeout(), context)
            }
            // Stalled HTTP/2 responses are detected in `poll_read`.
            Protocol::Http2 { batch, .. } => batch.poll_write(&mut self.socket, context, slices),
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let read = match &mut this.protocol {
            Protocol::Http1 { first, .. } => first.poll_read(&mut this.socket, context, buffer),
            Protocol::Http2 {
                streams, frames, ..
            } => {
                // Checked here because h2 always polls for input.
                streams.check(&mut this.stall, context)?;
                let before = buffer.filled().len();
                let read = Pin::new(&mut this.socket).poll_read(context, buffer);
                if !frames.scan(&buffer.filled()[before..]) {
                    return Poll::Ready(Err(io::Error::other("too many tiny DATA frames")));
                }
                read
            }
        };
        if read.is_pending() {
            this.idle.check(context)?;
        }
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut()
            .write_with(context, &[IoSlice::new(bytes)], |socket, context| {
                socket.poll_write(context, bytes)
            })
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut()
            .write_with(context, slices, |socket, context| {
                socket.poll_write_vectored(context, slices)
            })
    }

    /// Lets h2 write a frame's header and payload in one call.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        match &mut this.protocol {
            Protocol::Http1 { lane, .. } => {
                let before = lane.position();
                let flushed = match lane.poll_send(&mut this.socket, context)? {
                    Poll::Ready(()) => Pin::new(&mut this.socket).poll_flush(context),
                    Poll::Pending => Poll::Pending,
                };
                if lane.position() != before || lane.is_loading() {
                    this.stall.reset();
                }
                this.stall.check(flushed, lane.stall_timeout(), context)
            }
            Protocol::Http2 { goaway, batch, .. } => {
                // h2 flushes on every poll, and only after whole frames and header blocks.
                goaway.check(batch, context);
                batch.poll_flush(&mut this.socket, context)
            }
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let sent = match &mut this.protocol {
            Protocol::Http1 { .. } => Poll::Ready(()),
            Protocol::Http2 { batch, .. } => batch.poll_send(&mut this.socket, context)?,
        };
        let closed = match sent {
            Poll::Ready(()) => Pin::new(&mut this.socket).poll_shutdown(context),
            Poll::Pending => Poll::Pending,
        };
        this.closing.check(closed, DISCONNECT_TIME, context)
    }
}
