//! Streams an object, and resumes the download if it is interrupted.
//!
//! One response is read no faster than the consumer accepts data. Requests run on the driver's own
//! runtime.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::{Download, Reads};
use crate::backoff::Backoff;
use crate::error::{Cause, Error, Result};
use crate::limits::{
    READ_CHUNK_BYTES, READ_PART_BYTES, READ_PART_BYTES_FIRST, SINGLE_READ_BYTES_MAX,
    STORE_BACKOFF_FIRST, STORE_BACKOFF_MAX, STORE_READ_TIME, STORE_REREADS_MAX,
    UNREADABLE_TEST_BYTES,
};
use crate::parts::{Budget, joined};
use crate::path::ObjectKey;
use crate::read_ahead::{self, Source};
use crate::store::{BlobReader, range_within};

/// Opens an object, or a range of it. A long range is downloaded in parts. Without a range, the
/// size is not known in advance, so the object is read with one request.
pub(super) async fn open(
    reads: Arc<Reads>,
    key: ObjectKey,
    range: Option<Range<u64>>,
    runtime: Handle,
    budget: Arc<Budget>,
) -> Result<BlobReader> {
    let first = range.as_ref().map(|range| {
        if range.end.saturating_sub(range.start) > SINGLE_READ_BYTES_MAX {
            range.start..range.start + READ_PART_BYTES_FIRST
        } else {
            range.clone()
        }
    });
    let opened = match &first {
        Some(range) if range.is_empty() => None,
        range => reads.download(key.as_str(), range.as_ref()).await?,
    };
    let Some(Download {
        size,
        modified_unix_ms,
        body,
    }) = opened
    else {
        let size = reads.size(key.as_str()).await?;
        let range = range_within(range, size)?;
        if !range.is_empty() {
            let reason = "the store rejected a valid byte range";
            return Err(Error::corrupt(
                reads.backend.subject("read", key.as_str()),
                reason,
            ));
        }
        return Ok(BlobReader::new(size, range, stream::empty().boxed()));
    };
    let range = range_within(range, size)?;
    let object = Object {
        reads,
        key,
        runtime,
        budget,
        size,
    };
    let mut reading = object.reading(first.unwrap_or(0..size));
    reading.body = Some(body);
    let later = reading.rest.end..range.end;
    let chunks = if later.is_empty() {
        reading.chunks()
    } else {
        read_ahead::chunks(object, range.start, reading.chunks(), later)
    };
    Ok(BlobReader::new(size, range, chunks).modified_at(modified_unix_ms))
}

/// An object whose size the store has reported.
#[derive(Clone)]
struct Object {
    reads: Arc<Reads>,
    key: ObjectKey,
    runtime: Handle,
    budget: Arc<Budget>,
    size: u64,
}

impl Source for Object {
    type Error = Error;
    const PART_BYTES: u64 = READ_PART_BYTES;
    const GROWTH: u64 = 2;

    fn read(&self, part: Range<u64>) -> BoxStream<'static, Result<Bytes>> {
        self.reading(part).chunks()
    }

    fn reserve(&self, bytes: u64) -> Option<Box<dyn Send>> {
        Some(Box::new(self.budget.try_read_ahead(bytes)?))
    }

    fn runtime(&self) -> Handle {
        self.runtime.clone()
    }

    fn stopped(&self) -> Error {
        Error::unavailable(self.subject(), "the node is stopping")
    }
}

impl Object {
    /// Prepares the download of a range. The request is sent when the first chunk is polled.
    fn reading(&self, range: Range<u64>) -> Reading {
        Reading {
            object: self.clone(),
            rest: range,
            body: None,
            ready: VecDeque::new(),
            rereads: 0,
        }
    }

    /// Fails if the store cannot read this range, even as a short response.
    async fn check(&self, range: Range<u64>) -> Result<()> {
        let Self { reads, key, .. } = self.clone();
        let checking = async move { reads.check(key.as_str(), Some(&range)).await };
        joined(
            "read object",
            AbortOnDropHandle::new(self.runtime.spawn(checking)).await,
        )
    }

    fn subject(&self) -> String {
        self.reads.backend.subject("read", self.key.as_str())
    }
}

