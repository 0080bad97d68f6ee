//! Request bodies: streaming to an upload, buffering a manifest, and draining after an error.

use roadstead_cluster::boxed;
use std::sync::Arc;

use actix_web::HttpRequest;
use actix_web::dev::Payload;
use actix_web::http::{Method, Version};
use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt, stream};
use roadstead_base::error::RegistryError;
use roadstead_base::error::limits::MANIFEST_BYTES_MAX;
use roadstead_base::integrity::disk_space::Space;
use roadstead_registry::upload::room::Room;
use roadstead_registry::upload::{Chunk, Piece};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, mpsc};
use tokio::time::timeout;

use crate::limits::{
    BODIES_AHEAD_MAX, BODY_IDLE, BODY_PIECES_WAITING, DRAINED_BYTES_MAX, DRAINED_TIME,
    FRAMES_PER_PIECE_MAX, MANIFEST_BODY_TIME, MANIFEST_BYTES_FREE, MANIFEST_BYTES_IN_FLIGHT,
    WINDOWS_OPEN_MAX,
};
use crate::request::permits;

#[cfg(test)]
mod tests;

/// The reason that reading a body stopped.
#[derive(Debug)]
enum End {
    /// The body was received completely.
    Complete,
    /// The client disconnected or violated the protocol.
    Broken,
    /// The client sent no data within the idle timeout.
    Slow,
    /// The receiver stopped reading.
    Unwanted,
    /// There is not enough disk space or quota for the rest of the body.
    LowSpace(RegistryError),
}

/// Streams request bodies to their uploads while the node has enough free disk space.
#[derive(Debug)]
pub(crate) struct Pump {
    space: Space,
    // Permits for bodies that may queue more than one piece.
    ahead: Semaphore,
    // Permits for bodies received over HTTP/2.
    windows: Semaphore,
}

impl Pump {
    pub(crate) fn new(space: Space) -> Self {
        Self {
            space,
            ahead: Semaphore::new(BODIES_AHEAD_MAX),
            windows: Semaphore::new(WINDOWS_OPEN_MAX),
        }
    }

    /// Acquires a permit for an HTTP/2 request body, because the client can fill a flow-control
    /// window in memory immediately. HTTP/1 buffers almost nothing and needs no permit. Over
    /// HTTP/2, drops the body of any method other than `POST`, `PATCH` and `PUT`.
    pub(crate) fn admit(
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
        let permit = self.windows.try_acquire();
        permit
            .map(Some)
            .map_err(|_full| RegistryError::TooMany("requests with a body over HTTP/2"))
    }

    /// Streams a body into a chunk that `work` consumes, and returns the result of `work`.
    ///
    /// Stops early if disk space runs low. The data received up to that point is kept. An upload
    /// that exceeds its `room` is discarded.
    pub(crate) async fn run<T, F>(
        &self,
        payload: &mut Payload,
        mut room: Option<Room<'_>>,
        start: Option<u64>,
        length: Option<u64>,
        work: impl FnOnce(Chunk) -> F,
    ) -> Result<T, RegistryError>
    where
        F: Future<Output = Result<T, RegistryError>>,
    {
        if let Some(open) = &mut room
            && let Err(error) = open.check(start, length.unwrap_or(0)).await
        {
            return Err(refuse(room, error).await);
        }
        let permit = self.ahead.try_acquire();
        let pieces = permit.as_ref().map_or(1, |_permit| BODY_PIECES_WAITING);
        let (sender, body) = mpsc::channel(pieces);
        let (end, result) = futures::join!(
            self.forward(payload, sender, room.as_mut().filter(|_| length.is_none())),
            work(Chunk {
                start,
                length,
                body
            })
        );
        match (end, result) {
            (End::Slow, Err(RegistryError::BodyBroken)) => Err(RegistryError::BodySlow),
            (End::LowSpace(error), Err(RegistryError::BodyBroken)) => {
                Err(refuse(room, error).await)
            }
            (_, result) => result,
        }
    }

