//! Waits for a quorum during startup, when a node cannot serve without one.

use std::error::Error;
use std::time::Duration;

use roadstead_cluster::CommandError;
use roadstead_storage::Backoff;
use tokio::time::sleep;

use crate::error::{CollectionError, RegistryError, with_causes};

/// The delay between attempts. It is short, because each attempt waits for the request timeout.
const RETRY: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(500));

/// An error that may be caused by the lack of a quorum.
pub trait QuorumError: Error {
    /// Returns whether the operation may succeed once the cluster has a quorum.
    fn lacks_quorum(&self) -> bool;
}

/// Repeats `attempt` for as long as it fails for lack of a quorum. It must be idempotent, because
/// an attempt that timed out may have taken effect.
pub async fn with_quorum<T, E, F>(mut attempt: impl FnMut() -> F) -> Result<T, E>
where
    E: QuorumError,
    F: Future<Output = Result<T, E>>,
{
    let mut retries = 0_u32;
    loop {
        match attempt().await {
            Err(error) if error.lacks_quorum() => {
                tracing::info!("waiting for the cluster: {}", with_causes(&error));
            }
            result => return result,
        }
        sleep(RETRY.delay(retries)).await;
        retries = retries.saturating_add(1);
    }
}

impl QuorumError for roadstead_cluster::Error {
    fn lacks_quorum(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::TimedOut(_))
    }
}

impl QuorumError for CommandError {
    fn lacks_quorum(&self) -> bool {
        matches!(self, Self::Failed(error) if error.lacks_quorum())
    }
}

impl QuorumError for RegistryError {
    fn lacks_quorum(&self) -> bool {
        let Self::Unavailable { source, .. } = self else {
            return false;
        };
        let cause = source.downcast_ref::<roadstead_cluster::Error>();
        cause.is_some_and(QuorumError::lacks_quorum)
    }
}

impl QuorumError for CollectionError {
    fn lacks_quorum(&self) -> bool {
        matches!(self, Self::Metadata(error) if error.lacks_quorum())
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use roadstead_cluster::Error as E;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_lack_of_a_quorum_is_retried() {
        let errors = [
            E::Unavailable("no leader".into()),
            E::TimedOut(Duration::ZERO),
            E::Removed(3),
            E::TimedOut(Duration::ZERO),
        ];
        let mut errors = errors.into_iter().map(RegistryError::metadata);
        let result = with_quorum(|| ready(errors.next().map_or(Ok(()), Err))).await;
        assert!(result.is_err());
        assert_eq!(errors.len(), 1);
    }
}
