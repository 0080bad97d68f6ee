//! `GarbageCollector`: one on every node, at work on the one that leads.
//!
//! It decides when to look; what a look does is in `crate::gc`. At most one look is under
//! way, and beside it at most one turn of deletes and one sweep, whoever asked for them.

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
    BACKLOG_COUNTED, COLLECTION_LOOK, COLLECTION_REPEAT, COLLECTOR_MAILBOX, first_sweep,
};
use super::{
    CollectionError, Counts, Pass, Phase, Progress, RATE_FACTOR, Run, Swept, Throttle, Tools,
    Waits, change_settings,
};
use crate::config;
use crate::error::{RegistryError, with_causes};
use crate::integrity::marker::StoreGuard;
use crate::integrity::ownership;
use crate::runtime::Arbiters;
use crate::runtime::mailbox::{Mailbox, Undelivered};

/// How collection goes on this node.
#[derive(Debug, Clone)]
pub struct Options {
    /// `gc.rate`, in objects per second.
    pub rate: u32,
    /// `gc.sweep`.
    pub sweep: Duration,
    /// How often untagged manifests are looked for.
    pub untagged_look: Duration,
    /// `storage.maintenance.uploadpurging`.
    pub purging: config::UploadPurging,
    /// `storage.maintenance.readonly`: nothing is collected.
    pub is_read_only: bool,
}

/// The collector of this node, wherever its actor lives. Clones share it.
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
    // Not at work itself: each dry run has one beside it, and waits for nobody.
    model: Pass,
    pass: Mutex<Pass>,
    deleter: Mutex<Pass>,
    sweeper: Mutex<Pass>,
    progress: Arc<Progress>,
    is_stopping: Arc<AtomicBool>,
    runtime: runtime::Handle,
}

/// Whether collection goes on, and how far it is.
#[derive(Debug, Clone)]
pub struct Status {
    /// Whether this node is the one that collects.
    pub is_leader: bool,
    /// Whether the configuration has.
    pub is_read_only: bool,
    /// Why it stands still though nobody stopped it.
    pub alarm: Option<String>,
    /// What it is at.
    pub phase: &'static str,
    /// `gc.rate`.
    pub rate: u32,
    /// The fraction of `gc.rate` in effect.
    pub factor: f64,
    /// What waits.
    pub waits: Waits,
    /// What was collected since the node has started.
    pub counts: Counts,
    /// The last sweep of this node.
    pub swept: Option<Swept>,
    /// What the cluster has settled: the times and the policies by which it collects.
    pub settings: Settings,
}

/// A look that somebody asked for, with its sweep.
#[derive(Debug)]
pub struct Running {
    /// How far it is, and what it has done.
    pub progress: Arc<Progress>,
    /// Its end.
    pub ended: tokio::task::JoinHandle<Result<(), RegistryError>>,
}

/// Look now.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), CollectionError>")]
struct Collect {
    run: Run,
    progress: Arc<Progress>,
}

/// Look whether there is something to do.
#[derive(Debug, Message)]
#[rtype(result = "()")]
struct Look;

/// The actor.
#[derive(Debug)]
pub(super) struct GarbageCollector {
    shared: Arc<Shared>,
    is_looking: bool,
    is_deleting: bool,
    is_sweeping: bool,
    uploads_due: Instant,
    manifests_due: Instant,
    sweep_due: Instant,
    sweeps_failed: u32,
    // What was last complained about, and when.
    complaint: Option<(String, Instant)>,
}

