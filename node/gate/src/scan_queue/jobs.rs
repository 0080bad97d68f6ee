//! Leases jobs to workers, and turns their reports into verdicts.

use roadstead_cluster::boxed;
use std::fmt;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use bytes::Bytes;
use roadstead_base::error::{OperationError, RegistryError, with_causes};
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::scans::Class;
use roadstead_cluster::{CommandError, Metadata, milliseconds, read, scans, unix_ms};
use roadstead_config::Scanning;
use roadstead_proto::manifest::Content;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::finish_scan::Verdict;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{FinishScan, PutManifest};
use roadstead_proto::rpc::scans::{Lease, LeaseScan, Leased, Priority, RenewScan, Scan, Summary};
use roadstead_proto::{Digest, Manifest};
use roadstead_registry::Transfers;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

use super::databases::Databases;
use super::limits::{IDLE_CHECK, IDLE_WAIT, SUBMISSIONS_MAX};
use super::protocol::{self, Job, Offer};
use super::{Updates, inventory, referrers, secret};
use crate::vulnerabilities;
use crate::vulnerabilities::Recording;

/// The media types of the config of a container image.
const IMAGE_CONFIGS: [&str; 2] = [
    "application/vnd.oci.image.config.v1+json",
    "application/vnd.docker.container.image.v1+json",
];

/// The operations of workers. Each requires that [`Self::authenticate`] admitted the worker.
pub struct Jobs {
    pub databases: Databases,
    pub updates: Updates,
    config: Scanning,
    transfers: Transfers,
    submissions: Semaphore,
}

impl fmt::Debug for Jobs {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Jobs").finish_non_exhaustive()
    }
}

fn lease_ended() -> OperationError {
    OperationError::Conflict(protocol::LEASE_ENDED.to_owned())
}

fn refused(error: CommandError) -> OperationError {
    match error.reason() {
        Some(Reason::LeaseEnded) => lease_ended(),
        _ => error.into(),
    }
}

impl Jobs {
    pub fn new(config: Scanning, transfers: Transfers) -> Self {
        Self {
            databases: Databases::new(&config, transfers.registry.clone()),
            updates: Updates {
                board: transfers.metadata().board().clone(),
                mirrors: config.databases.clone(),
            },
            config,
            transfers,
            submissions: Semaphore::new(SUBMISSIONS_MAX),
        }
    }

    fn metadata(&self) -> &Metadata {
        self.transfers.metadata()
    }

