//! The leader's background work for a move.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use roadstead_base::conditions::Job;
use roadstead_base::error::Source;
use roadstead_base::integrity::ownership;
use roadstead_base::runtime::leader::LeaderWorker;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::metadata::upkeep::store_move;
use roadstead_proto::rpc::metadata::change_move::{Change, Copied};
use roadstead_proto::rpc::state::StoreMove;
use roadstead_proto::rpc::state::store_move::Phase;
use roadstead_storage::Error as StoreError;
use roadstead_storage::path::MOVE_KEY;
use tokio::time::{Instant, sleep};

use super::handover::copy_archive;
use super::label::{Label, Role, Side};
use super::limits::{
    self, PASS_INTERVAL_FACTOR, PASS_INTERVAL_MAX, PASS_INTERVAL_MIN, POLL_INTERVAL,
};
use super::pass::Pass;
use super::progress::Progress;
use super::transfer::Transfer;
use super::{Error, Mover};

/// Copies until nothing is left, and completes a move that is ending.
pub struct Worker {
    mover: Arc<Mover>,
    last: Option<Completed>,
    /// The archived index that the new store has, and the earliest time for the next copy.
    archive: (Option<u64>, Instant),
}

/// The last pass that did not fail.
struct Completed {
    /// The move before that pass.
    id: u64,
    revision: u64,
    /// When to try again, if an upload or a damaged blob was left.
    retry_at: Option<Instant>,
}

impl Worker {
    pub fn new(mover: Arc<Mover>) -> Self {
        Self {
            mover,
            last: None,
            archive: (None, Instant::now()),
        }
    }

    fn is_due(&self, current: &StoreMove) -> bool {
        self.last.as_ref().is_none_or(|last| {
            (last.id, last.revision) != (current.id, current.revision)
                || last.retry_at.is_some_and(|at| at <= Instant::now())
        })
    }

    /// Keeps the new store's archive current, so that it can be restored if the old store is lost.
    async fn follow_archive(&mut self, current: Option<&StoreMove>) {
        let (mover, job) = (
            &self.mover,
            Job::of_leader(
                self.mover.metadata().board(),
                "copy of the archive to the new store",
            ),
        );
        let Some(current) =
            current.filter(|it| it.phase() == Phase::Copying && it.is_copied && !it.is_returning)
        else {
            return job.succeeded();
        };
        let (index, started) = (
            mover.metadata().archive_status().map(|it| it.index),
            Instant::now(),
        );
        if index == self.archive.0
            || started < self.archive.1
            || ownership::check(mover.metadata()).await.is_err()
        {
            return;
        }
        let _work = mover.work.lock().await;
        let copying = async {
            let pair = mover.pair()?;
            pair.check_target().await.map_err(Error::destination)?;
            // After the switch, this would replace the new store's heads with earlier ones.
            mover.copying().await?;
            copy_archive(&Transfer::new(pair, Side::Target, 0)).await
        };
        let copied = mover.supervise(current, copying).await;
        job.record(&copied);
        let pause = (started.elapsed() * PASS_INTERVAL_FACTOR).min(limits::ARCHIVE_PAUSE_MAX);
        self.archive = (index.filter(|_| copied.is_ok()), Instant::now() + pause);
    }

    async fn work(&mut self) -> Result<(), Error> {
        let mover = Arc::clone(&self.mover);
        let _work = mover.work.lock().await;
        let current = mover.state().await?;
        let worked = match self.work_on(current.clone()).await {
            Err(Error::Changed) => Ok(()),
            worked => worked,
        };
        if let Some(current) = &current {
            let error = worked.as_ref().err().map(ToString::to_string);
            mover.progress(current).seen.error = error.unwrap_or_default();
        }
        worked
    }

    async fn work_on(&mut self, current: Option<StoreMove>) -> Result<(), Error> {
        let mover = &self.mover;
        let current = match current {
            Some(current) if current.phase() == Phase::Copying => current,
            Some(current) if current.phase() == Phase::Switching => {
                return mover.complete(&current).await;
            }
            ended => return mover.remove_stray_label(ended).await,
        };
        let started = Instant::now();
        let is_blocked = mover.supervise(&current, mover.advance(&current)).await?;
        let interval = started.elapsed() * PASS_INTERVAL_FACTOR;
        let interval = interval.clamp(PASS_INTERVAL_MIN, PASS_INTERVAL_MAX);
        self.last = Some(Completed {
            id: current.id,
            revision: current.revision,
            retry_at: is_blocked.then(|| Instant::now() + interval),
        });
        Ok(())
    }
}

impl LeaderWorker for Worker {
    const NAME: &'static str = "store move";
    const HAS_LONG_STEPS: bool = true;
    const RETRY_MAX: Duration = limits::RETRY_MAX;

    fn elected(&mut self) {
        self.last = None;
        *lock(&self.mover.progress) = Progress::default();
        self.mover.has_stray_label.store(true, Ordering::Relaxed);
    }

