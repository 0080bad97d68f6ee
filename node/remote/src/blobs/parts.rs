//! Downloads a large blob on several connections, because each is often slower than the link.
//!
//! The requests for parts go to where the first response came from, which is usually a CDN. They are
//! never repeated, and their failure says nothing about the registry: the download then continues on
//! one connection. The first response stays open for that, because it may be all that still works.

use std::ops::Range;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use reqwest::header::{ACCEPT_RANGES, HeaderMap};
use reqwest::{Method, Response, StatusCode};
use roadstead_base::runtime::mutex::lock;
use roadstead_storage::read_ahead::{self, Source};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::{first_offset, range_header};
use crate::limits::{PART_BYTES, PARTED_BYTES_MIN, PARTS_PAUSE, READ_AHEAD_BYTES_MAX};
use crate::transport::Call;
use crate::{Client, Error};

pub(crate) type Chunks = BoxStream<'static, Result<Bytes, Error>>;

/// One permit for each byte that all downloads of this process may read ahead.
static READ_AHEAD: Semaphore = Semaphore::const_new(READ_AHEAD_BYTES_MAX);

pub(crate) fn whole(response: Response) -> Chunks {
    response.bytes_stream().map_err(Error::from).boxed()
}

/// Whether a server offers ranges, and does not count the requests for them against a limit.
fn invites_parts(headers: &HeaderMap) -> bool {
    headers.get(ACCEPT_RANGES).is_some_and(|it| it == "bytes")
        && !headers.keys().any(|it| it.as_str().contains("ratelimit"))
}

impl Client {
    /// Streams the blob that `response` carries in parts, if that is likely to be faster.
    pub(crate) fn in_parts(&self, call: &Call, response: &Response) -> Option<Chunks> {
        let size = response.content_length()?;
        if self.is_limited
            || size < PARTED_BYTES_MIN
            || !invites_parts(response.headers())
            || Instant::now() < *lock(&self.memory.parts_resume)
        {
            return None;
        }
        let mut call = call.with_method(Method::GET);
        call.url = response.url().clone();
        let client = self.clone();
        let parts = Parts { client, call };
        let first = parts.read(0..PART_BYTES);
        Some(read_ahead::chunks(parts, 0, first, PART_BYTES..size))
    }
}

struct Parts {
    client: Client,
    call: Call,
}

impl Source for Parts {
    type Error = Error;
    const PART_BYTES: u64 = PART_BYTES;
    const GROWTH: u64 = 16;

    fn read(&self, part: Range<u64>) -> Chunks {
        let (client, mut call) = (self.client.clone(), self.call.with_method(Method::GET));
        call.headers = range_header(part.start, Some(part.end));
        let opened = async move {
            let error = match Box::pin(client.authenticated(&call)).await {
                Ok(response)
                    if response.status() == StatusCode::PARTIAL_CONTENT
                        && first_offset(&response) == Some(part.start)
                        && response.content_length() == Some(part.end - part.start) =>
                {
                    return Ok(whole(response));
                }
                Ok(_) => Error::invalid("it returned the wrong range"),
                Err(error) => error,
            };
            let registry = client.base.origin().ascii_serialization();
            tracing::info!(registry, %error, "a range of a blob failed; using one connection");
            *lock(&client.memory.parts_resume) = Instant::now() + PARTS_PAUSE;
            Err(error)
        };
        stream::once(opened).try_flatten().boxed()
    }

    fn reserve(&self, bytes: u64) -> Option<Box<dyn Send>> {
        let permit = READ_AHEAD.try_acquire_many(bytes.try_into().ok()?).ok()?;
        Some(Box::new(permit))
    }

    fn runtime(&self) -> Handle {
        Handle::current()
    }

    fn stopped(&self) -> Error {
        Error::Network("the response ended early".to_owned())
    }
}