impl Collector {
    /// Starts the actor on one of the arbiters; its work is done on `runtime`.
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
            model: pass.beside(),
            deleter: Mutex::new(pass.beside()),
            sweeper: Mutex::new(pass.beside()),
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
            is_looking: false,
            is_deleting: false,
            is_sweeping: false,
            complaint: None,
            shared: Arc::clone(&shared),
        };
        let address = GarbageCollector::start_in_arbiter(arbiters.pick(), move |_context| actor);
        Self {
            mailbox: Mailbox::new(address, COLLECTOR_MAILBOX),
            shared,
        }
    }

    /// Looks for garbage now, after a look that is under way, and sweeps likewise.
    pub fn collect(&self, run: Run) -> Running {
        let progress = self.shared.progress_of_run(run.is_dry);
        let mailbox = self.mailbox.clone();
        let collect = Collect {
            run,
            progress: Arc::clone(&progress),
        };
        let asked = async move { answered(mailbox.ask(collect).await) };
        Running {
            progress,
            ended: self.shared.runtime.spawn(asked),
        }
    }

    /// Starts a forced collection. It takes the deleter's turn, so runs do not overlap.
    pub(crate) fn force(&self, request: FreeSpaceRequest) -> Running {
        let progress = self.shared.progress_of_run(request.dry_run);
        let (shared, counted) = (Arc::clone(&self.shared), Arc::clone(&progress));
        let work = async move {
            let mut deleter = turn(&shared.deleter, &counted, Phase::AwaitDeletes).await;
            let ended = deleter.force(request, &counted).await;
            counted.enter(Phase::Idle);
            answered(Ok(ended))
        };
        Running {
            progress,
            ended: self.shared.runtime.spawn(work),
        }
    }

    /// Stops collection in the whole cluster, or lets it go on. It waits for no look: they ask
    /// before each step.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn set_paused(&self, is_paused: bool) -> Result<(), RegistryError> {
        answered(Ok(self.shared.set_paused(is_paused).await))
    }

    /// The node is about to stop: no further step is taken.
    pub fn stop(&self) {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
    }

    /// How collection goes. It does not wait for a look that is under way.
    ///
    /// # Errors
    /// [`RegistryError::Unavailable`].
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

    /// What was done so far, for whoever counts.
    pub fn progress(&self) -> &Progress {
        &self.shared.progress
    }

    /// Whether the store is not the cluster's any more.
    pub fn is_alarmed(&self) -> bool {
        self.shared.guard.alarm().is_some()
    }

    /// The fraction of `gc.rate` in effect.
    pub fn factor(&self) -> f64 {
        RATE_FACTOR
    }
}

/// What a person hears of it.
fn answered<T>(
    answer: Result<Result<T, CollectionError>, Undelivered>,
) -> Result<T, RegistryError> {
    match answer {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(CollectionError::Metadata(error))) => Err(RegistryError::metadata(error)),
        Ok(Err(CollectionError::Store(error))) => Err(RegistryError::store(error)),
        Ok(Err(error)) => Err(RegistryError::CollectionStopped(error.to_string())),
        Err(Undelivered::Full) => Err(RegistryError::TooMany("garbage collection requests")),
        Err(Undelivered::Closed) => Err(RegistryError::Draining),
    }
}

impl Shared {
    /// A dry run does not count towards the node's totals.
    fn progress_of_run(&self, is_dry: bool) -> Arc<Progress> {
        Arc::new(if is_dry {
            Progress::default()
        } else {
            Progress::of_run(Arc::clone(&self.progress))
        })
    }

    /// What nobody asked for: only where and while it may be. `None` where it may not.
    async fn look(&self, run: Run) -> Result<Option<Counts>, CollectionError> {
        if self.may_not_collect() {
            return Ok(None);
        }
        let progress = Progress::of_run(Arc::clone(&self.progress));
        let mut pass = self.pass.lock().await;
        let mut ended = pass.look(run, &progress).await;
        // After the look, so that they are listed once for each time that uploads are due.
        if ended.is_ok() && run.uploads && self.options.purging.is_dry_run {
            ended = pass.list_abandoned(self.options.purging.age).await;
        }
        Ok(unless_cut_short(ended)?.map(|()| progress.counts()))
    }

    /// A turn of deletes, likewise.
    async fn delete(&self) -> Result<Option<Counts>, CollectionError> {
        if self.may_not_collect() {
            return Ok(None);
        }
        let progress = Progress::of_run(Arc::clone(&self.progress));
        let mut deleter = self.deleter.lock().await;
        let ended = deleter.delete(Run::default(), &progress).await;
        Ok(unless_cut_short(ended)?.map(|()| progress.counts()))
    }

