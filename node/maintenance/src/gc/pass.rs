//! [`Pass`]: garbage collection without the actor.

use std::sync::Arc;

use super::deleter::Deleter;
use super::scanner::Scanner;
use super::sweeper::Sweeper;
use super::worker::Worker;
use super::{CollectionError, Progress, Run, SweepReport};
#[cfg(any(test, feature = "testing"))]
use super::{Throttle, Tools};

/// A scanner, a deleter and a sweeper that the caller drives one at a time. They share a throttle.
#[derive(Debug)]
pub(crate) struct Pass {
    #[cfg(test)]
    pub(super) worker: Arc<Worker>,
    scanner: Scanner,
    deleter: Deleter,
    pub(super) sweeper: Sweeper,
}

impl Pass {
    /// Creates a pass that starts at the beginning of every queue.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn new(tools: Tools, throttle: Throttle) -> Self {
        Self::with_worker(Worker::new(tools, throttle))
    }

    pub(super) fn with_worker(worker: Arc<Worker>) -> Self {
        Self {
            scanner: Scanner::new(Arc::clone(&worker)),
            deleter: Deleter::new(Arc::clone(&worker)),
            sweeper: Sweeper::new(Arc::clone(&worker)),
            #[cfg(test)]
            worker,
        }
    }

    /// Returns a new pass that shares this one's rate limit and stop flag.
    #[cfg(test)]
    pub(crate) fn sibling(&self) -> Self {
        Self::with_worker(self.worker.sibling())
    }

    /// Scans until it has reached the end of every queue. A dry run needs a pass of its own.
    ///
    /// # Errors
    /// [`CollectionError`]. The next scan resumes the unfinished work.
    pub(crate) async fn run(
        &mut self,
        run: Run,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        self.scanner.run(run, progress).await
    }

    /// Scans each queue for one turn.
    ///
    /// # Errors
    /// [`CollectionError`]. The next scan resumes the unfinished work.
    #[cfg(test)]
    pub(crate) async fn scan(
        &mut self,
        run: Run,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        self.scanner.scan(run, progress).await
    }

    /// Deletes every object that is due, in as many turns as needed. Ends early if the store does
    /// not respond; the next call resumes after the objects that timed out.
    ///
    /// # Errors
    /// [`CollectionError`] if collection is interrupted or fails.
    pub(crate) async fn run_deletes(
        &mut self,
        run: Run,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        self.deleter.run_deletes(run, progress).await
    }

    /// Deletes objects whose reading delay has passed, for one turn.
    ///
    /// # Errors
    /// [`CollectionError`]. The next turn resumes the unfinished work.
    #[cfg(test)]
    pub(crate) async fn delete(
        &mut self,
        run: Run,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        self.deleter.delete(run, progress).await
    }

    /// Lists the whole store and deletes the orphans.
    ///
    /// # Errors
    /// [`CollectionError`]. The next sweep starts from the beginning.
    pub(crate) async fn sweep(
        &mut self,
        run: Run,
        progress: &Progress,
    ) -> Result<SweepReport, CollectionError> {
        self.sweeper.sweep(run, progress).await
    }
}
