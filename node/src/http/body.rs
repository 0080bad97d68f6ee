//! Bodies of requests: pumped to an upload, read whole, or dropped politely.

use std::sync::Arc;

use actix_web::HttpRequest;
use actix_web::dev::Payload;
use actix_web::http::{Method, Version};
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, mpsc};
use tokio::time::timeout;

use super::limits::{
    BODIES_AHEAD_MAX, BODY_IDLE, BODY_PIECES_WAITING, DRAINED_BYTES_MAX, DRAINED_TIME,
    MANIFEST_BODY_TIME, MANIFEST_BYTES_AT_WORK, MANIFEST_BYTES_FREE, WINDOWS_OPEN_MAX,
};
use super::room;
use crate::error::RegistryError;
use crate::error::limits::MANIFEST_BYTES_MAX;
use crate::integrity::disk_space::Space;
use crate::registry::upload::{Chunk, Piece};

#[cfg(test)]
mod tests;

/// How a body ended.
#[derive(Debug)]
enum End {
    /// It came whole.
    Whole,
    /// The client went away, or broke the protocol.
    Broken,
    /// Nothing came for too long.
    Slow,
    /// Nobody wants the rest.
    Unwanted,
    /// There is no room for the rest.
    Short(RegistryError),
}

/// Brings the bodies of a node to their uploads, as long as there is room on its disks.
#[derive(Debug)]
pub(super) struct Pump {
    space: Space,
    // Places for bodies of which more than one piece may wait.
    ahead: Semaphore,
    // Places for bodies that come over HTTP/2.
    windows: Semaphore,
}

impl Pump {
    pub(super) fn new(space: Space) -> Self {
        Self {
            space,
            ahead: Semaphore::new(BODIES_AHEAD_MAX),
            windows: Semaphore::new(WINDOWS_OPEN_MAX),
        }
    }

    /// Takes a place for a body that comes over HTTP/2, where a window of it waits in memory from
    /// the start. Over HTTP/1 next to nothing does. A body that no request of its method has is
    /// dropped.
    pub(super) fn admit(
        &self,
        request: &HttpRequest,
        payload: &mut Payload,
    ) -> Result<Option<SemaphorePermit<'_>>, RegistryError> {
        if request.version() != Version::HTTP_2 {
            return Ok(None);
        }
        if !matches!(
            *request.method(),
            Method::POST | Method::PATCH | Method::PUT
        ) {
            *payload = Payload::None;
            return Ok(None);
        }
        let place = self.windows.try_acquire();
        place
            .map(Some)
            .map_err(|_full| RegistryError::TooMany("requests with a body over HTTP/2"))
    }

    /// Pumps a body into a chunk while `work` takes it in, and returns what the work came to.
    ///
    /// It ends early when there is no more room: what came until then is kept.
    pub(super) async fn run<T, F>(
        &self,
        payload: &mut Payload,
        start: Option<u64>,
        length: Option<u64>,
        work: impl FnOnce(Chunk) -> F,
    ) -> Result<T, RegistryError>
    where
        F: Future<Output = Result<T, RegistryError>>,
    {
        let place = self.ahead.try_acquire();
        let pieces = place.as_ref().map_or(1, |_place| BODY_PIECES_WAITING);
        let (sender, body) = mpsc::channel(pieces);
        let (end, result) = futures::join!(
            self.pass_on(payload, sender),
            work(Chunk {
                start,
                length,
                body
            })
        );
        match (end, result) {
            (End::Slow, Err(RegistryError::BodyBroken)) => Err(RegistryError::BodySlow),
            (End::Short(short), Err(RegistryError::BodyBroken)) => Err(short),
            (_, result) => result,
        }
    }

    async fn pass_on(&self, payload: &mut Payload, sender: mpsc::Sender<Piece>) -> End {
        loop {
            // There is room for a piece before it is taken, so that none waits beside the others.
            let Ok(place) = sender.reserve().await else {
                return End::Unwanted;
            };
            let next = tokio::select! {
                // Whoever took the chunk in has its answer: do not wait for a client that stands
                // still.
                () = sender.closed() => return End::Unwanted,
                next = timeout(BODY_IDLE, payload.next()) => next,
            };
            let piece = match next {
                Err(_elapsed) => return End::Slow,
                Ok(Some(Ok(data))) => Piece::Data(data),
                Ok(Some(Err(error))) => {
                    tracing::debug!(%error, "request body interrupted");
                    return End::Broken;
                }
                Ok(None) => Piece::End,
            };
            if let Err(short) = self.space.check() {
                return End::Short(short);
            }
            let is_end = matches!(piece, Piece::End);
            place.send(piece);
            if is_end {
                return End::Whole;
            }
        }
    }
}

/// Room for manifests, in bytes.
#[derive(Debug)]
pub(super) struct ManifestRoom {
    coming: Arc<Semaphore>,
    at_work: Arc<Semaphore>,
}

impl ManifestRoom {
    pub(super) fn new() -> Self {
        let room = || Arc::new(Semaphore::new(MANIFEST_BYTES_AT_WORK));
        Self {
            coming: room(),
            at_work: room(),
        }
    }

    /// Room for a manifest of which `length` bytes were announced, once it turns out to be large.
    async fn coming(&self, length: usize) -> Result<OwnedSemaphorePermit, RegistryError> {
        room::take(&self.coming, length as u64, "manifests").await
    }

    /// Room for one that has come whole.
    pub(super) async fn at_work(
        &self,
        body: &Bytes,
    ) -> Result<OwnedSemaphorePermit, RegistryError> {
        room::take(&self.at_work, body.len() as u64, "manifests").await
    }
}

/// Reads a manifest's body whole, of which `length` bytes were announced. A large one takes up room
/// until there is room for work on it.
pub(super) async fn read_manifest(
    payload: &mut Payload,
    length: Option<u64>,
    room: &ManifestRoom,
) -> Result<(Bytes, Option<OwnedSemaphorePermit>), RegistryError> {
    // What is not announced may be the largest.
    let length = length.map_or(Ok(MANIFEST_BYTES_MAX), usize::try_from);
    let length = length.ok().filter(|length| *length <= MANIFEST_BYTES_MAX);
    // What is announced as too large need not be read.
    let length = length.ok_or(RegistryError::ManifestTooLarge)?;
    let read = async {
        let (mut body, mut taken) = (BytesMut::new(), None);
        while let Some(data) = payload.next().await {
            body.extend_from_slice(&data.map_err(|_| RegistryError::ManifestBroken)?);
            if body.len() > MANIFEST_BYTES_MAX {
                return Err(RegistryError::ManifestTooLarge);
            }
            if body.len() > MANIFEST_BYTES_FREE && taken.is_none() {
                taken = Some(room.coming(length).await?);
            }
        }
        Ok((body.freeze(), taken))
    };
    timeout(MANIFEST_BODY_TIME, read)
        .await
        .unwrap_or(Err(RegistryError::ManifestSlow))
}

/// Reads a little of what is left, so that the client gets to see the answer: a connection that
/// is closed with unread bytes is reset.
pub(super) async fn drain(payload: &mut Payload) {
    let drained = async {
        let mut bytes = 0;
        while let Some(Ok(data)) = payload.next().await {
            bytes += data.len();
            if bytes > DRAINED_BYTES_MAX {
                break;
            }
        }
    };
    // Either way the answer is sent now.
    let _ = timeout(DRAINED_TIME, drained).await;
}