    /// A sweep that nobody asked for, likewise.
    async fn sweep(&self, run: Run) -> Result<Option<()>, CollectionError> {
        if self.may_not_collect() {
            return Ok(None);
        }
        match unless_cut_short(self.was_restored_recently().await)? {
            Some(true) => {
                tracing::info!("postponing the orphan sweep after a restore");
                // As if it was done: the next one is due after `gc.sweep`.
                return Ok(Some(()));
            }
            Some(false) => {}
            None => return Ok(None),
        }
        let mut sweeper = self.sweeper.lock().await;
        let swept = sweeper.sweep(run, &self.progress).await;
        unless_cut_short(swept.and_then(|swept| swept.check()))
    }

    /// After a restore or a rollback, the operator has one `gc.sweep` to decide about orphans.
    /// The lossless restore at each start of a node without a data directory does not count.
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
            let mut worker = self.model.beside();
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
        // A restore takes the pause from the archive. A failed flush is retried in the background.
        if self.metadata.status().is_leader {
            let _ = self.metadata.archived().await;
        }
        Ok(())
    }

    /// What waits now, and the settings by which it does.
    async fn waits(&self) -> Result<(Waits, Settings), roadstead_cluster::Error> {
        let look = |view: &dyn View| {
            let settings = read::settings(view)?.unwrap_or_default();
            let waits = Waits {
                backlog: garbage::backlog(view, BACKLOG_COUNTED)?,
                deletions: read::deletions(view, BACKLOG_COUNTED)?.len() as u64,
                now_ms: read::now_ms(view)?,
                is_paused: settings.collection_paused,
                is_verify_due: settings.verify_due,
            };
            Ok((waits, settings))
        };
        let (mut waits, settings) = self.metadata.read(look).await?;
        // The last command may be long ago. Only the leader knows better.
        if let Ok(now_ms) = self.metadata.cluster_time().await {
            waits.now_ms = waits.now_ms.max(now_ms);
        }
        Ok((waits, settings))
    }
}

/// A worker, when its turn has come. Whoever waits for that hears what for.
async fn turn<'a>(
    worker: &'a Mutex<Pass>,
    progress: &Progress,
    waiting: Phase,
) -> MutexGuard<'a, Pass> {
    progress.wait(waiting);
    let worker = worker.lock().await;
    progress.wait(Phase::Idle);
    worker
}

/// `None` where it was cut short by what is no error that anybody has to hear of.
fn unless_cut_short<T>(ended: Result<T, CollectionError>) -> Result<Option<T>, CollectionError> {
    match ended {
        Ok(answer) => Ok(Some(answer)),
        Err(error) if error.is_pause() => Ok(None),
        Err(error) => Err(error),
    }
}

impl GarbageCollector {
    fn count_waiting(&self) {
        let shared = Arc::clone(&self.shared);
        let counting = async move {
            if let Ok((waits, _settings)) = shared.waits().await {
                shared.progress.note_waits(waits);
            }
        };
        self.shared.runtime.spawn(counting);
    }

    /// What a look has to look for, by this node's clock.
    fn due(&self) -> Run {
        let now = Instant::now();
        Run {
            uploads: now >= self.uploads_due,
            manifests: now >= self.manifests_due,
            ..Run::default()
        }
    }

    /// Begins a sweep. Looks go on meanwhile.
    fn begin_sweep(&mut self, context: &mut Context<Self>) {
        self.is_sweeping = true;
        let run = Run {
            sweep: true,
            ..Run::default()
        };
        let shared = Arc::clone(&self.shared);
        let work = async move { shared.sweep(run).await };
        self.begin(context, run, work, |actor, _swept, _context| {
            actor.is_sweeping = false;
        });
    }

    /// Begins a look. One that finds something is followed by the next: there may be more by then.
    fn begin_look(&mut self, context: &mut Context<Self>) {
        self.is_looking = true;
        let (run, shared) = (self.due(), Arc::clone(&self.shared));
        let work = async move { shared.look(run).await };
        self.begin(context, run, work, |actor, counts, context| {
            actor.is_looking = false;
            look_again(counts, context);
        });
    }

    /// Begins a turn of deletes, likewise. Looks go on meanwhile, however long the store takes.
    fn begin_deletes(&mut self, context: &mut Context<Self>) {
        self.is_deleting = true;
        let shared = Arc::clone(&self.shared);
        let work = async move { shared.delete().await };
        self.begin(context, Run::default(), work, |actor, counts, context| {
            actor.is_deleting = false;
            look_again(counts, context);
        });
    }

