//! The `GarbageCollector` actor. Every node runs one, but only the leader's collects.
//!
//! The actor decides when the workers run. At most one scan, one delete turn and one sweep run at a
//! time, whether they were scheduled or requested.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use actix::fut::{ActorFutureExt, WrapFuture};
use actix::{Actor, AsyncContext, Context, Handler, Message, ResponseFuture};
use roadstead_cluster::metadata::View;
use roadstead_cluster::{Metadata, garbage, milliseconds, read, unix_ms};
use roadstead_proto::rpc::admin::FreeSpaceRequest;
use roadstead_proto::rpc::metadata::ChangeSettings;
use roadstead_proto::rpc::state::Settings;
use tokio::runtime;
use tokio::sync::{Mutex, MutexGuard};
use tokio::task::JoinError;
use tokio::time::Instant;

use super::limits::{
    BACKLOG_COUNTED, COLLECTOR_MAILBOX, REPEAT_INTERVAL, SCAN_INTERVAL, first_sweep,
};
use super::{
    BacklogSnapshot, CollectionError, Counts, Pass, Phase, Progress, RATE_FACTOR, Run, SweepReport,
    Throttle, Tools, change_settings,
};
use crate::config;
use crate::error::{RegistryError, with_causes};
use crate::integrity::marker::StoreGuard;
use crate::integrity::ownership;
use crate::runtime::Arbiters;
use crate::runtime::mailbox::{Mailbox, Undelivered};

/// The garbage collection settings of this node.
#[derive(Debug, Clone)]
pub struct Options {
    /// `gc.rate`, in objects per second.
    pub rate: u32,
    /// The interval between sweeps (`gc.sweep`).
    pub sweep: Duration,
    /// The interval between scans for untagged manifests.
    pub untagged_look: Duration,
    /// `storage.maintenance.uploadpurging`.
    pub purging: config::UploadPurging,
    /// Whether `storage.maintenance.readonly` is set, which disables collection.
    pub is_read_only: bool,
}

/// A handle to this node's garbage collector. Clones refer to the same collector.
#[derive(Debug, Clone)]
pub struct Collector {
    mailbox: Mailbox<GarbageCollector>,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    metadata: Metadata,
    guard: StoreGuard,
    options: Options,
    // Never runs. Each dry run gets its own worker derived from this one, so it waits for no other
    // work.
    prototype: Pass,
    pass: Mutex<Pass>,
    deleter: Mutex<Pass>,
    sweeper: Mutex<Pass>,
    progress: Arc<Progress>,
    is_stopping: Arc<AtomicBool>,
    runtime: runtime::Handle,
}

/// The state of garbage collection, as seen by one node.
#[derive(Debug, Clone)]
pub struct Status {
    /// Whether this node is the leader, and therefore the one that collects.
    pub is_leader: bool,
    /// Whether this node is configured as read-only.
    pub is_read_only: bool,
    /// The reason why a safety check has suspended collection, if one has.
    pub alarm: Option<String>,
    /// A description of the current phase.
    pub phase: &'static str,
    /// The configured `gc.rate`, in objects per second.
    pub rate: u32,
    /// The fraction of `gc.rate` in effect.
    pub factor: f64,
    /// The backlog of garbage.
    pub waits: BacklogSnapshot,
    /// The totals since this node started.
    pub counts: Counts,
    /// The report of this node's latest sweep.
    pub swept: Option<SweepReport>,
    /// The cluster settings, which include the ages and policies that collection uses.
    pub settings: Settings,
}

/// A collection run that an operator requested.
#[derive(Debug)]
pub struct Running {
    /// The phase and counts of this run.
    pub progress: Arc<Progress>,
    /// The task that yields the result of the run.
    pub ended: tokio::task::JoinHandle<Result<(), RegistryError>>,
}

/// Requests a collection run.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), CollectionError>")]
struct Collect {
    run: Run,
    progress: Arc<Progress>,
}

/// Starts the background work that is due.
#[derive(Debug, Message)]
#[rtype(result = "()")]
struct Tick;

