//! Sends file regions on an HTTP/1 connection, bypassing actix-http's buffers.
//!
//! A response leaves a region on the connection's [`Lane`]. The next flush, which follows the
//! response head, sends it: with `sendfile` over plain TCP, otherwise through one buffer per
//! worker. Regions that are not in the page cache are loaded by the blocking pool first.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use roadstead_storage::FileRegion;
use rustix::fs::Advice;
use rustix::io::{Errno, ReadWriteFlags};
use rustix::net::sockopt::set_tcp_cork;
use tokio::io::{AsyncWrite, Interest};
use tokio::task::JoinHandle;

use super::socket::Socket;
use crate::limits::{
    BLOB_IDLE, FILE_CORKED_BYTES_MIN, FILE_READ_BYTES, FILE_TURN_BYTES, FILE_WINDOW_BYTES,
    RESPONSE_IDLE,
};

/// Bytes copied per write without `sendfile`. It matches the rustls buffer, so no byte is read
/// twice.
const COPY_BYTES: usize = 64 * 1024;

/// State shared by a connection and its responses: the file region to send next, and whether the
/// response is a blob.
#[derive(Clone, Default)]
pub(crate) struct Lane {
    transfer: Rc<RefCell<Option<Transfer>>>,
    is_blob: Rc<Cell<bool>>,
}

impl Lane {
    /// Queues a file region for sending. `sent` counts every byte that the kernel accepts.
    ///
    /// A connection has only one response in progress, so no other region can be queued.
    pub(crate) fn put(&self, region: FileRegion, sent: Sent) {
        debug_assert!(
            self.transfer.borrow().is_none(),
            "overlapping responses on one connection"
        );
        *self.transfer.borrow_mut() = Some(Transfer {
            loaded: region.range.start,
            rest: region.range,
            file: region.file,
            loading: None,
            is_corked: false,
            sent,
            outcome: None,
        });
    }

    /// Sets whether the next response is a blob. Proxies read blobs in bursts with long pauses.
    pub(crate) fn expect_blob(&self, is_blob: bool) {
        self.is_blob.set(is_blob);
    }

    /// Returns how long the client may go without reading.
    pub(super) fn stall_timeout(&self) -> Duration {
        if self.is_blob.get() {
            BLOB_IDLE
        } else {
            RESPONSE_IDLE
        }
    }

    /// Takes the outcome of the transfer, if it has finished. Call it from the connection's task,
    /// which is woken when that happens.
    pub(crate) fn take_outcome(&self) -> Option<Result<(), TransferError>> {
        let mut slot = self.transfer.borrow_mut();
        let outcome = slot.as_mut()?.outcome.take()?;
        *slot = None;
        Some(outcome)
    }

    /// Returns the file offset that the transfer has reached, if there is a transfer.
    pub(super) fn position(&self) -> Option<u64> {
        self.transfer
            .borrow()
            .as_ref()
            .map(|transfer| transfer.rest.start)
    }

    /// Returns whether the transfer is waiting for the disk rather than the client.
    pub(super) fn is_loading(&self) -> bool {
        let slot = self.transfer.borrow();
        slot.as_ref()
            .is_some_and(|transfer| transfer.loading.is_some())
    }

    /// Cancels the transfer.
    pub(crate) fn clear(&self) {
        *self.transfer.borrow_mut() = None;
    }

    /// Sends the queued region. A connection error is returned, while a file error is stored as the
    /// outcome.
    pub(super) fn poll_send(
        &self,
        stream: &mut Socket,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let mut slot = self.transfer.borrow_mut();
        let Some(transfer) = slot.as_mut().filter(|transfer| transfer.outcome.is_none()) else {
            return Poll::Ready(Ok(()));
        };
        transfer.cork(stream);
        let outcome = ready!(transfer.poll(stream, context))?;
        transfer.uncork(stream);
        transfer.outcome = Some(outcome);
        // This task also polls the response body, which must now see the outcome.
        context.waker().wake_by_ref();
        Poll::Ready(Ok(()))
    }
}

/// The number of response bytes sent over a lane.
#[derive(Clone, Default)]
pub(crate) struct Sent(Rc<Cell<u64>>);

impl Sent {
    /// Returns the number of bytes sent so far.
    pub(crate) fn bytes(&self) -> u64 {
        self.0.get()
    }
}