    /// Has `work` done elsewhere, takes in how it has ended, and goes on with `then`.
    fn begin<T: Send + 'static>(
        &self,
        context: &mut Context<Self>,
        run: Run,
        work: impl Future<Output = Result<Option<T>, CollectionError>> + Send + 'static,
        then: impl FnOnce(&mut Self, Option<T>, &mut Context<Self>) + 'static,
    ) {
        let working = self.shared.runtime.spawn(work);
        let ended = working.into_actor(self).map(move |ended, actor, context| {
            let answer = actor.note_end(run, ended);
            then(actor, answer, context);
        });
        context.spawn(ended);
    }

    /// Takes in how what was due has ended; its answer, if it was done.
    fn note_end<T>(
        &mut self,
        run: Run,
        ended: Result<Result<Option<T>, CollectionError>, JoinError>,
    ) -> Option<T> {
        match ended {
            Ok(Ok(answer)) => {
                if answer.is_some() {
                    self.set_due(run, None);
                }
                return answer;
            }
            Ok(Err(error)) => {
                self.set_due(run, Some(&error));
                self.complain(&error);
            }
            // With the node, which has cut it short.
            Err(error) if error.is_cancelled() => {}
            Err(error) => tracing::error!(%error, "garbage collection task failed"),
        }
        None
    }

    /// Sets when what was due is due again: after its interval if it was done, soon if it failed.
    /// A sweep lists the whole store: each time that the store fails one, the next is twice as far
    /// away.
    fn set_due(&mut self, run: Run, error: Option<&CollectionError>) {
        let (now, options) = (Instant::now(), &self.shared.options);
        let again = |interval: Duration, soon: Duration| {
            now + error.map_or(interval, |_| soon.min(interval))
        };
        if run.uploads {
            self.uploads_due = again(options.purging.interval, COLLECTION_REPEAT);
        }
        if run.manifests {
            self.manifests_due = again(options.untagged_look, COLLECTION_REPEAT);
        }
        if run.sweep {
            let soon = COLLECTION_REPEAT.saturating_mul(1 << self.sweeps_failed.min(16));
            self.sweep_due = again(options.sweep, soon);
            match error {
                None => self.sweeps_failed = 0,
                Some(CollectionError::Store(_) | CollectionError::Undeleted(_)) => {
                    self.sweeps_failed += 1;
                }
                Some(_) => {}
            }
        }
    }

    /// Says what is wrong when that is new, and again after a while.
    fn complain(&mut self, error: &CollectionError) {
        let (text, now) = (with_causes(error), Instant::now());
        let is_known = self.complaint.as_ref().is_some_and(|(known, at)| {
            *known == text && now.duration_since(*at) < COLLECTION_REPEAT
        });
        if !is_known {
            tracing::warn!(error = text, "garbage collection cycle failed");
            self.complaint = Some((text, now));
        }
    }
}

/// At once, if anything was taken away.
fn look_again(counts: Option<Counts>, context: &mut Context<GarbageCollector>) {
    if counts.is_some_and(|counts| counts.is_any()) {
        context.notify(Look);
    }
}

impl Actor for GarbageCollector {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        context.run_interval(COLLECTION_LOOK, |_actor, context| context.notify(Look));
        self.count_waiting();
        context.run_interval(COLLECTION_REPEAT, |actor, _context| actor.count_waiting());
    }
}

impl Handler<Look> for GarbageCollector {
    type Result = ();

    fn handle(&mut self, _look: Look, context: &mut Context<Self>) {
        if !self.is_sweeping && Instant::now() >= self.sweep_due {
            self.begin_sweep(context);
        }
        if !self.is_deleting {
            self.begin_deletes(context);
        }
        if !self.is_looking {
            self.begin_look(context);
        }
    }
}

impl Handler<Collect> for GarbageCollector {
    type Result = ResponseFuture<Result<(), CollectionError>>;

    fn handle(&mut self, collect: Collect, _context: &mut Context<Self>) -> Self::Result {
        let shared = Arc::clone(&self.shared);
        let work = async move { shared.collect(collect).await };
        let working = self.shared.runtime.spawn(work);
        Box::pin(async move { working.await.unwrap_or(Err(CollectionError::Stopping)) })
    }
}