/// Schedules the scanner, the deleter and the sweeper.
#[derive(Debug)]
pub(super) struct GarbageCollector {
    shared: Arc<Shared>,
    is_scanning: bool,
    is_deleting: bool,
    is_sweeping: bool,
    uploads_due: Instant,
    manifests_due: Instant,
    sweep_due: Instant,
    sweeps_failed: u32,
    // The last error that was logged, and when.
    last_warning: Option<(String, Instant)>,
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
        let (metadata, guard) = (tools.metadata.clone(), tools.guard.clone());
        let pass = Pass::new(tools, Throttle::with_limits(options.rate, duty_cycle));
        let shared = Arc::new(Shared {
            metadata,
            guard,
            is_stopping: pass.stopping(),
            prototype: pass.sibling(),
            deleter: Mutex::new(pass.sibling()),
            sweeper: Mutex::new(pass.sibling()),
            pass: Mutex::new(pass),
            progress: Arc::default(),
            options,
            runtime,
        });
        let now = Instant::now();
        let actor = GarbageCollector {
            uploads_due: now,
            manifests_due: now,
            sweep_due: now + shared.options.sweep.min(first_sweep()),
            sweeps_failed: 0,
            is_scanning: false,
            is_deleting: false,
            is_sweeping: false,
            last_warning: None,
            shared: Arc::clone(&shared),
        };
        let address = GarbageCollector::start_in_arbiter(arbiters.pick(), move |_context| actor);
        Self {
            mailbox: Mailbox::new(address, COLLECTOR_MAILBOX),
            shared,
        }
    }

    /// Starts a run: a scan, deletes and, if requested, a sweep. Each stage first waits for earlier
    /// work of the same kind. A dry run does not wait.
    pub fn collect(&self, run: Run) -> Running {
        let progress = self.shared.progress_of_run(run.is_dry);
        let mailbox = self.mailbox.clone();
        let collect = Collect {
            run,
            progress: Arc::clone(&progress),
        };
        let request = async move { to_registry_result(mailbox.ask(collect).await) };
        Running {
            progress,
            ended: self.shared.runtime.spawn(request),
        }
    }

    /// Starts a forced collection. It occupies the deleter, so forced runs do not overlap.
    pub(crate) fn force(&self, request: FreeSpaceRequest) -> Running {
        let progress = self.shared.progress_of_run(request.dry_run);
        let (shared, counted) = (Arc::clone(&self.shared), Arc::clone(&progress));
        let work = async move {
            let mut deleter = turn(&shared.deleter, &counted, Phase::AwaitDeletes).await;
            let ended = deleter.force(request, &counted).await;
            counted.enter(Phase::Idle);
            to_registry_result(Ok(ended))
        };
        Running {
            progress,
            ended: self.shared.runtime.spawn(work),
        }
    }

    /// Pauses or resumes collection in the whole cluster. Does not wait for the workers, which
    /// check the setting before each step.
    ///
    /// # Errors
    /// [`RegistryError`] if the setting cannot be changed.
    pub async fn set_paused(&self, is_paused: bool) -> Result<(), RegistryError> {
        to_registry_result(Ok(self.shared.set_paused(is_paused).await))
    }

    /// Prevents the workers from starting another step. Called when the node shuts down.
    pub fn stop(&self) {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Returns the state of collection without waiting for work in progress.
    ///
    /// # Errors
    /// [`RegistryError::Unavailable`] if the metadata cannot be read.
    pub async fn status(&self) -> Result<Status, RegistryError> {
        let shared = &self.shared;
        let (waits, settings) = shared.waits().await.map_err(RegistryError::metadata)?;
        let refusal = ownership::check_settings(&settings).err();
        let unverified = refusal.map(|refusal| CollectionError::from(refusal).to_string());
        Ok(Status {
            is_leader: shared.metadata.status().is_leader,
            is_read_only: shared.options.is_read_only,
            alarm: shared.guard.alarm().or(unverified),
            phase: shared.progress.phase().as_str(),
            rate: shared.options.rate,
            factor: RATE_FACTOR,
            waits,
            counts: shared.progress.counts(),
            swept: shared.progress.swept(),
            settings,
        })
    }

    /// Returns the progress of all collection on this node since it started.
    pub fn progress(&self) -> &Progress {
        &self.shared.progress
    }

    /// Returns whether the store was found not to belong to this cluster.
    pub fn is_alarmed(&self) -> bool {
        self.shared.guard.alarm().is_some()
    }

    /// Returns the fraction of `gc.rate` in effect.
    pub fn factor(&self) -> f64 {
        RATE_FACTOR
    }
}