    async fn step(&mut self) -> Result<Duration, Source> {
        let metadata = self.mover.metadata().clone();
        let current = metadata.read_local(|view| store_move::state(view))?;
        Box::pin(self.follow_archive(current.as_ref())).await;
        let is_due = match &current {
            Some(it) if it.phase() == Phase::Copying => {
                let is_failing = self.mover.pair().is_ok_and(|it| it.is_target_failing());
                !it.is_paused && (is_failing || self.is_due(it))
            }
            Some(it) if it.phase() == Phase::Switching => true,
            _ => {
                self.mover.has_stray_label.load(Ordering::Relaxed)
                    && ownership::check(&metadata).await.is_ok()
            }
        };
        let is_copying = current
            .as_ref()
            .is_some_and(|it| it.phase() == Phase::Copying);
        let ending = Job::of_leader(self.mover.metadata().board(), "end of the store move");
        if is_copying && self.last.as_ref().is_some_and(|it| it.retry_at.is_some()) {
            ending
                .failed("open uploads or damaged blobs remain; see `roadstead store move status`");
        } else {
            ending.succeeded();
        }
        if !is_due {
            return Ok(POLL_INTERVAL);
        }
        let worked = Box::pin(self.work()).await;
        if worked.is_err() {
            self.last = None;
        }
        Ok(worked.map(|()| POLL_INTERVAL)?)
    }
}

impl Mover {
    /// Runs `work` until this node loses its leadership or an operator changes the move.
    pub(super) async fn supervise<T>(
        &self,
        current: &StoreMove,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let metadata = self.metadata();
        let term = metadata.status().term;
        let orders = |it: &StoreMove| {
            let flags = [it.is_returning, it.is_paused, it.allows_missing];
            (it.id, it.bytes_per_second, flags)
        };
        let interrupted = async {
            loop {
                sleep(POLL_INTERVAL).await;
                let status = metadata.status();
                let now = metadata.read_local(|view| store_move::copying(view))?;
                let is_changed = now.is_some_and(|now| orders(&now) != orders(current));
                if is_changed || !status.is_leader || status.term != term {
                    return Err(Error::Changed);
                }
            }
        };
        tokio::select! {
            result = Box::pin(work) => result,
            result = interrupted => result,
        }
    }

    /// Runs one pass, and ends an aborted move if it can. Returns whether an upload or a damaged
    /// blob is left.
    async fn advance(&self, current: &StoreMove) -> Result<bool, Error> {
        if current.is_paused {
            return Err(Error::Changed);
        }
        let mut pass = Pass::new(self, current)?;
        pass.check(Side::Source).await?;
        ownership::check(self.metadata())
            .await
            .map_err(Error::refused)?;
        self.write_label(current, Side::Source).await?;
        if !current.is_returning {
            pass.check(Side::Target).await?;
            self.write_label(current, Side::Target).await?;
        }
        // An upload cannot continue in a store that is down.
        let is_stranded = current.is_returning && pass.check(Side::Target).await.is_err();
        let uploads = self.open_uploads(current, is_stranded).await?;
        let damaged = match pass.run(false).await {
            Err(Error::Origin(_)) if current.allows_missing => 0,
            damaged => damaged?,
        };
        let is_blocked = uploads > 0 || (damaged > 0 && !current.allows_missing);
        if current.is_returning && !is_blocked {
            drop(pass);
            self.switch(current, current.allows_missing).await?;
        } else if !current.is_returning && !current.is_copied {
            pass.copy_restorable().await?;
            let last = Copied {
                object_keys: Vec::new(),
                is_last: true,
            };
            self.change(current.id, Change::Copied(last)).await?;
            tracing::info!(damaged, "store move has copied all objects");
        }
        Ok(is_blocked)
    }

    /// Marks a store as part of the move, unless it is. A former leader may have changed its label.
    pub(super) async fn write_label(&self, current: &StoreMove, side: Side) -> Result<(), Error> {
        let store = self.pair()?.side(side).as_ref();
        let found = match Label::read(store).await {
            Err(StoreError::Corrupt { .. }) => None,
            found => found.map_err(Error::refused)?,
        };
        if found.is_some_and(|it| it.id == current.id && it.side == side) {
            return Ok(());
        }
        let cluster = self.metadata().settings().await?.cluster_id;
        let label = Label::new(&cluster, current, side, Role::Moving);
        label.write(store).await.map_err(Error::refused)
    }

    /// Undoes the label of a `start` that failed, so that a restore needs only one store. Also frees the
    /// imported files that a restore to before the end of a move has made the registry forget.
    async fn remove_stray_label(&self, ended: Option<StoreMove>) -> Result<(), Error> {
        let store = self.guard.store();
        let label = Label::read(store).await.map_err(Error::refused)?;
        if label
            .as_ref()
            .is_some_and(|it| it.is(Side::Target, Role::Current))
            && self.metadata().settings().await?.incarnation > 1
        {
            Box::pin(self.importer.release_moved())
                .await
                .map_err(Error::refused)?;
        }
        if let Some(label) = label.filter(|it| it.is(Side::Source, Role::Moving)) {
            let removed = match &ended {
                Some(ended) => {
                    let side = Side::destination(ended);
                    let label = Label::new(&label.cluster, ended, side, Role::Current);
                    label.write(store).await
                }
                None => {
                    let key = MOVE_KEY.parse().map_err(Error::refused)?;
                    store.delete(&[key]).await.into_iter().collect()
                }
            };
            removed.map_err(Error::refused)?;
        }
        self.has_stray_label.store(false, Ordering::Relaxed);
        Ok(())
    }
}
