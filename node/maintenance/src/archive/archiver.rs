//! The background task that decides when to write to the archive.

use roadstead_cluster::boxed;
use std::time::Duration;

use futures::future::BoxFuture;
use roadstead_base::conditions::Job;
use roadstead_base::error::with_causes;
use roadstead_base::runtime::polling::next_poll;
use roadstead_base::runtime::task::{SpawnBoxed, spawn};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::layout::Timeline;
use super::limits::{
    CLOSE_REPAIR_TIMEOUT, CLOSE_TIMEOUT, FLUSH_ENTRIES, FLUSH_INTERVAL, POLL_INTERVAL,
    RETRY_INTERVAL, RUNS_PER_FULL_READBACK, base_after_bytes, maintenance_interval,
};
use super::maintenance::{self, Outcome};
use super::readback::{self, Checked};
use super::{Context, Error, Writer};

/// Archives the metadata whenever this node is the leader.
#[derive(Debug)]
pub struct Archiver {
    task: AbortOnDropHandle<()>,
    stop: oneshot::Sender<()>,
    fenced: CancellationToken,
    stop_timeout: Duration,
}

impl Archiver {
    /// Writes nothing until `takeover` has completed.
    pub fn start(
        context: Context,
        takeover: Option<BoxFuture<'static, ()>>,
        runtime: &Handle,
    ) -> Self {
        context.metadata.archive().enable(context.is_synchronous);
        let (stop, mut stopped) = oneshot::channel();
        let fenced = CancellationToken::new();
        let stop_timeout = if context.is_synchronous {
            CLOSE_TIMEOUT + CLOSE_REPAIR_TIMEOUT
        } else {
            CLOSE_TIMEOUT
        };
        let worker = Worker {
            context,
            writer: None,
            flushed: Instant::now(),
            maintenance: None,
            // Early, so that a node that restarts often prunes too.
            maintenance_due: Instant::now() + maintenance_interval() / 10,
            weight: 0,
            checked: 0,
            runs: 0,
        };
        let on_fence = fenced.clone();
        let task = AbortOnDropHandle::new(runtime.spawn_boxed(async move {
            if let Some(takeover) = takeover {
                tokio::select! {
                    () = takeover => {}
                    _ = &mut stopped => return,
                }
            }
            worker.run(stopped, on_fence).await;
        }));
        Self {
            task,
            stop,
            fenced,
            stop_timeout,
        }
    }

    /// Completes when another node has replaced this synchronous one, which must then exit.
    #[boxed]
    pub async fn fenced(&self) {
        self.fenced.cancelled().await;
    }

    /// Flushes and stops.
    pub async fn stop(self) {
        drop(self.stop);
        if timeout(self.stop_timeout, self.task).await.is_err() {
            tracing::warn!("timed out flushing the metadata archive");
        }
    }
}

struct Worker {
    context: Context,
    writer: Option<Writer>,
    flushed: Instant,
    /// Runs concurrently, so that uploading a base does not delay segments.
    maintenance: Option<AbortOnDropHandle<Result<Checked, Error>>>,
    maintenance_due: Instant,
    /// Of the segments written since maintenance last started.
    weight: u64,
    /// The last entry that was read back, or 0 if the next run reads everything.
    checked: u64,
    /// Maintenance runs since the last complete read-back.
    runs: u32,
}

impl Worker {
    async fn run(mut self, mut stopped: oneshot::Receiver<()>, fenced: CancellationToken) {
        let metadata = self.context.metadata.clone();
        let (mut is_requested, mut is_failing) = (false, false);
        loop {
            let result = self.step(is_requested).await;
            match &result {
                Err(error) if error.lacks_leadership() => {
                    metadata.archive().interrupt(with_causes(error));
                }
                Err(error) => metadata.archive().fail(with_causes(error), error.full()),
                Ok(()) => {}
            }
            match &result {
                Err(Error::Fenced) if self.context.is_synchronous => fenced.cancel(),
                Err(error @ Error::Ahead { .. }) => metadata.halt(error.to_string()),
                Err(Error::NotLeader) => {}
                Err(error) if !is_failing => {
                    let error = with_causes(error);
                    tracing::warn!(error, "cannot write the metadata archive; retrying");
                }
                Ok(()) if is_failing => tracing::info!("metadata archive recovered"),
                _ => {}
            }
            is_failing = !matches!(result, Ok(()) | Err(Error::NotLeader));
            is_requested = tokio::select! {
                _ = &mut stopped => break,
                () = metadata.archive().requested() => true,
                () = sleep(RETRY_INTERVAL), if is_failing => true,
                () = next_poll(POLL_INTERVAL), if !is_failing => false,
            };
        }
        match self.close().await {
            Ok(()) | Err(Error::NotLeader | Error::Fenced | Error::Ahead { .. }) => {}
            Err(error) => {
                tracing::warn!(
                    error = with_causes(&error),
                    "cannot flush the metadata archive"
                );
            }
        }
    }