/// Converts the actor's response to the result that an operator sees.
fn to_registry_result<T>(
    output: Result<Result<T, CollectionError>, Undelivered>,
) -> Result<T, RegistryError> {
    match output {
        Ok(Ok(output)) => Ok(output),
        Ok(Err(CollectionError::Metadata(error))) => Err(RegistryError::metadata(error)),
        Ok(Err(CollectionError::Store(error))) => Err(RegistryError::store(error)),
        Ok(Err(error)) => Err(RegistryError::CollectionStopped(error.to_string())),
        Err(Undelivered::Full) => Err(RegistryError::TooMany("garbage collection requests")),
        Err(Undelivered::Closed) => Err(RegistryError::Draining),
    }
}

impl Shared {
    /// Returns the progress tracker for a new run. A dry run does not count towards the node's
    /// totals.
    fn progress_of_run(&self, is_dry: bool) -> Arc<Progress> {
        Arc::new(if is_dry {
            Progress::default()
        } else {
            Progress::of_run(Arc::clone(&self.progress))
        })
    }

    /// Runs a scheduled scan. Returns `None` if this node may not collect or the scan was
    /// interrupted.
    async fn scan(&self, run: Run) -> Result<Option<Counts>, CollectionError> {
        if self.may_not_collect() {
            return Ok(None);
        }
        let progress = Progress::of_run(Arc::clone(&self.progress));
        let mut pass = self.pass.lock().await;
        let mut ended = pass.scan(run, &progress).await;
        // Listing only after a successful scan logs the uploads once per purge interval.
        if ended.is_ok() && run.uploads && self.options.purging.is_dry_run {
            ended = pass.list_abandoned(self.options.purging.age).await;
        }
        Ok(unless_interrupted(ended)?.map(|()| progress.counts()))
    }

    /// Runs a scheduled delete turn. Returns `None` if it was skipped or interrupted.
    async fn delete(&self) -> Result<Option<Counts>, CollectionError> {
        if self.may_not_collect() {
            return Ok(None);
        }
        let progress = Progress::of_run(Arc::clone(&self.progress));
        let mut deleter = self.deleter.lock().await;
        let ended = deleter.delete(Run::default(), &progress).await;
        Ok(unless_interrupted(ended)?.map(|()| progress.counts()))
    }

    /// Runs a scheduled sweep. Returns `None` if it was skipped or interrupted.
    async fn sweep(&self, run: Run) -> Result<Option<()>, CollectionError> {
        if self.may_not_collect() {
            return Ok(None);
        }
        match unless_interrupted(self.was_restored_recently().await)? {
            Some(true) => {
                tracing::info!("postponing the orphan sweep after a restore");
                // Report success, so that the next sweep is due after a full `gc.sweep`.
                return Ok(Some(()));
            }
            Some(false) => {}
            None => return Ok(None),
        }
        let mut sweeper = self.sweeper.lock().await;
        let swept = sweeper.sweep(run, &self.progress).await;
        unless_interrupted(swept.and_then(|swept| swept.check()))
    }

    /// Returns whether the last restore or rollback is less than one `gc.sweep` old. The operator
    /// has that long to decide about orphans. The lossless restore at each start of a node without
    /// a data directory does not count.
    async fn was_restored_recently(&self) -> Result<bool, CollectionError> {
        let settings = self.metadata.settings().await?;
        if settings.verify_due {
            return Err(CollectionError::Unverified);
        }
        let (since_ms, now_ms) = match self.guard.restored_unix_ms() {
            Some(restored_ms) if settings.outruns == 0 => (restored_ms, unix_ms()),
            _ => (settings.verified_ms, self.metadata.cluster_time().await?),
        };
        Ok(since_ms > 0 && now_ms < since_ms.saturating_add(milliseconds(self.options.sweep)))
    }

    fn may_not_collect(&self) -> bool {
        let settings = self.metadata.read_local(|view| read::settings(view));
        let is_rehearsal =
            matches!(settings, Ok(Some(it)) if ownership::is_rehearsal(it.incarnation));
        is_rehearsal || self.options.is_read_only || !self.metadata.status().is_leader
    }

