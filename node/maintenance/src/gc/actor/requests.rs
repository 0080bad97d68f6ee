//! Handles the requests of operators: runs, forced runs and status requests.

use std::sync::Arc;

use actix::{Context, Handler, Message, ResponseFuture};
use futures::future::BoxFuture;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_proto::rpc::admin::FreeSpaceRequest;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::GarbageCollector;
use super::slot::Role;
use crate::gc::deleter::Deleter;
use crate::gc::scanner::Scanner;
use crate::gc::sweeper::Sweeper;
use crate::gc::{CollectionError, Pass, Phase, Progress, Run, Status};

type RunResult = Result<(), CollectionError>;
type Stage<'a> = BoxFuture<'a, RunResult>;

/// Requests a run: a scan, then deletes, then a sweep if `run` selects one.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), CollectionError>")]
pub(crate) struct Collect {
    pub(crate) run: Run,
    pub(crate) progress: Arc<Progress>,
}

/// Requests a forced collection.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), CollectionError>")]
pub(crate) struct Force {
    pub(crate) request: FreeSpaceRequest,
    pub(crate) progress: Arc<Progress>,
    pub(crate) cancellation: CancellationToken,
}

/// Requests the state of collection. It needs no worker.
#[derive(Debug, Message)]
#[rtype(result = "Result<Status, CollectionError>")]
pub(crate) struct GetStatus;

/// A requested run on its way through the workers.
struct Pending {
    progress: Arc<Progress>,
    reply: oneshot::Sender<RunResult>,
}

impl Pending {
    /// Returns the run and the response that resolves when it finishes.
    fn new(progress: Arc<Progress>) -> (Self, ResponseFuture<RunResult>) {
        let (reply, result) = oneshot::channel();
        (Self { progress, reply }, respond(result))
    }

    fn finish(self, result: RunResult) {
        // The requester may be gone.
        let _ = self.reply.send(result);
    }
}

/// Waits for the result of a task. A task that ends without one is reported as a shutdown.
fn respond<T: 'static, E: 'static>(
    task: impl Future<Output = Result<Result<T, CollectionError>, E>> + 'static,
) -> ResponseFuture<Result<T, CollectionError>> {
    Box::pin(async move { task.await.unwrap_or(Err(CollectionError::Stopping)) })
}

impl Handler<Collect> for GarbageCollector {
    type Result = ResponseFuture<RunResult>;

    fn handle(&mut self, request: Collect, context: &mut Context<Self>) -> Self::Result {
        let Collect { run, progress } = request;
        if run.is_dry {
            let pass = Pass::with_worker(self.prototype.sibling());
            return respond(self.runtime.spawn_boxed(dry_run(pass, run, progress)));
        }
        let (pending, response) = Pending::new(progress);
        if self.node.options.is_read_only {
            pending.finish(Err(CollectionError::ReadOnly));
        } else {
            self.scan_stage(run, pending, context);
        }
        response
    }
}

impl Handler<Force> for GarbageCollector {
    type Result = ResponseFuture<RunResult>;

    fn handle(&mut self, force: Force, context: &mut Context<Self>) -> Self::Result {
        let Force {
            request,
            progress,
            cancellation,
        } = force;
        let (pending, response) = Pending::new(progress);
        self.stage(
            context,
            pending,
            move |deleter: &mut Deleter, progress| {
                Box::pin(async move {
                    // Like a crash, cancellation leaves only work that later cycles complete.
                    let result = tokio::select! {
                        biased;
                        () = cancellation.cancelled() => Err(CollectionError::Stopping),
                        result = deleter.force(request, progress) => result,
                    };
                    progress.enter(Phase::Idle);
                    result
                })
            },
            |_actor, pending, _context| pending.finish(Ok(())),
        );
        response
    }
}

impl Handler<GetStatus> for GarbageCollector {
    type Result = ResponseFuture<Result<Status, CollectionError>>;

    fn handle(&mut self, _request: GetStatus, _context: &mut Context<Self>) -> Self::Result {
        let node = Arc::clone(&self.node);
        respond(self.runtime.spawn_boxed(async move {
            let status = Status::read(&node.tools, &node.options, &node.progress).await;
            status.map_err(CollectionError::Metadata)
        }))
    }
}

/// Counts the garbage with workers of its own, so that it neither waits for the actor's workers nor
/// moves their cursors.
async fn dry_run(mut pass: Pass, run: Run, progress: Arc<Progress>) -> RunResult {
    pass.run(run, &progress).await?;
    pass.run_deletes(run, &progress).await?;
    if run.sweep {
        pass.sweep(run, &progress).await?;
    }
    Ok(())
}

impl GarbageCollector {
    fn scan_stage(&mut self, run: Run, pending: Pending, context: &mut Context<Self>) {
        self.stage(
            context,
            pending,
            move |scanner: &mut Scanner, progress| Box::pin(scanner.run(run, progress)),
            move |actor, pending, context| actor.delete_stage(run, pending, context),
        );
    }

    fn delete_stage(&mut self, run: Run, pending: Pending, context: &mut Context<Self>) {
        self.stage(
            context,
            pending,
            move |deleter: &mut Deleter, progress| Box::pin(deleter.run_deletes(run, progress)),
            move |actor, pending, context| {
                if run.sweep {
                    actor.sweep_stage(run, pending, context);
                } else {
                    pending.finish(Ok(()));
                }
            },
        );
    }

    fn sweep_stage(&mut self, run: Run, pending: Pending, context: &mut Context<Self>) {
        self.stage(
            context,
            pending,
            move |sweeper: &mut Sweeper, progress| {
                Box::pin(async move { sweeper.sweep(run, progress).await.map(drop) })
            },
            |_actor, pending, _context| pending.finish(Ok(())),
        );
    }

    /// Queues one stage of a run for the worker `W`. Calls `next` if the stage succeeds, and
    /// otherwise finishes the run with the error.
    fn stage<W: Role>(
        &mut self,
        context: &mut Context<Self>,
        pending: Pending,
        work: impl for<'a> FnOnce(&'a mut W, &'a Progress) -> Stage<'a> + Send + 'static,
        next: impl FnOnce(&mut Self, Pending, &mut Context<Self>) + 'static,
    ) {
        let progress = Arc::clone(&pending.progress);
        progress.set_own_phase(W::WAITING);
        self.submit(
            context,
            move |worker: &mut W| {
                Box::pin(async move {
                    progress.set_own_phase(Phase::Idle);
                    work(worker, &progress).await
                })
            },
            |actor, result, context| match result.unwrap_or(Err(CollectionError::Stopping)) {
                Ok(()) => next(actor, pending, context),
                Err(error) => pending.finish(Err(error)),
            },
        );
    }
}
