//! Lends each of the actor's workers to one task at a time.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use actix::fut::{ActorFutureExt, WrapFuture};
use actix::{AsyncContext, Context};
use futures::future::BoxFuture;
use roadstead_base::runtime::task::SpawnBoxed;
use tokio::task::JoinError;

use super::GarbageCollector;
use crate::gc::Phase;
use crate::gc::deleter::Deleter;
use crate::gc::scanner::Scanner;
use crate::gc::sweeper::Sweeper;
use crate::gc::worker::Worker;

/// A kind of worker of which the actor owns exactly one.
pub(super) trait Role: Sized + Send + 'static {
    /// The phase that a requested run reports while it waits for this worker.
    const WAITING: Phase;

    fn create(worker: Arc<Worker>) -> Self;

    fn slot(actor: &mut GarbageCollector) -> &mut Slot<Self>;
}

impl Role for Scanner {
    const WAITING: Phase = Phase::AwaitLook;

    fn create(worker: Arc<Worker>) -> Self {
        Self::new(worker)
    }

    fn slot(actor: &mut GarbageCollector) -> &mut Slot<Self> {
        &mut actor.scanner
    }
}

impl Role for Deleter {
    const WAITING: Phase = Phase::AwaitDeletes;

    fn create(worker: Arc<Worker>) -> Self {
        Self::new(worker)
    }

    fn slot(actor: &mut GarbageCollector) -> &mut Slot<Self> {
        &mut actor.deleter
    }
}

impl Role for Sweeper {
    const WAITING: Phase = Phase::AwaitSweep;

    fn create(worker: Arc<Worker>) -> Self {
        Self::new(worker)
    }

    fn slot(actor: &mut GarbageCollector) -> &mut Slot<Self> {
        &mut actor.sweeper
    }
}

/// Starts a job once it is given the worker.
type Job<W> = Box<dyn FnOnce(W, &mut GarbageCollector, &mut Context<GarbageCollector>)>;

/// A worker and the jobs that wait for it, in order of arrival.
pub(super) struct Slot<W> {
    // `None` while a task has the worker.
    idle: Option<W>,
    // At most one scheduled job and `COLLECTOR_MAILBOX` requested ones.
    queue: VecDeque<Job<W>>,
}

impl<W: Role> Slot<W> {
    pub(super) fn new(prototype: &Worker) -> Self {
        Self {
            idle: Some(W::create(prototype.sibling())),
            queue: VecDeque::new(),
        }
    }
}

impl<W> fmt::Debug for Slot<W> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Slot")
            .field("is_idle", &self.idle.is_some())
            .field("queued", &self.queue.len())
            .finish()
    }
}

impl GarbageCollector {
    /// Runs `work` in a task with the worker `W`, after the jobs submitted earlier. Calls `then`
    /// with the result once the worker is back.
    ///
    /// A task that panics or is cancelled loses the worker, so the actor creates a new one. That
    /// loses no garbage: a worker has only cursors and timers, and the metadata holds the queues.
    pub(super) fn submit<W: Role, T: Send + 'static>(
        &mut self,
        context: &mut Context<Self>,
        work: impl for<'a> FnOnce(&'a mut W) -> BoxFuture<'a, T> + Send + 'static,
        then: impl FnOnce(&mut Self, Result<T, JoinError>, &mut Context<Self>) + 'static,
    ) {
        let job: Job<W> = Box::new(move |mut worker, actor, context| {
            let task = actor.runtime.spawn_boxed(async move {
                let output = work(&mut worker).await;
                (worker, output)
            });
            context.spawn(task.into_actor(actor).map(|joined, actor, context| {
                let (worker, result) = match joined {
                    Ok((worker, output)) => (worker, Ok(output)),
                    Err(error) => (W::create(actor.prototype.sibling()), Err(error)),
                };
                W::slot(actor).idle = Some(worker);
                actor.start_next::<W>(context);
                then(actor, result, context);
            }));
        });
        W::slot(self).queue.push_back(job);
        self.start_next::<W>(context);
    }

    /// Starts the oldest queued job, if the worker is idle.
    fn start_next<W: Role>(&mut self, context: &mut Context<Self>) {
        let slot = W::slot(self);
        if let Some(worker) = slot.idle.take() {
            match slot.queue.pop_front() {
                Some(job) => job(worker, self, context),
                None => slot.idle = Some(worker),
            }
        }
    }
}
