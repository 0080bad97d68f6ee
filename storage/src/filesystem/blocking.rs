//! Helpers for running tasks on the blocking pool.

use crate::error::{Error, Result};

/// Runs `work` on the blocking pool.
///
/// # Cancel safety
///
/// A task that has started runs to completion. A task that has not started may still start.
pub(super) async fn run<T: Send + 'static>(
    action: &'static str,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    joined(action, tokio::task::spawn_blocking(work).await)
}

/// Returns the task's result, or [`Error::Unavailable`] if it could not run. Propagates its panic.
pub(super) fn joined<T>(
    action: &'static str,
    result: Result<Result<T>, tokio::task::JoinError>,
) -> Result<T> {
    match result {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down.
        Err(error) => Err(Error::Unavailable {
            subject: action.to_owned(),
            source: error.into(),
        }),
    }
}
