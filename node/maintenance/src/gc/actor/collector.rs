//! [`Collector`]: the handle through which the rest of the node uses the actor.

use roadstead_cluster::boxed;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use actix::Actor;
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::Arbiters;
use roadstead_base::runtime::mailbox::{Mailbox, Undelivered};
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_proto::rpc::admin::FreeSpaceRequest;
use roadstead_proto::rpc::metadata::ChangeSettings;
use tokio::runtime;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{Collect, Force, GarbageCollector, GetStatus};
use crate::gc::limits::{COLLECTOR_MAILBOX, STATUS_MAILBOX};
use crate::gc::options::Options;
use crate::gc::worker::Worker;
use crate::gc::{CollectionError, Progress, Run, Status, Throttle, Tools, change_settings};

/// A handle to this node's garbage collector. Clones refer to the same collector.
#[derive(Debug, Clone)]
pub struct Collector {
    runs: Mailbox<GarbageCollector>,
    // The same actor with a separate bound, so that queued runs cannot crowd out status requests.
    queries: Mailbox<GarbageCollector>,
    tools: Tools,
    is_read_only: bool,
    progress: Arc<Progress>,
    is_stopping: Arc<AtomicBool>,
    runtime: runtime::Handle,
}

/// A collection run that an operator requested.
#[derive(Debug)]
pub struct Running {
    /// The phase and counts of this run.
    pub progress: Arc<Progress>,
    /// The task that yields the result of the run.
    pub ended: tokio::task::JoinHandle<Result<(), RegistryError>>,
}

impl Collector {
    /// Starts the actor on one of the arbiters. The workers run on `runtime`.
    pub fn spawn(
        tools: Tools,
        options: Options,
        duty_cycle: u32,
        arbiters: &Arbiters,
        runtime: runtime::Handle,
    ) -> Self {
        let is_read_only = options.is_read_only;
        let worker = Worker::new(
            tools.clone(),
            Throttle::with_limits(options.rate, duty_cycle),
        );
        let is_stopping = Arc::clone(&worker.is_stopping);
        let progress = Arc::new(Progress::default());
        let address = GarbageCollector::start_in_arbiter(arbiters.pick(), {
            let (progress, runtime) = (Arc::clone(&progress), runtime.clone());
            move |_context| GarbageCollector::new(worker, options, progress, runtime)
        });
        Self {
            is_read_only,
            runs: Mailbox::new(address.clone(), COLLECTOR_MAILBOX),
            queries: Mailbox::new(address, STATUS_MAILBOX),
            tools,
            progress,
            is_stopping,
            runtime,
        }
    }

    /// Starts a run: a scan, deletes and, if requested, a sweep. Each stage first waits for earlier
    /// work of the same kind. A dry run does not wait.
    pub fn collect(&self, run: Run) -> Running {
        self.start_run(run.is_dry, |mailbox, progress| async move {
            mailbox.ask(Collect { run, progress }).await
        })
    }

    /// Starts a forced collection. It occupies the deleter, so forced runs do not overlap.
    ///
    /// Dropping the guard cancels the run. Otherwise a run that the operator has interrupted would
    /// remove content that is pushed afterwards.
    pub fn force(&self, request: FreeSpaceRequest) -> Result<(Running, DropGuard), RegistryError> {
        if self.is_read_only && !request.dry_run && !request.ignore_read_only {
            return Err(RegistryError::ReadOnly);
        }
        let cancellation = CancellationToken::new();
        let guard = cancellation.clone().drop_guard();
        let running = self.start_run(request.dry_run, |mailbox, progress| async move {
            let force = Force {
                request,
                progress,
                cancellation,
            };
            mailbox.ask(force).await
        });
        Ok((running, guard))
    }

    /// Sends a request from a task of its own, so that it does not depend on the caller's future.
    /// A dry run does not count towards the node's totals.
    fn start_run<F>(
        &self,
        is_dry: bool,
        send: impl FnOnce(Mailbox<GarbageCollector>, Arc<Progress>) -> F,
    ) -> Running
    where
        F: Future<Output = Result<Result<(), CollectionError>, Undelivered>> + Send + 'static,
    {
        let progress = Arc::new(if is_dry {
            Progress::default()
        } else {
            Progress::of_run(Arc::clone(&self.progress))
        });
        let response = send(self.runs.clone(), Arc::clone(&progress));
        let result = async move { to_registry_result(response.await) };
        Running {
            progress,
            ended: self.runtime.spawn_boxed(result),
        }
    }

    /// Pauses or resumes collection in the whole cluster. Does not wait for the workers, which
    /// check the setting before each step.
    ///
    /// # Errors
    /// [`RegistryError`] if the setting cannot be changed.
    #[boxed]
    pub async fn set_paused(&self, is_paused: bool) -> Result<(), RegistryError> {
        let metadata = &self.tools.metadata;
        let change = ChangeSettings {
            collection_paused: Some(is_paused),
            ..ChangeSettings::default()
        };
        to_registry_result(Ok(change_settings(metadata, change).await))?;
        // A restore reads the pause setting from the archive. A failed flush is retried in the
        // background.
        if metadata.status().is_leader {
            let _ = metadata.archived().await;
        }
        Ok(())
    }

    /// Prevents the workers from starting another step. Called when the node shuts down.
    pub fn stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Returns the state of collection without waiting for work in progress.
    ///
    /// # Errors
    /// [`RegistryError::Unavailable`] if the metadata cannot be read.
    #[boxed]
    pub async fn status(&self) -> Result<Status, RegistryError> {
        to_registry_result(self.queries.ask(GetStatus).await)
    }

    /// Returns the progress of all collection on this node since it started.
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Returns whether the store was found not to belong to this cluster.
    pub fn is_alarmed(&self) -> bool {
        self.tools.guard.alarm().is_some()
    }
}

/// Converts the actor's response to the result that an operator sees.
fn to_registry_result<T>(
    response: Result<Result<T, CollectionError>, Undelivered>,
) -> Result<T, RegistryError> {
    match response {
        Ok(Ok(output)) => Ok(output),
        Ok(Err(CollectionError::Metadata(error))) => Err(RegistryError::metadata(error)),
        Ok(Err(CollectionError::Store(error))) => Err(RegistryError::store(error)),
        Ok(Err(error)) => Err(RegistryError::CollectionStopped(error.to_string())),
        Err(Undelivered::Full) => Err(RegistryError::TooMany("garbage collection requests")),
        Err(Undelivered::Closed) => Err(RegistryError::Draining),
    }
}