/// The reason a file region was not sent completely.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransferError {
    /// The file system does not support `sendfile`, and nothing was sent.
    #[error("the filesystem does not support sendfile")]
    Unsupported,
    /// The file is shorter than the region.
    #[error("unexpected end of file at offset {0}")]
    Truncated(u64),
    /// The file cannot be read.
    #[error("cannot read the file")]
    Unreadable(#[source] io::Error),
}

/// The state of a file region that is being sent.
struct Transfer {
    file: Arc<File>,
    /// The range that has not been sent yet.
    rest: Range<u64>,
    /// The offset up to which the file is in the page cache.
    loaded: u64,
    loading: Option<JoinHandle<()>>,
    is_corked: bool,
    sent: Sent,
    outcome: Option<Result<(), TransferError>>,
}

impl Transfer {
    /// Sets `TCP_CORK` so that the kernel holds back partial packets. It sends a file a few pages
    /// at a time, and each piece would otherwise pay the full cost of a packet. This is only a
    /// hint.
    fn cork(&mut self, stream: &Socket) {
        if !self.is_corked && self.rest.end - self.rest.start >= FILE_CORKED_BYTES_MIN {
            self.is_corked = stream
                .tcp()
                .is_some_and(|tcp| set_tcp_cork(tcp, true).is_ok());
            stream.end_local_pacing();
        }
    }

    /// Clears `TCP_CORK`, which sends the remaining data.
    fn uncork(&mut self, stream: &Socket) {
        if self.is_corked
            && let Some(stream) = stream.tcp()
        {
            // This fails only if the connection is gone. Without it, the kernel would wait 200 ms.
            let _ = set_tcp_cork(stream, false);
            self.is_corked = false;
        }
    }

    fn poll(
        &mut self,
        stream: &mut Socket,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Result<(), TransferError>>> {
        let turn_ends = self.rest.start.saturating_add(FILE_TURN_BYTES);
        while !self.rest.is_empty() {
            if self.rest.start >= turn_ends {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            ready!(self.poll_loaded(context));
            let mut position = self.rest.start;
            // The count is at most `FILE_WINDOW_BYTES`, so the cast cannot truncate.
            let count = (self.loaded - position) as usize;
            let sent = if let Socket::Tcp(stream) = &*stream {
                ready!(stream.poll_write_ready(context))?;
                stream.try_io(Interest::WRITABLE, || {
                    let sent = rustix::fs::sendfile(stream, &self.file, Some(&mut position), count);
                    sent.map_err(io::Error::from)
                })
            } else {
                ready!(self.poll_copy(stream, count, context))
            };
            match sent {
                Ok(0) => return Poll::Ready(Ok(Err(TransferError::Truncated(self.rest.start)))),
                Ok(sent) => {
                    self.rest.start += sent as u64;
                    self.sent.0.set(self.sent.0.get() + sent as u64);
                }
                Err(error) => match self.classify(error) {
                    Ok(None) => {}
                    Ok(Some(file_error)) => return Poll::Ready(Ok(Err(file_error))),
                    Err(error) => return Poll::Ready(Err(error)),
                },
            }
        }
        Poll::Ready(Ok(Ok(())))
    }

    /// Sends up to `count` bytes through user space. Returns zero at the end of the file.
    fn poll_copy(
        &self,
        stream: &mut Socket,
        count: usize,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        thread_local! {
            static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; COPY_BYTES]);
        }
        ready!(Pin::new(&mut *stream).poll_flush(context))?;
        BUFFER.with_borrow_mut(|buffer| {
            let buffer = &mut buffer[..count.min(COPY_BYTES)];
            let read = self.file.read_at(buffer, self.rest.start)?;
            Pin::new(stream).poll_write(context, &buffer[..read])
        })
    }

    /// Distinguishes file errors (`Ok(Some(_))`) from connection errors (`Err`). `Ok(None)` means
    /// that the caller should retry.
    fn classify(&self, error: io::Error) -> io::Result<Option<TransferError>> {
        if let io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted = error.kind() {
            return Ok(None);
        }
        match Errno::from_io_error(&error) {
            Some(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) if self.sent.bytes() == 0 => {
                Ok(Some(TransferError::Unsupported))
            }
            Some(
                Errno::IO
                | Errno::INVAL
                | Errno::STALE
                | Errno::OVERFLOW
                | Errno::BADF
                | Errno::ACCESS
                | Errno::PERM,
            ) => Ok(Some(TransferError::Unreadable(error))),
            _ => Err(error),
        }
    }

