//! Acquires permits for a node's limited resources, with a timeout.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::error::RegistryError;
use crate::registry::limits::ROOM_TIME;

/// Acquires `amount` permits, waiting at most [`ROOM_TIME`].
///
/// # Errors
/// Returns [`RegistryError::TooMany`] on timeout, with `what` as the name of the resource.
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
