//! A response body that the connection sends directly from a file.
//!
//! The body yields no bytes itself, unless the file system does not support `sendfile`, in which
//! case it falls back to reading chunks. An error midway aborts the connection, because the length
//! has already been sent, unless the file is only a cached copy.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use actix_web::body::{BodySize, MessageBody};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use roadstead_storage::{BlobReader, Error as StorageError, FileRegion};

use super::lane::{Lane, Sent, TransferError};

/// A file region that is sent over a [`Lane`].
pub(crate) struct FileBody {
    lane: Lane,
    state: State,
    sent: Sent,
    /// The same bytes as a lazy stream, for file systems that do not support `sendfile`.
    chunks: BoxStream<'static, Result<Bytes, StorageError>>,
    /// The region, if `chunks` can continue from the store after an error of the file.
    copy: Option<FileRegion>,
}

enum State {
    /// The response head has not been sent yet.
    New(FileRegion),
    /// The connection is sending the region.
    Sending,
    /// The body has fallen back to reading chunks, and skips this many bytes that were sent.
    Chunked(u64),
}

impl FileBody {
    /// Creates the body for the next response on the connection. `region` must be the file region
    /// of `reader`.
    pub(crate) fn new(lane: Lane, region: FileRegion, reader: BlobReader, is_copy: bool) -> Self {
        Self {
            lane,
            copy: is_copy.then(|| region.clone()),
            state: State::New(region),
            sent: Sent::default(),
            chunks: reader.into_chunks(),
        }
    }

    /// Returns the counter of the bytes that bypass this body.
    pub(crate) fn sent(&self) -> Sent {
        self.sent.clone()
    }
}

/// Returns whether the bytes that were sent are unchanged. The socket refers to the file's pages, and
/// truncation zeroes the rest of the page that it cuts.
fn is_intact(region: &FileRegion, sent: u64) -> bool {
    let cuts = 1..region.range.start + sent;
    region
        .file
        .metadata()
        .is_ok_and(|found| !cuts.contains(&found.len()))
}

impl MessageBody for FileBody {
    type Error = Box<dyn std::error::Error>;

    fn size(&self) -> BodySize {
        // With a known size, actix-http would require the bytes to come from this body.
        BodySize::Stream
    }

    fn poll_next(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Self::Error>>> {
        let this = &mut *self;
        let error = match &mut this.state {
            State::New(region) => {
                this.lane.put(region.clone(), this.sent.clone());
                this.state = State::Sending;
                return Poll::Pending;
            }
            State::Sending => match this.lane.take_outcome() {
                None => return Poll::Pending,
                Some(Ok(())) => return Poll::Ready(None),
                Some(Err(failure))
                    if this
                        .copy
                        .as_ref()
                        .is_some_and(|it| is_intact(it, this.sent.bytes()))
                        || matches!(failure, TransferError::Unsupported) =>
                {
                    this.state = State::Chunked(this.sent.bytes());
                    return self.poll_next(context);
                }
                Some(Err(failure)) => failure.into(),
            },
            State::Chunked(sent) => loop {
                match ready!(this.chunks.poll_next_unpin(context)) {
                    Some(Ok(chunk)) if *sent >= chunk.len() as u64 => *sent -= chunk.len() as u64,
                    Some(Ok(chunk)) => {
                        let start = std::mem::take(sent) as usize;
                        return Poll::Ready(Some(Ok(chunk.slice(start..))));
                    }
                    Some(Err(error)) => break error.into(),
                    None => return Poll::Ready(None),
                }
            },
        };
        let error: Self::Error = error;
        tracing::error!(%error, "blob read failed during the response");
        Poll::Ready(Some(Err(error)))
    }
}

impl Drop for FileBody {
    fn drop(&mut self) {
        if matches!(self.state, State::Sending) {
            self.lane.clear();
        }
    }
}