    async fn collect(&self, collect: Collect) -> Result<(), CollectionError> {
        if self.options.is_read_only && !collect.run.is_dry {
            return Err(CollectionError::ReadOnly);
        }
        let Collect { run, progress } = &collect;
        if run.is_dry {
            let mut worker = self.prototype.sibling();
            worker.run(*run, progress).await?;
            worker.run_deletes(*run, progress).await?;
            if run.sweep {
                worker.sweep(*run, progress).await?;
            }
            return Ok(());
        }
        let mut pass = turn(&self.pass, progress, Phase::AwaitLook).await;
        pass.run(*run, progress).await?;
        drop(pass);
        let mut deleter = turn(&self.deleter, progress, Phase::AwaitDeletes).await;
        deleter.run_deletes(*run, progress).await?;
        drop(deleter);
        if run.sweep {
            let mut sweeper = turn(&self.sweeper, progress, Phase::AwaitSweep).await;
            sweeper.sweep(*run, progress).await?;
        }
        Ok(())
    }

    async fn set_paused(&self, is_paused: bool) -> Result<(), CollectionError> {
        let change = ChangeSettings {
            collection_paused: Some(is_paused),
            ..ChangeSettings::default()
        };
        change_settings(&self.metadata, change).await?;
        // A restore reads the pause setting from the archive. A failed flush is retried in the
        // background.
        if self.metadata.status().is_leader {
            let _ = self.metadata.archived().await;
        }
        Ok(())
    }

    /// Reads the current backlog and the cluster settings.
    async fn waits(&self) -> Result<(BacklogSnapshot, Settings), roadstead_cluster::Error> {
        let query = |view: &dyn View| {
            let settings = read::settings(view)?.unwrap_or_default();
            let waits = BacklogSnapshot {
                backlog: garbage::backlog(view, BACKLOG_COUNTED)?,
                deletions: read::deletions(view, BACKLOG_COUNTED)?.len() as u64,
                now_ms: read::now_ms(view)?,
                is_paused: settings.collection_paused,
                is_verify_due: settings.verify_due,
            };
            Ok((waits, settings))
        };
        let (mut waits, settings) = self.metadata.read(query).await?;
        // The stored time is that of the last command, which may be old. Only the leader has the
        // current cluster time.
        if let Ok(now_ms) = self.metadata.cluster_time().await {
            waits.now_ms = waits.now_ms.max(now_ms);
        }
        Ok((waits, settings))
    }
}

/// Waits for a worker, and reports the phase `waiting` in the meantime.
async fn turn<'a>(
    worker: &'a Mutex<Pass>,
    progress: &Progress,
    waiting: Phase,
) -> MutexGuard<'a, Pass> {
    progress.set_own_phase(waiting);
    let worker = worker.lock().await;
    progress.set_own_phase(Phase::Idle);
    worker
}

/// Maps an expected interruption, such as a pause or a lost leadership, to `None`.
fn unless_interrupted<T>(ended: Result<T, CollectionError>) -> Result<Option<T>, CollectionError> {
    match ended {
        Ok(output) => Ok(Some(output)),
        Err(error) if error.is_pause() => Ok(None),
        Err(error) => Err(error),
    }
}

impl GarbageCollector {
    fn measure_backlog(&self) {
        let shared = Arc::clone(&self.shared);
        let measure = async move {
            if let Ok((waits, _settings)) = shared.waits().await {
                shared.progress.record_backlog(waits);
            }
        };
        self.shared.runtime.spawn(measure);
    }

    /// Returns the optional parts of a scan that are due by this node's clock.
    fn due(&self) -> Run {
        let now = Instant::now();
        Run {
            uploads: now >= self.uploads_due,
            manifests: now >= self.manifests_due,
            ..Run::default()
        }
    }

    /// Starts a sweep, which runs concurrently with scans.
    fn start_sweep(&mut self, context: &mut Context<Self>) {
        self.is_sweeping = true;
        let run = Run {
            sweep: true,
            ..Run::default()
        };
        let shared = Arc::clone(&self.shared);
        let work = async move { shared.sweep(run).await };
        self.start(context, run, work, |actor, _swept, _context| {
            actor.is_sweeping = false;
        });
    }

