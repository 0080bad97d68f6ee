//! The registry's side of scanning: requests for scans, their status, and the workers' jobs.
//!
//! `roadstead_cluster::scans` keeps the queue and the verdicts. `roadstead-scanner` is the worker.

mod databases;
pub mod health;
mod inventory;
mod jobs;
pub mod limits;
pub mod metrics;
pub mod protocol;
mod referrers;
mod secret;
mod updates;

use roadstead_base::error::{OperationError, with_causes};
use roadstead_base::format::word;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::scans::State;
use roadstead_cluster::{Metadata, scans};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::scans::{ImageScan, Priority, RequestScans, ScanStatus, Summary};
use serde::Serialize;

pub use self::jobs::Jobs;
use self::limits::FAILURES_LISTED;
pub use self::secret::read as read_secrets;
pub use self::updates::Updates;

/// Moves an image that has no verdict to the front of the queue, because a client waits for it.
pub(crate) async fn prioritize(metadata: &Metadata, repository: &str, digest: &str) {
    let row = metadata.read_rows(|view| scans::scan(view, repository, digest));
    let job = row.ok().flatten().and_then(|row| row.job);
    if job.is_some_and(|job| job.lease != 0 || job.priority() == Priority::Requested) {
        return;
    }
    let request = RequestScans {
        repository: repository.to_owned(),
        digests: vec![digest.to_owned()],
        only_waiting: true,
        ..RequestScans::default()
    };
    if let Err(error) = metadata.propose(Action::RequestScans(request)).await {
        let error = with_causes(&error);
        tracing::warn!(repository, digest, error, "cannot prioritize a scan");
    }
}

/// Queues an image, or each platform of an index, ahead of all routine scans.
#[boxed]
pub async fn request(
    metadata: &Metadata,
    repository: &RepositoryName,
    digest: &str,
) -> Result<(), OperationError> {
    let found = describe(metadata, repository, digest).await?;
    let images = found
        .into_iter()
        .filter(|it| it.status != word(Stage::NotScannable));
    let request = RequestScans {
        repository: repository.to_string(),
        digests: images.map(|it| it.digest).collect(),
        ..RequestScans::default()
    };
    if request.digests.is_empty() {
        return Err(OperationError::Conflict(format!(
            "{repository}@{digest} has no container image to scan"
        )));
    }
    Ok(metadata.execute(Action::RequestScans(request)).await?)
}

/// Queues every image.
#[boxed]
pub async fn request_all(metadata: &Metadata) -> Result<(), OperationError> {
    let request = RequestScans {
        all: true,
        ..RequestScans::default()
    };
    Ok(metadata.execute(Action::RequestScans(request)).await?)
}

/// Stops counting a scanner's findings, and returns once no row has them any more.
#[boxed]
pub async fn retire(metadata: &Metadata, scanner: &str) -> Result<(), OperationError> {
    if !scans::SCANNERS.contains(&scanner) {
        let names = scans::SCANNERS.join(" or ");
        return Err(OperationError::Invalid(format!(
            "the scanner must be {names}"
        )));
    }
    let mut request = RequestScans {
        retired_scanner: scanner.to_owned(),
        sweeps: true,
        ..RequestScans::default()
    };
    let is_sweeping = |view: &dyn View| Ok(scans::status(view)?.map(|it| it.sweep.is_some()));
    let mut continues = metadata.read(is_sweeping).await?.is_some();
    while continues {
        metadata
            .execute::<()>(Action::RequestScans(request.clone()))
            .await?;
        request.retired_scanner.clear();
        continues = metadata.read(is_sweeping).await? == Some(true);
    }
    Ok(())
}

/// Returns the scan of an image, or of each platform of an index.
#[boxed]
pub async fn describe(
    metadata: &Metadata,
    repository: &RepositoryName,
    digest: &str,
) -> Result<Vec<ImageScan>, OperationError> {
    let repository = repository.as_str();
    let query = |view: &dyn View| {
        let platforms = scans::platforms(view, repository, digest)?;
        let described = platforms
            .iter()
            .map(|it| describe_one(view, repository, it));
        described.collect()
    };
    Ok(metadata.read(query).await?)
}

/// How far the scan of an image is. An index has the highest stage of its platforms.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    #[default]
    NotScannable,
    Scanned,
    Waiting,
    Failed,
}

impl Stage {
    pub fn of(state: &State) -> Self {
        match state {
            State::NotScannable => Self::NotScannable,
            State::Scanned(_) => Self::Scanned,
            State::Waiting => Self::Waiting,
            State::Failed(_) => Self::Failed,
        }
    }
}

fn describe_one(view: &dyn View, repository: &str, digest: &str) -> Result<ImageScan, Fault> {
    let row = scans::scan(view, repository, digest)?.unwrap_or_default();
    let state = scans::state(view, repository, digest)?;
    let status = Stage::of(&state);
    let (summary, error) = match state {
        State::NotScannable | State::Waiting => (None, row.error.clone()),
        State::Failed(reason) => (None, reason),
        State::Scanned(summary) => (Some(summary), row.error.clone()),
    };
    let queue = scans::status(view)?.unwrap_or_default();
    // Nobody should wait for a second scanner that has no worker.
    let is_queued = row.job.is_some_and(|job| {
        let scanner = scans::job_scanner(&job).and_then(|it| queue.databases.get(it));
        job.priority() != Priority::Retry && scanner.is_none_or(health::is_active)
    });
    let assignee = row.job.as_ref().and_then(scans::job_scanner);
    let is_pending = is_queued || status == Stage::Waiting && row.error.is_empty();
    let active = queue.databases.iter().filter(|it| health::is_active(it.1));
    let awaited = active.map(|(name, _)| name);
    let awaited = awaited.filter(|it| is_pending && assignee.is_none_or(|name| name == *it));
    Ok(ImageScan {
        repository: repository.to_owned(),
        digest: digest.to_owned(),
        status: word(status),
        is_pending,
        awaited_scanners: awaited.cloned().collect(),
        has_old_database: summary
            .as_ref()
            .is_some_and(|it| it.database_unix_ms < health::oldest_trusted_unix_ms(&queue)),
        is_outdated: scans::is_outdated(&queue, &row),
        error,
        summary: summary.map(|mut summary| {
            scans::count_once(&mut summary);
            Summary {
                cves: Default::default(),
                others: Default::default(),
                aliases: Default::default(),
                packages: Default::default(),
                ..summary
            }
        }),
    })
}

/// Returns the state of the queue, with the first failed scans.
#[boxed]
pub async fn status(metadata: &Metadata) -> Result<ScanStatus, OperationError> {
    let queue = metadata.read(|view| scans::status(view)).await?;
    let (queue, metadata) = (queue.unwrap_or_default(), metadata.clone());
    let list = |view: &dyn View| {
        let mut failures = Vec::new();
        scans::for_each_scan(view, |repository, digest, row| {
            if !row.error.is_empty() && !row.is_unscannable && failures.len() < FAILURES_LISTED {
                failures.push(describe_one(view, repository, digest)?);
            }
            Ok(())
        })?;
        Ok(failures)
    };
    let failures = match queue.failed {
        0 => Vec::new(),
        _ => spawn_blocking(move || metadata.read_local(list)).await??,
    };
    Ok(ScanStatus {
        waiting: scans::waiting(&queue),
        running: scans::running(&queue),
        scanned: queue.scanned,
        failed: queue.failed,
        databases: queue.databases,
        failures,
    })
}