/// The download of one range.
struct Reading {
    object: Object,
    // The range that has not been received yet.
    rest: Range<u64>,
    // `None` while no response is open.
    body: Option<BoxStream<'static, Result<Bytes, Cause>>>,
    // Received data, split into chunks.
    ready: VecDeque<Bytes>,
    rereads: u32,
}

impl Reading {
    fn chunks(self) -> BoxStream<'static, Result<Bytes>> {
        let next = |reading: Option<Self>| async move {
            let mut reading = reading?;
            match reading.next().await {
                Ok(Some(chunk)) => Some((Ok(chunk), Some(reading))),
                Ok(None) => None,
                Err(error) => Some((Err(error), None)),
            }
        };
        stream::unfold(Some(self), next).boxed()
    }

    async fn next(&mut self) -> Result<Option<Bytes>> {
        loop {
            if let Some(chunk) = self.ready.pop_front() {
                return Ok(Some(chunk));
            }
            if self.rest.is_empty() {
                return Ok(None);
            }
            let Some(body) = &mut self.body else {
                if !self.request(Duration::ZERO).await? {
                    self.reread("the request failed").await?;
                }
                continue;
            };
            let broken = match timeout(STORE_READ_TIME, body.next()).await {
                Ok(Some(Ok(bytes))) => {
                    self.take(bytes)?;
                    continue;
                }
                Ok(Some(Err(error))) => error.to_string(),
                Ok(None) => "truncated response".to_owned(),
                Err(_elapsed) => "read timed out".to_owned(),
            };
            self.reread(&broken).await?;
        }
    }

    fn take(&mut self, mut bytes: Bytes) -> Result<()> {
        let wanted = self.rest.end - self.rest.start;
        if bytes.len() as u64 > wanted {
            return Err(self.damaged("the store sent more bytes than requested"));
        }
        self.rest.start += bytes.len() as u64;
        while !bytes.is_empty() {
            let length = bytes.len().min(READ_CHUNK_BYTES);
            self.ready.push_back(bytes.split_to(length));
        }
        Ok(())
    }

    /// Resumes an interrupted download with a new range request.
    async fn reread(&mut self, broken: &str) -> Result<()> {
        loop {
            self.rereads += 1;
            let (key, at) = (&self.object.key, self.rest.start);
            if self.rereads > STORE_REREADS_MAX {
                let next = at..self.rest.end.min(at + UNREADABLE_TEST_BYTES);
                self.object.check(next).await?;
                return Err(Error::Unavailable {
                    subject: self.object.subject(),
                    source: format!("download interrupted at byte {at}: {broken}").into(),
                });
            }
            tracing::debug!(%key, at, broken, "resuming interrupted download");
            let wait = Backoff::new(STORE_BACKOFF_FIRST, STORE_BACKOFF_MAX).delay(self.rereads - 1);
            if self.request(wait).await? {
                return Ok(());
            }
        }
    }

    /// Requests the rest of the range after a delay. Returns `false` after a transient failure.
    async fn request(&mut self, wait: Duration) -> Result<bool> {
        let (object, range) = (self.object.clone(), self.rest.clone());
        let request = self.object.runtime.spawn(async move {
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
            }
            let key = object.key.as_str();
            object.reads.download(key, Some(&range)).await
        });
        match AbortOnDropHandle::new(request).await {
            Ok(Ok(Some(Download { size, body, .. }))) if size == self.object.size => {
                self.body = Some(body);
                Ok(true)
            }
            Ok(Ok(Some(_)) | Err(Error::NotFound { .. })) => {
                Err(self.damaged("the object changed during the download"))
            }
            Ok(Ok(None) | Err(Error::Unavailable { .. })) => Ok(false),
            Ok(Err(Error::Throttled { .. })) if self.rereads < STORE_REREADS_MAX => Ok(false),
            Ok(Err(error)) => Err(error),
            Err(error) => Err(Error::Unavailable {
                subject: self.object.subject(),
                source: error.into(),
            }),
        }
    }

    fn damaged(&self, reason: &str) -> Error {
        Error::corrupt(self.object.subject(), reason)
    }
}