    /// Starts a scan. If it removes anything, another follows immediately, because more may be due
    /// by then.
    fn start_scan(&mut self, context: &mut Context<Self>) {
        self.is_scanning = true;
        let (run, shared) = (self.due(), Arc::clone(&self.shared));
        let work = async move { shared.scan(run).await };
        self.start(context, run, work, |actor, counts, context| {
            actor.is_scanning = false;
            tick_if_productive(counts, context);
        });
    }

    /// Starts a delete turn. Scans continue meanwhile, however slow the store is.
    fn start_deletes(&mut self, context: &mut Context<Self>) {
        self.is_deleting = true;
        let shared = Arc::clone(&self.shared);
        let work = async move { shared.delete().await };
        self.start(context, Run::default(), work, |actor, counts, context| {
            actor.is_deleting = false;
            tick_if_productive(counts, context);
        });
    }

    /// Runs `work` in a task, records its result and then calls `then`.
    fn start<T: Send + 'static>(
        &self,
        context: &mut Context<Self>,
        run: Run,
        work: impl Future<Output = Result<Option<T>, CollectionError>> + Send + 'static,
        then: impl FnOnce(&mut Self, Option<T>, &mut Context<Self>) + 'static,
    ) {
        let task = self.shared.runtime.spawn(work);
        let ended = task.into_actor(self).map(move |ended, actor, context| {
            let output = actor.record_result(run, ended);
            then(actor, output, context);
        });
        context.spawn(ended);
    }

    /// Records the result of scheduled work. Returns its output if it completed.
    fn record_result<T>(
        &mut self,
        run: Run,
        ended: Result<Result<Option<T>, CollectionError>, JoinError>,
    ) -> Option<T> {
        match ended {
            Ok(Ok(output)) => {
                if output.is_some() {
                    self.reschedule(run, None);
                }
                return output;
            }
            Ok(Err(error)) => {
                self.reschedule(run, Some(&error));
                self.warn(&error);
            }
            // The runtime cancels its tasks when the node shuts down.
            Err(error) if error.is_cancelled() => {}
            Err(error) => tracing::error!(%error, "garbage collection task failed"),
        }
        None
    }

    /// Reschedules the parts of `run`: after their interval on success, and sooner on failure. A
    /// sweep lists the whole store, so its retry delay doubles each time that the store fails it.
    fn reschedule(&mut self, run: Run, error: Option<&CollectionError>) {
        let (now, options) = (Instant::now(), &self.shared.options);
        let next = |interval: Duration, retry: Duration| {
            now + error.map_or(interval, |_| retry.min(interval))
        };
        if run.uploads {
            self.uploads_due = next(options.purging.interval, REPEAT_INTERVAL);
        }
        if run.manifests {
            self.manifests_due = next(options.untagged_look, REPEAT_INTERVAL);
        }
        if run.sweep {
            let retry = REPEAT_INTERVAL.saturating_mul(1 << self.sweeps_failed.min(16));
            self.sweep_due = next(options.sweep, retry);
            match error {
                None => self.sweeps_failed = 0,
                Some(CollectionError::Store(_) | CollectionError::Undeleted(_)) => {
                    self.sweeps_failed += 1;
                }
                Some(_) => {}
            }
        }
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

/// Triggers the next cycle immediately if this one removed anything.
fn tick_if_productive(counts: Option<Counts>, context: &mut Context<GarbageCollector>) {
    if counts.is_some_and(|counts| counts.is_any()) {
        context.notify(Tick);
    }
}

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
        if !self.is_sweeping && Instant::now() >= self.sweep_due {
            self.start_sweep(context);
        }
        if !self.is_deleting {
            self.start_deletes(context);
        }
        if !self.is_scanning {
            self.start_scan(context);
        }
    }
}

impl Handler<Collect> for GarbageCollector {
    type Result = ResponseFuture<Result<(), CollectionError>>;

    fn handle(&mut self, collect: Collect, _context: &mut Context<Self>) -> Self::Result {
        let shared = Arc::clone(&self.shared);
        let work = async move { shared.collect(collect).await };
        let task = self.shared.runtime.spawn(work);
        Box::pin(async move { task.await.unwrap_or(Err(CollectionError::Stopping)) })
    }
}