    /// Checks a worker's secret. The file is read each time, so that a change needs no restart.
    #[boxed]
    pub async fn authenticate(&self, presented: &[u8]) -> Result<(), &'static str> {
        let Some(path) = &self.config.secret_file else {
            return Err("this node admits no scanner; set `scanning.secretfile`");
        };
        let secrets = secret::read(path).await.map_err(|error| {
            tracing::warn!(error, "cannot read `scanning.secretfile`");
            "this node cannot use its `scanning.secretfile`; see its log"
        })?;
        let matches = |it: &String| verify_slices_are_equal(it.as_bytes(), presented).is_ok();
        if secrets.iter().any(matches) {
            return Ok(());
        }
        Err("the secret is not in this node's `scanning.secretfile`")
    }

    /// Leases the most urgent job. If there is none, waits until it is worth asking again, without
    /// leasing: the worker may be gone by then.
    pub async fn lease(
        &self,
        request: LeaseScan,
        known_revision: Option<&str>,
        must_return: impl Fn() -> bool,
    ) -> Result<Offer, OperationError> {
        let metadata = self.metadata();
        let (now_ms, started) = (metadata.cluster_time().await?, Instant::now());
        let revision = metadata.read_local(|view| self.updates.revision(view))?;
        if known_revision.is_some_and(|known| known != revision) {
            return Ok(Offer {
                revision: Some(revision),
                ..Offer::default()
            });
        }
        let lagging = metadata.read_local(|view| self.updates.lagging_scanners(view))?;
        let current = || {
            let now_ms = now_ms + milliseconds(started.elapsed());
            metadata.read_local(|view| scans::offer(view, &request, now_ms))
        };
        match current()? {
            scans::Offer::Change => {}
            // The command records that the worker has seen the mirrored databases.
            scans::Offer::Nothing if lagging.contains(&request.scanner) => {}
            scans::Offer::Outdated(built_unix_ms) => {
                return Ok(Offer {
                    newer_database_unix_ms: Some(built_unix_ms),
                    ..Offer::default()
                });
            }
            scans::Offer::Nothing => {
                while started.elapsed() < IDLE_WAIT
                    && !must_return()
                    && current()? == scans::Offer::Nothing
                {
                    sleep(IDLE_CHECK).await;
                }
                return Ok(Offer::default());
            }
        }
        let leased: Leased = metadata.execute(Action::LeaseScan(request)).await?;
        let job = match leased.lease {
            Some(lease) => self.job(lease).await?,
            None => None,
        };
        Ok(Offer {
            job,
            ..Offer::default()
        })
    }

    /// Describes a leased job. Returns `None` if its image has just been deleted, or is unreadable.
    async fn job(&self, lease: Lease) -> Result<Option<Job>, OperationError> {
        let (repository, digest) = (lease.repository.as_str(), lease.digest.as_str());
        let found = self.metadata().read(|view| {
            let row = scans::leased(view, &lease)?;
            let (Some(row), Some(stored)) = (row, read::manifest(view, repository, digest)?) else {
                return Ok(None);
            };
            let needs = inventory::needs(view, &lease, &row)?;
            let body = read::manifest_body(view, repository, digest)?;
            let class = scans::classify(&stored.media_type, &body);
            Ok(Some((!row.error.is_empty(), needs, class, body)))
        });
        let Some((is_retry, needs, class, body)) = found.await? else {
            return Ok(None);
        };
        // Earlier releases stored manifests in which runtimes can find other layers than these.
        let manifest = match (class, Manifest::parse_unambiguous(&body, None)) {
            (Class::Unscannable(reason), _) => Err(reason.to_owned()),
            (_, parsed) => parsed.map_err(|error| error.to_string()),
        };
        let manifest = match manifest {
            Ok(manifest) => manifest,
            Err(reason) => return self.fail(lease, &reason, false).await.map(|()| None),
        };
        let config = match &manifest.content {
            Content::Image { config, .. } => Some(config.clone()),
            _ => None,
        };
        Ok(Some(Job {
            repository: repository.to_owned(),
            digest: digest.parse().map_err(RegistryError::from)?,
            lease: lease.id,
            layers: manifest.layers().to_vec(),
            foreign_config: config.filter(|it| !IMAGE_CONFIGS.contains(&it.media_type.as_str())),
            is_ambiguous: class == Class::Ambiguous,
            needs_sbom: needs.sbom,
            keeps_inventory: needs.keeps_inventory,
            inventory: needs.inventory.map(|it| it.blob),
            is_retry,
        }))
    }

    async fn leased(&self, lease: &Lease) -> Result<Scan, OperationError> {
        let row = self.metadata().read(|view| scans::leased(view, lease));
        row.await?.ok_or_else(lease_ended)
    }

    /// Checks that a blob is part of the image of a lease that has not ended, or is its inventory.
    /// Returns the repository that has it.
    #[boxed]
    pub async fn check_blob(&self, lease: &Lease, blob: &Digest) -> Result<String, OperationError> {
        let row = self.leased(lease).await?;
        let reference = keys::reference(&lease.repository, blob.as_str(), &lease.digest);
        if self.metadata().read_rows(|view| view.has(&reference))? {
            return Ok(lease.repository.clone());
        }
        let needs = self
            .metadata()
            .read_local(|view| inventory::needs(view, lease, &row))?;
        let inventory = needs.inventory.filter(|it| it.blob == *blob);
        let inventory = inventory.ok_or_else(|| RegistryError::BlobUnknown(blob.clone()))?;
        Ok(inventory.repository)
    }

    #[boxed]
    pub async fn renew(&self, renew: RenewScan) -> Result<(), OperationError> {
        let renewed = self.metadata().execute(Action::RenewScan(renew));
        renewed.await.map_err(refused)
    }

    async fn finish(&self, finish: FinishScan) -> Result<(), OperationError> {
        let finished = self.metadata().execute(Action::FinishScan(finish.into()));
        finished.await.map_err(refused)
    }

    /// Fails a job. A postponed one says nothing about its image, which keeps waiting.
    #[boxed]
    pub async fn fail(
        &self,
        lease: Lease,
        reason: &str,
        is_postponed: bool,
    ) -> Result<(), OperationError> {
        let (reason, repository, digest) =
            (protocol::reason(reason), &lease.repository, &lease.digest);
        tracing::warn!(repository, digest, reason, is_postponed, "scan failed");
        let finish = FinishScan {
            is_postponed,
            ..without_files(lease, Verdict::Error(reason))
        };
        self.finish(finish).await
    }

    /// Records that a manifest cannot run.
    #[boxed]
    pub async fn skip(&self, lease: Lease) -> Result<(), OperationError> {
        let verdict = Verdict::Summary(Summary {
            is_not_image: true,
            ..Summary::default()
        });
        self.finish(without_files(lease, verdict)).await
    }

    /// Waits until this node has memory for another report.
    #[boxed]
    pub async fn admit_report<'a>(&'a self) -> Option<SemaphorePermit<'a>> {
        self.submissions.acquire().await.ok()
    }

    /// Records the verdict of a report. An unusable report fails the job. `sbom` may be empty.
    #[boxed]
    pub async fn submit(
        &self,
        lease: Lease,
        report: Bytes,
        sbom: Bytes,
        lacks_packages: bool,
    ) -> Result<(), OperationError> {
        let (row, content) = (self.leased(&lease).await?, report.clone());
        let recording = Recording {
            scanner: row.job.as_ref().and_then(scans::job_scanner),
            has_sources: true,
            lacks_packages,
            end_of_life: Some(vulnerabilities::end_of_life_start(&row, unix_ms())),
        };
        let summary = spawn_blocking(move || vulnerabilities::summarize(&content, recording));
        let summary = match summary.await? {
            Ok(summary) => summary,
            Err(reason) => {
                self.fail(lease, &reason, false).await?;
                return Err(OperationError::Invalid(reason));
            }
        };
        let former = scans::verdicts(&row).find(|it| it.fingerprint == summary.fingerprint);
        let former = keys::manifest(&lease.repository, former.map_or("", |it| &it.report));
        let is_stored = self.metadata().read_rows(|view| view.has(&former))?;
        let kind = if summary.scanner.starts_with("Trivy") {
            referrers::TRIVY
        } else {
            referrers::GRYPE
        };
        let mut finish = without_files(lease.clone(), Verdict::Summary(summary));
        if !is_stored || is_requested(&row) {
            finish.report = self.upload(&lease, kind, report).await;
        }
        if !sbom.is_empty() {
            finish.sbom = self.upload(&lease, referrers::SBOM, sbom).await;
        }
        self.finish(finish).await
    }

    /// A verdict is also recorded in read-only mode and with a full disk, so failures only warn.
    async fn upload(
        &self,
        lease: &Lease,
        kind: referrers::Kind,
        content: Bytes,
    ) -> Option<PutManifest> {
        let uploaded = Box::pin(referrers::upload(&self.transfers, lease, kind, content)).await;
        let warn = |error: &RegistryError| {
            let (repository, digest, error) =
                (&lease.repository, &lease.digest, with_causes(error));
            tracing::warn!(repository, digest, error, "cannot store a scan's file");
        };
        uploaded.inspect_err(warn).ok()
    }
}

pub(super) fn is_requested(row: &Scan) -> bool {
    row.job
        .is_some_and(|job| job.priority() == Priority::Requested)
}

fn without_files(lease: Lease, verdict: Verdict) -> FinishScan {
    FinishScan {
        lease: Some(lease),
        verdict: Some(verdict),
        ..FinishScan::default()
    }
}
