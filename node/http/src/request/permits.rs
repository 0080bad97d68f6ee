//! Acquires permits for a node's limited resources, with a timeout.

use std::sync::Arc;

use roadstead_base::error::RegistryError;
use roadstead_registry::limits::CAPACITY_TIMEOUT;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// Acquires `amount` permits, waiting at most [`CAPACITY_TIMEOUT`].
///
/// # Errors
/// Returns [`RegistryError::TooMany`] on timeout, with `what` as the name of the resource.
pub(crate) async fn acquire(
    semaphore: &Arc<Semaphore>,
    amount: u64,
    what: &'static str,
) -> Result<OwnedSemaphorePermit, RegistryError> {
    let amount = u32::try_from(amount).unwrap_or(u32::MAX);
    match timeout(
        CAPACITY_TIMEOUT,
        Arc::clone(semaphore).acquire_many_owned(amount),
    )
    .await
    {
        Ok(Ok(permit)) => Ok(permit),
        _ => Err(RegistryError::TooMany(what)),
    }
}
