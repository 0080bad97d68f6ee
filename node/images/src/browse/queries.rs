//! Limits how many long queries run at once, so that they leave the processor to pulls and pushes.

use std::sync::Arc;

use roadstead_base::error::RegistryError;
use roadstead_base::runtime::task::spawn_blocking;
use tokio::sync::Semaphore;

use super::limits::{QUERIES_MAX, QUEUE_TIMEOUT};

/// The slots of a node's queries. Clones share them.
#[derive(Debug, Clone)]
pub struct Queries(Arc<Semaphore>);

impl Default for Queries {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(QUERIES_MAX)))
    }
}

impl Queries {
    /// Runs CPU-bound work off the calling thread. It keeps its slot if the client disconnects.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, RegistryError> {
        let slot = Arc::clone(&self.0).acquire_owned();
        let Ok(Ok(slot)) = tokio::time::timeout(QUEUE_TIMEOUT, slot).await else {
            return Err(RegistryError::TooMany("searches"));
        };
        let task = spawn_blocking(move || {
            let _slot = slot;
            work()
        });
        task.await
            .map_err(|error| RegistryError::Internal(error.into()))
    }
}