    async fn step(&mut self, is_requested: bool) -> Result<(), Error> {
        let metadata = self.context.metadata.clone();
        let now = Instant::now();
        if !metadata.status().is_leader {
            (self.writer, self.maintenance) = (None, None);
            metadata.archive().set_current(now);
            return Err(Error::NotLeader);
        }
        self.maintain().await;
        let applied = metadata.applied_index()?;
        let backlog = applied.saturating_sub(self.writer().await?.index);
        let is_due = backlog >= FLUSH_ENTRIES || self.flushed.elapsed() >= FLUSH_INTERVAL;
        if backlog == 0 || is_requested || is_due {
            self.flush(applied).await?;
            metadata.archive().set_current(now);
        }
        self.writer().await?.refresh_head().await
    }

    async fn writer(&mut self) -> Result<&mut Writer, Error> {
        let writer = match self.writer.take() {
            Some(writer) if !writer.is_outdated()? => writer,
            _ => {
                (self.maintenance, self.checked) = (None, 0);
                Box::pin(Writer::open(self.context.clone())).await?
            }
        };
        Ok(self.writer.insert(writer))
    }

    /// Archives at least up to `target`. A segment takes everything applied so far, so concurrent
    /// proposals share one write.
    async fn flush(&mut self, target: u64) -> Result<(), Error> {
        let metadata = self.context.metadata.clone();
        loop {
            let writer = self.writer().await?;
            if writer.index >= target {
                metadata.archive().advance(writer.index);
                return Ok(());
            }
            match writer.append().await? {
                Some(weight) => self.weight += weight,
                // The log was purged during an outage, so only a base can catch up.
                None => self.writer = None,
            }
            self.flushed = Instant::now();
        }
    }

    /// Collects the result of maintenance, and starts it again when due.
    async fn maintain(&mut self) {
        if let Some(task) = self.maintenance.take_if(|task| task.is_finished()) {
            let result = task.await;
            if let Ok(result) = &result {
                Job::of_leader(self.context.metadata.board(), "archive maintenance").record(result);
            }
            match result {
                Ok(Ok(Checked::Superseded)) => self.writer = None,
                Ok(Ok(Checked::UpTo(index))) => self.checked = index,
                Ok(Err(error)) => {
                    tracing::warn!(error = with_causes(&error), "archive maintenance failed");
                }
                Err(_) => {}
            }
        }
        let (Some(writer), None) = (&self.writer, &self.maintenance) else {
            return;
        };
        let is_requested = self.context.metadata.archive().take_repair_request();
        let is_due = Instant::now() >= self.maintenance_due;
        if !is_requested && !is_due && self.weight < base_after_bytes() {
            return;
        }
        self.runs += u32::from(is_due);
        if is_requested || self.runs >= RUNS_PER_FULL_READBACK {
            (self.checked, self.runs) = (0, 0);
        }
        let range = (self.checked, writer.index);
        let task = maintain(self.context.clone(), writer.timeline, range);
        self.maintenance = Some(AbortOnDropHandle::new(spawn(task)));
        (self.weight, self.maintenance_due) = (0, Instant::now() + maintenance_interval());
    }

    async fn close(mut self) -> Result<(), Error> {
        self.step(true).await?;
        if self.context.is_synchronous {
            // The local metadata may be about to disappear.
            let error = match timeout(CLOSE_REPAIR_TIMEOUT, self.repair()).await {
                Ok(repaired) => repaired.err().map(|error| with_causes(&error)),
                Err(_) => Some(format!("timed out after {CLOSE_REPAIR_TIMEOUT:?}")),
            };
            if let Some(error) = error {
                tracing::warn!(error, "cannot check the metadata archive before stopping");
            }
            self.flush(self.context.metadata.applied_index()?).await?;
        }
        let is_unclustered = self.context.metadata.address().is_empty();
        match self.writer {
            Some(writer) => writer.close(is_unclustered).await,
            None => Ok(()),
        }
    }

    /// Reads the whole archive back, and repairs it.
    async fn repair(&mut self) -> Result<(), Error> {
        self.maintenance = None;
        let writer = self.writer().await?;
        let (timeline, range) = (writer.timeline, (0, writer.index));
        let checked = Box::pin(readback::repair(&self.context, timeline, range)).await?;
        if matches!(checked, Checked::Superseded) {
            self.writer = None;
            self.writer().await?;
        }
        Ok(())
    }
}

/// Repairs, and then prunes even if that failed, because the store may be full.
async fn maintain(
    context: Context,
    timeline: Timeline,
    (checked, index): (u64, u64),
) -> Result<Checked, Error> {
    let checked = readback::repair(&context, timeline, (checked, index)).await;
    match maintenance::run(context, timeline, index).await? {
        Outcome::Current => checked,
        Outcome::Superseded => Ok(Checked::Superseded),
    }
}
