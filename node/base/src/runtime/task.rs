//! Spawns tasks behind a box.
//!
//! Tokio's task harness is compiled four times for each type of future or closure that is spawned.
//! These functions erase that type, so that their callers share one harness.

use std::any::Any;

use futures::FutureExt;
use tokio::runtime::{Handle, Runtime};
use tokio::task::{JoinError, JoinHandle};

/// Like [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(future.boxed())
}

/// Like [`actix_rt::spawn`], which runs the task on the current thread.
pub fn spawn_local<T: 'static>(future: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    actix_rt::spawn(future.boxed_local())
}

/// Like [`tokio::task::spawn_blocking`]. The work starts immediately, and continues if the returned
/// future is dropped.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> {
    let erased: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
    let task = tokio::task::spawn_blocking(erased);
    async { Ok(*task.await?.downcast().expect("the work returns a `T`")) }
}

/// Spawns tasks on a particular runtime.
pub trait SpawnBoxed {
    /// Like [`Handle::spawn`].
    fn spawn_boxed<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T>;
}

impl SpawnBoxed for Handle {
    fn spawn_boxed<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.spawn(future.boxed())
    }
}

impl SpawnBoxed for Runtime {
    fn spawn_boxed<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.handle().spawn_boxed(future)
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn blocking_work_returns_its_result() {
        let result = spawn_blocking(|| Some("done".to_owned())).await;
        assert_eq!(result.unwrap().as_deref(), Some("done"));
    }

    #[tokio::test]
    async fn blocking_work_runs_without_being_awaited() {
        let (sender, receiver) = oneshot::channel();
        drop(spawn_blocking(move || sender.send(7)));
        assert_eq!(receiver.await, Ok(7));
    }
}
