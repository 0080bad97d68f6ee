//! The worker behind `roadstead scanner`: leases jobs, runs Trivy or Grype and submits the reports.
//!
//! The worker downloads each image itself, so the program that parses untrusted layers is given
//! neither credentials nor the address of the registry.

mod client;
mod database;
mod image;
mod inventory;
mod layers;
pub mod limits;
mod process;
mod program;
mod reduce;
mod scan;
mod trivy_cache;
mod workspace;

use roadstead_cluster::boxed;
use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::time::Duration;

use futures::future::join_all;
use roadstead_gate::scan_queue::protocol::Job;
use roadstead_storage::Backoff;
use tokio::sync::{Mutex, Notify, oneshot, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use url::Url;

use self::client::{Client, Error, Outcome};
use self::limits::{
    BUSY_DELAY, OUTDATED_DELAY, RELEASE_TIMEOUT, RETRY_MAX, RETRY_MIN, SELF_TEST_TIMEOUT,
};
pub use self::program::Kind;
use self::program::Program;
use self::workspace::Workspace;

const BACKOFF: Backoff = Backoff::new(RETRY_MIN, RETRY_MAX);

/// The options of `roadstead scanner`.
#[derive(Debug)]
pub struct Settings {
    pub registry: Url,
    pub secret_file: PathBuf,
    pub ca: Option<PathBuf>,
    pub kind: Kind,
    pub program: Option<PathBuf>,
    pub is_offline: bool,
    pub concurrency: usize,
    pub timeout: Duration,
    pub update_interval: Duration,
    pub lease: Duration,
}

pub struct Worker {
    settings: Settings,
    client: Client,
    program: Program,
    workspace: Workspace,
    /// When the installed database was built. No job is leased without one.
    database: watch::Sender<Option<u64>>,
    /// Signals that a newer database may exist.
    outdated: Notify,
    /// Receives the result of the next update that starts.
    update_waiter: Cell<Option<oneshot::Sender<Result<(), String>>>>,
    /// The last of the registry's requests to check for a database.
    revision: RefCell<String>,
    /// Held by the one slot that requests a job.
    requesting: Mutex<()>,
    /// Running jobs that have failed before. They may hang again, so they get only one slot.
    retries: Cell<usize>,
    retry_ended: Notify,
    /// Why the scanner failed on the test image. No job is leased until it passes again.
    fault: RefCell<Option<String>>,
    /// The last database with which the test image was scanned.
    tested: Cell<Option<u64>>,
    stopping: CancellationToken,
}

impl Worker {
    /// Checks the settings, without contacting the registry.
    #[boxed(?Send)]
    pub async fn new(settings: Settings) -> Result<Self, String> {
        let workspace = Workspace::create()
            .map_err(|error| format!("cannot create a temporary directory; set TMPDIR: {error}"))?;
        Ok(Self {
            client: Client::new(&settings).await?,
            program: Program::find(&settings, workspace.path()).await?,
            workspace,
            settings,
            database: watch::Sender::new(None),
            outdated: Notify::new(),
            update_waiter: Cell::new(None),
            revision: RefCell::default(),
            requesting: Mutex::new(()),
            retries: Cell::new(0),
            retry_ended: Notify::new(),
            fault: RefCell::new(None),
            tested: Cell::new(None),
            stopping: CancellationToken::new(),
        })
    }

    /// Scans images until `stop` completes, and then returns its jobs to the queue.
    pub async fn run(&self, stop: impl Future<Output = ()>) {
        let (registry, scanner) = (&self.settings.registry, self.settings.kind.name());
        tracing::info!(%registry, scanner, "scanner started");
        let control = async {
            tokio::select! {
                () = stop => {}
                () = Box::pin(self.maintain_database()) => {}
            }
            self.stopping.cancel();
        };
        let slots = (0..self.settings.concurrency).map(|_| Box::pin(self.run_slot()));
        tokio::join!(control, join_all(slots));
        tracing::info!("scanner stopped");
    }

    async fn run_slot(&self) {
        while let Some(job) = self.stopping.run_until_cancelled(self.next_job()).await {
            let (repository, digest) = (&job.repository, job.digest.as_str());
            tokio::select! {
                () = Box::pin(self.finish(&job)) => {}
                () = self.keep_lease(&job) => tracing::warn!(repository, digest, "lease ended"),
                () = self.stopping.cancelled() => self.release(&job).await,
            }
            if job.is_retry {
                self.retries.update(|it| it - 1);
                self.retry_ended.notify_one();
            }
        }
    }

    /// Returns a job to the queue. If this fails, its lease expires.
    async fn release(&self, job: &Job) {
        let _ = timeout(RELEASE_TIMEOUT, self.client.renew(job, Duration::ZERO)).await;
    }

    /// Scans the built-in image, which shows whether a failure was the worker's own.
    async fn test(&self) -> Result<(), String> {
        let directory = self.workspace.directory()?;
        let written = image::write_test_image(&directory.path().join(image::NAME)).await;
        written.map_err(workspace::failed)?;
        let limit = SELF_TEST_TIMEOUT.min(self.settings.timeout);
        let scanned = timeout(limit, self.program.scan(directory.path(), false)).await;
        scanned
            .map_err(|_| "the scanner does not respond")?
            .map(drop)
    }

    /// Reports the scanner's fault, if it has one, until it works again.
    async fn wait_for_repair(&self) {
        let (Some(mut reason), mut failures) = (self.fault.take(), 0_u32) else {
            return;
        };
        tracing::error!(reason, "the scanner fails on a test image; pausing");
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        loop {
            let _ = self
                .client
                .report_fault(&format!("{} {reason}", host.replace('\n', ":")))
                .await;
            sleep(BACKOFF.delay(failures)).await;
            match Box::pin(self.test()).await {
                Ok(()) => break,
                Err(error) => (reason, failures) = (error, failures.saturating_add(1)),
            }
        }
        self.fault.take();
        tracing::info!("the scanner works again");
    }

    async fn next_job(&self) -> Job {
        let _turn = self.requesting.lock().await;
        let (mut database, mut failures, mut was_outdated) = (self.database.subscribe(), 0, false);
        let mut has_checked = false;
        loop {
            self.wait_for_repair().await;
            let Some(built) = *database.borrow_and_update() else {
                let _ = database.changed().await;
                continue;
            };
            // Announcing a corrupt database would keep jobs from the workers with an older one.
            if self.tested.replace(Some(built)) != Some(built) {
                if let Err(reason) = Box::pin(self.test()).await {
                    self.fault.replace(Some(reason));
                }
                continue;
            }
            let accepts_retry = self.retries.get() == 0;
            // Nodes with different settings must not keep the worker checking forever.
            let revision =
                (!std::mem::take(&mut has_checked)).then(|| self.revision.borrow().clone());
            let offer = match self
                .client
                .lease(
                    built,
                    self.settings.lease,
                    accepts_retry,
                    revision.as_deref(),
                )
                .await
            {
                Ok(offer) => offer,
                Err(error) => {
                    if failures == 0 {
                        tracing::warn!(%error, "cannot request a job; retrying");
                    }
                    sleep(BACKOFF.delay(failures)).await;
                    failures = failures.saturating_add(1);
                    continue;
                }
            };
            if std::mem::take(&mut failures) > 0 {
                tracing::info!("connected to the registry");
            }
            if let Some(job) = offer.job {
                self.retries.update(|it| it + usize::from(job.is_retry));
                return job;
            }
            if let Some(revision) = offer.revision {
                self.revision.replace(revision);
                Box::pin(self.update_now()).await;
                has_checked = true;
            } else if offer.newer_database_unix_ms.is_some() {
                if !std::mem::replace(&mut was_outdated, true) {
                    tracing::warn!("another worker has a newer database; waiting for an update");
                    self.outdated.notify_one();
                }
                let _ = timeout(OUTDATED_DELAY, database.changed()).await;
            } else {
                was_outdated = false;
                // The registry has not waited, because the next retry could not be asked for then.
                if !accepts_retry {
                    let _ = timeout(BUSY_DELAY, self.retry_ended.notified()).await;
                }
            }
        }
    }

    /// Renews a lease until the registry reports that it has ended.
    async fn keep_lease(&self, job: &Job) {
        let lease = self.settings.lease;
        loop {
            sleep(lease / 4).await;
            if let Ok(Err(Error::LeaseEnded)) =
                timeout(lease / 2, self.client.renew(job, lease)).await
            {
                // A report that is being submitted ends the lease before its response arrives.
                return sleep(RETRY_MIN).await;
            }
        }
    }

    async fn finish(&self, job: &Job) {
        let (repository, digest) = (&job.repository, job.digest.as_str());
        let outcome = self.scan(job).await.unwrap_or_else(|outcome| outcome);
        let is_suspect = match &outcome {
            Outcome::Failed(_) => true,
            Outcome::Postponed(reason) => reason.contains(workspace::UNUSABLE),
            Outcome::Report { .. } | Outcome::NotImage => false,
        };
        if is_suspect && let Err(reason) = Box::pin(self.test()).await {
            self.fault.replace(Some(reason));
            return self.release(job).await;
        }
        match (self.client.submit(job, &outcome).await, outcome) {
            (Err(error), _) => tracing::warn!(repository, digest, %error, "result not accepted"),
            (Ok(()), Outcome::Failed(reason)) => {
                tracing::warn!(repository, digest, reason, "scan failed");
            }
            (Ok(()), Outcome::Postponed(reason)) => {
                tracing::warn!(repository, digest, reason, "scan postponed");
            }
            (Ok(()), Outcome::NotImage) => tracing::info!(repository, digest, "not an image"),
            (
                Ok(()),
                Outcome::Report {
                    has_read_layers, ..
                },
            ) => {
                let from = if has_read_layers { "layers" } else { "sbom" };
                tracing::info!(repository, digest, from, "image scanned");
            }
        }
    }
}