    async fn forward(
        &self,
        payload: &mut Payload,
        sender: mpsc::Sender<Piece>,
        mut room: Option<&mut Room<'_>>,
    ) -> End {
        let frames = match payload {
            Payload::H2 { .. } => FRAMES_PER_PIECE_MAX,
            _ => 1,
        };
        let (mut payload, mut received) = (joined(payload, frames), 0);
        loop {
            // Reserve a channel slot before reading a piece, so that no piece is buffered outside
            // the channel.
            let Ok(permit) = sender.reserve().await else {
                return End::Unwanted;
            };
            let next = tokio::select! {
                // The consumer has finished, so do not wait for a stalled client.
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
            if let Err(error) = self.space.check() {
                return End::LowSpace(error);
            }
            if let (Some(room), Piece::Data(data)) = (&mut room, &piece) {
                received += data.len() as u64;
                if let Err(error) = room.check(None, received).await {
                    return End::LowSpace(error);
                }
            }
            let is_end = matches!(piece, Piece::End);
            permit.send(piece);
            if is_end {
                return End::Complete;
            }
        }
    }
}

/// Joins up to `frames_max` frames that have already arrived. Copying them costs less than waking
/// the upload's thread for each.
fn joined<E>(
    frames: impl Stream<Item = Result<Bytes, E>>,
    frames_max: usize,
) -> impl Stream<Item = Result<Bytes, E>> {
    frames.ready_chunks(frames_max).flat_map(|mut arrived| {
        let intact = arrived.iter().take_while(|it| it.is_ok()).count();
        if intact > 1 {
            let data = Vec::from_iter(arrived.drain(..intact).flatten()).concat();
            arrived.insert(0, Ok(data.into()));
        }
        stream::iter(arrived)
    })
}

async fn refuse(room: Option<Room<'_>>, error: RegistryError) -> RegistryError {
    if let (Some(room), RegistryError::Denied(_)) = (room, &error) {
        room.discard().await;
    }
    error
}

/// Memory budgets, in bytes, for manifests that are being received and processed.
#[derive(Debug)]
pub(crate) struct ManifestBudget {
    receiving: Arc<Semaphore>,
    processing: Arc<Semaphore>,
}

impl ManifestBudget {
    pub(crate) fn new() -> Self {
        let budget = || Arc::new(Semaphore::new(MANIFEST_BYTES_IN_FLIGHT));
        Self {
            receiving: budget(),
            processing: budget(),
        }
    }

    /// Reserves memory to receive a manifest with the declared `length`, once it has proved to be
    /// large.
    async fn receiving(&self, length: usize) -> Result<OwnedSemaphorePermit, RegistryError> {
        permits::acquire(&self.receiving, length as u64, "manifests").await
    }

    /// Reserves memory to process a fully received manifest.
    pub(crate) async fn processing(
        &self,
        body: &Bytes,
    ) -> Result<OwnedSemaphorePermit, RegistryError> {
        permits::acquire(&self.processing, body.len() as u64, "manifests").await
    }
}

/// Reads a whole manifest body with the declared `length`. For a large manifest, also returns a
/// receive permit, which the caller holds until it has reserved memory for processing.
pub(crate) async fn read_manifest(
    payload: &mut Payload,
    length: Option<u64>,
    budget: &ManifestBudget,
) -> Result<(Bytes, Option<OwnedSemaphorePermit>), RegistryError> {
    // Without a declared length, assume the maximum.
    let length = length.map_or(Ok(MANIFEST_BYTES_MAX), usize::try_from);
    let length = length.ok().filter(|length| *length <= MANIFEST_BYTES_MAX);
    // Reject a body that is declared too large without reading it.
    let length = length.ok_or(RegistryError::ManifestTooLarge)?;
    let read = async {
        let (mut body, mut permit) = (BytesMut::new(), None);
        while let Some(data) = payload.next().await {
            body.extend_from_slice(&data.map_err(|_| RegistryError::ManifestBroken)?);
            if body.len() > MANIFEST_BYTES_MAX {
                return Err(RegistryError::ManifestTooLarge);
            }
            if body.len() > MANIFEST_BYTES_FREE && permit.is_none() {
                permit = Some(budget.receiving(length).await?);
            }
        }
        Ok((body.freeze(), permit))
    };
    timeout(MANIFEST_BODY_TIME, read)
        .await
        .unwrap_or(Err(RegistryError::ManifestSlow))
}

/// Reads and discards a bounded amount of the remaining body so that the client receives the
/// response. Closing a connection with unread data resets it.
#[boxed(?Send)]
pub async fn drain(payload: &mut Payload) {
    let drained = async {
        let mut bytes = 0;
        while let Some(Ok(data)) = payload.next().await {
            bytes += data.len();
            if bytes > DRAINED_BYTES_MAX {
                break;
            }
        }
    };
    // The response is sent whether or not draining finished.
    let _ = timeout(DRAINED_TIME, drained).await;
}