    /// Waits until the next window is in the page cache, as far as that can be determined.
    fn poll_loaded(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.rest.start < self.loaded {
            return Poll::Ready(());
        }
        let end = self.rest.end.min(self.rest.start + FILE_WINDOW_BYTES);
        let window = self.rest.start..end;
        if self.loading.is_none() && !is_in_memory(&self.file, &window) {
            let file = Arc::clone(&self.file);
            let window = window.clone();
            self.loading = Some(tokio::task::spawn_blocking(move || load(&file, window)));
        }
        if let Some(loading) = &mut self.loading {
            // The task fails only if the runtime is shutting down, which also ends the connection.
            let _ = ready!(Pin::new(loading).poll(context));
            self.loading = None;
        }
        self.loaded = window.end;
        Poll::Ready(())
    }
}

/// Returns whether both ends of `part` can be read without waiting for the disk. Returns `false` if
/// the file system cannot report that.
fn is_in_memory(file: &File, part: &Range<u64>) -> bool {
    let is_there = |position| {
        let mut byte = [0];
        let buffers = &mut [IoSliceMut::new(&mut byte)];
        rustix::io::preadv2(file, buffers, position, ReadWriteFlags::NOWAIT).is_ok()
    };
    is_there(part.start) && is_there(part.end - 1)
}

/// Reads `part` into the page cache and starts readahead for the next window. Read errors are
/// ignored here and surface when the data is sent. Runs on the blocking pool.
fn load(file: &File, part: Range<u64>) {
    // This is only a hint. If it fails, the next window loads later.
    let _ = rustix::fs::fadvise(
        file,
        part.start,
        NonZeroU64::new(2 * FILE_WINDOW_BYTES),
        Advice::WillNeed,
    );
    let mut buffer = vec![0; FILE_READ_BYTES];
    let mut position = part.start;
    while position < part.end {
        match rustix::io::pread(file, buffer.as_mut_slice(), position) {
            Ok(0) => return,
            Ok(read) => position += read as u64,
            Err(Errno::INTR) => {}
            Err(_) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn distinguishes_file_errors_from_connection_errors() {
        let transfer = |bytes| Transfer {
            file: Arc::new(tempfile::tempfile().unwrap()),
            rest: 0..9,
            loaded: 0,
            loading: None,
            is_corked: false,
            sent: Sent(Rc::new(Cell::new(bytes))),
            outcome: None,
        };
        let classify = |bytes, errno: Errno| transfer(bytes).classify(errno.into());
        assert!(matches!(classify(0, Errno::AGAIN), Ok(None)));
        assert!(matches!(classify(0, Errno::INTR), Ok(None)));
        for errno in [Errno::INVAL, Errno::NOSYS, Errno::OPNOTSUPP] {
            assert!(matches!(
                classify(0, errno),
                Ok(Some(TransferError::Unsupported))
            ));
        }
        assert!(matches!(
            classify(1, Errno::INVAL),
            Ok(Some(TransferError::Unreadable(_)))
        ));
        assert!(matches!(
            classify(0, Errno::IO),
            Ok(Some(TransferError::Unreadable(_)))
        ));
        assert!(classify(0, Errno::PIPE).is_err());
        assert!(classify(0, Errno::CONNRESET).is_err());
    }

    #[test]
    fn loaded_range_is_in_the_page_cache() {
        // The temporary directory may be in memory.
        let program = std::env::current_exe().unwrap();
        let mut file = tempfile::tempfile_in(program.parent().unwrap()).unwrap();
        file.write_all(&vec![7; 3 * FILE_READ_BYTES]).unwrap();
        let part = 5..(3 * FILE_READ_BYTES as u64);
        load(&file, part.clone());
        // If the file system does not support `NOWAIT`, the part is never reported as cached.
        let mut byte = [0];
        let buffers = &mut [IoSliceMut::new(&mut byte)];
        let probe = rustix::io::preadv2(&file, buffers, 0, ReadWriteFlags::NOWAIT);
        assert_eq!(is_in_memory(&file, &part), probe.is_ok());
    }
}
