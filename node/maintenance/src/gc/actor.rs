//! The `GarbageCollector` actor. Every node runs one, but only the leader's collects.
//!
//! The actor owns the scanner, the deleter, the sweeper and their schedule. To run a job, it moves
//! the worker into a task and gets it back with the result. There is one worker of each kind, so at
//! most one scan, one delete turn and one sweep run at a time, whether scheduled or requested.

mod background;
pub(super) mod collector;
mod requests;
mod schedule;
mod slot;

use std::sync::Arc;

use actix::{Actor, AsyncContext, Context, Handler, Message};
use roadstead_base::conditions::Job;
use roadstead_base::error::with_causes;
use roadstead_base::runtime::task::SpawnBoxed;
use tokio::runtime;
use tokio::task::JoinError;
use tokio::time::Instant;

use self::background::Outcome;
pub(super) use self::requests::{Collect, Force, GetStatus};
use self::schedule::Schedule;
use self::slot::Slot;
use super::deleter::Deleter;
use super::limits::{REPEAT_INTERVAL, SCAN_INTERVAL};
use super::options::Options;
use super::scanner::Scanner;
use super::status::read_backlog;
use super::sweeper::Sweeper;
use super::worker::Worker;
use super::{CollectionError, Counts, Progress, Run, Tools};

/// Decides when the workers run.
#[derive(Debug)]
pub(super) struct GarbageCollector {
    scanner: Slot<Scanner>,
    deleter: Slot<Deleter>,
    sweeper: Slot<Sweeper>,
    // Takes no steps itself. Every worker, including a dry run's, gets a sibling of it.
    prototype: Arc<Worker>,
    schedule: Schedule,
    // The last error that was logged, and when.
    last_warning: Option<(String, Instant)>,
    node: Arc<Node>,
    runtime: runtime::Handle,
}

/// The parts of the node that the actor's tasks use.
#[derive(Debug)]
struct Node {
    tools: Tools,
    options: Options,
    progress: Arc<Progress>,
}

/// Starts the background work that is due.
#[derive(Debug, Message)]
#[rtype(result = "()")]
struct Tick;

impl Actor for GarbageCollector {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        context.run_interval(SCAN_INTERVAL, |_actor, context| context.notify(Tick));
        self.measure_backlog();
        context.run_interval(REPEAT_INTERVAL, |actor, _context| actor.measure_backlog());
    }
}

impl Handler<Tick> for GarbageCollector {
    type Result = ();

    fn handle(&mut self, _tick: Tick, context: &mut Context<Self>) {
        if !self.schedule.is_sweeping && self.schedule.is_sweep_due() {
            self.start_sweep(context);
        }
        if !self.schedule.is_deleting {
            self.start_deletes(context);
        }
        if !self.schedule.is_scanning {
            self.start_scan(context);
        }
    }
}

impl GarbageCollector {
    pub(super) fn new(
        prototype: Arc<Worker>,
        options: Options,
        progress: Arc<Progress>,
        runtime: runtime::Handle,
    ) -> Self {
        Self {
            scanner: Slot::new(&prototype),
            deleter: Slot::new(&prototype),
            sweeper: Slot::new(&prototype),
            schedule: Schedule::new(options.clone()),
            last_warning: None,
            node: Arc::new(Node {
                tools: prototype.tools.clone(),
                options,
                progress,
            }),
            prototype,
            runtime,
        }
    }

    fn measure_backlog(&self) {
        let node = Arc::clone(&self.node);
        self.runtime.spawn_boxed(async move {
            if let Ok((snapshot, _settings)) = read_backlog(&node.tools.metadata).await {
                node.progress.record_backlog(snapshot);
            }
        });
    }

    fn start_scan(&mut self, context: &mut Context<Self>) {
        self.schedule.is_scanning = true;
        let (run, node) = (self.schedule.next_scan(), Arc::clone(&self.node));
        self.submit(
            context,
            move |scanner: &mut Scanner| Box::pin(async move { node.scan(scanner, run).await }),
            move |actor, result, context| {
                actor.schedule.is_scanning = false;
                tick_if_productive(actor.record_result("GC scan", run, result), context);
            },
        );
    }

    fn start_deletes(&mut self, context: &mut Context<Self>) {
        self.schedule.is_deleting = true;
        let node = Arc::clone(&self.node);
        self.submit(
            context,
            move |deleter: &mut Deleter| Box::pin(async move { node.delete(deleter).await }),
            |actor, result, context| {
                actor.schedule.is_deleting = false;
                tick_if_productive(
                    actor.record_result("GC cycle", Run::default(), result),
                    context,
                );
            },
        );
    }

    fn start_sweep(&mut self, context: &mut Context<Self>) {
        self.schedule.is_sweeping = true;
        let run = Run {
            sweep: true,
            ..Run::default()
        };
        let node = Arc::clone(&self.node);
        self.submit(
            context,
            move |sweeper: &mut Sweeper| Box::pin(async move { node.sweep(sweeper, run).await }),
            move |actor, result, _context| {
                actor.schedule.is_sweeping = false;
                actor.record_result("orphan sweep", run, result);
            },
        );
    }

    /// Records the result of scheduled work. Returns its output if it completed.
    fn record_result<T>(
        &mut self,
        job: &'static str,
        run: Run,
        result: Result<Outcome<T>, JoinError>,
    ) -> Option<T> {
        match result {
            Ok(Ok(output)) => {
                Job::of_leader(self.node.tools.metadata.board(), job).succeeded();
                if output.is_some() {
                    self.schedule.reschedule(run, None);
                }
                return output;
            }
            Ok(Err(error)) => {
                self.schedule.reschedule(run, Some(&error));
                Job::of_leader(self.node.tools.metadata.board(), job).failed(with_causes(&error));
                self.warn(&error);
            }
            // The runtime cancels its tasks when the node shuts down.
            Err(error) if error.is_cancelled() => {}
            Err(error) => tracing::error!(%error, "garbage collection task failed"),
        }
        None
    }

    /// Logs an error, unless the same error was logged recently.
    fn warn(&mut self, error: &CollectionError) {
        let (text, now) = (with_causes(error), Instant::now());
        let is_repeat = self
            .last_warning
            .as_ref()
            .is_some_and(|(known, at)| *known == text && now.duration_since(*at) < REPEAT_INTERVAL);
        if !is_repeat {
            tracing::warn!(error = text, "garbage collection cycle failed");
            self.last_warning = Some((text, now));
        }
    }
}

/// Triggers the next cycle immediately if this one removed anything, because more may be due.
fn tick_if_productive(counts: Option<Counts>, context: &mut Context<GarbageCollector>) {
    if counts.is_some_and(|it| it.uploads + it.manifests + it.links + it.objects > 0) {
        context.notify(Tick);
    }
}
