//! Room: what a node has so much of, and requests wait for.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::error::RegistryError;
use crate::registry::limits::ROOM_TIME;

/// Waits for `amount` of the room, at most [`ROOM_TIME`].
///
/// # Errors
/// [`RegistryError::TooMany`], which names `what` there are too many of.
pub(super) async fn take(
    room: &Arc<Semaphore>,
    amount: u64,
    what: &'static str,
) -> Result<OwnedSemaphorePermit, RegistryError> {
    let amount = u32::try_from(amount).unwrap_or(u32::MAX);
    match timeout(ROOM_TIME, Arc::clone(room).acquire_many_owned(amount)).await {
        Ok(Ok(taken)) => Ok(taken),
        _ => Err(RegistryError::TooMany(what)),
    }
}
