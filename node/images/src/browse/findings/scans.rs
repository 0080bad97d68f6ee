//! The vulnerability reports of an image, or of the images in an index.

use roadstead_cluster::boxed;
use std::collections::BTreeSet;

use roadstead_auth::Principal;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{read, scans};
use roadstead_gate::vulnerabilities::Report;
use roadstead_gate::{Rulings, vulnerabilities};
use roadstead_proto::{Digest, Reference, RepositoryName};
use serde::Serialize;
use tokio::time::{Instant, timeout_at};
use utoipa::ToSchema;

use crate::browse::artifact::attachments::Attachments;
use crate::browse::artifact::document::Document;
use crate::browse::limits::{ENTRIES_MAX, REPORTS_MAX, STORE_TIMEOUT};
use crate::browse::{Browser, Error, Kind, Summary, authorize};

/// The verdict of a scanner on a manifest, or the newest attached report of one scanner.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct Scan {
    /// The digest of the report's own manifest. Empty if only the verdict is stored.
    pub digest: String,
    /// The digest of its file, which the registry API serves as a blob.
    pub blob: Option<String>,
    /// Set if the report is about one image of the requested index.
    pub platform: Option<String>,
    pub pushed_at_unix_ms: u64,
    /// Whether the built-in scanner wrote it. Anyone who can push can attach others.
    pub is_verified: bool,
    pub report: Option<Report>,
    /// Why the report is missing or may not be the newest.
    pub notice: Option<String>,
}

impl Browser {
    #[boxed]
    pub async fn scans(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Vec<Scan>, Error> {
        let mut scans = self.read_manifest(principal, name, reference, find).await?;
        let deadline = Instant::now() + STORE_TIMEOUT;
        // If a report cannot be read, the findings of its verdict remain.
        for scan in scans.iter_mut().filter(|it| !it.digest.is_empty()) {
            match timeout_at(deadline, self.report(name, &scan.digest)).await {
                Ok(Ok(report)) => scan.report = Some(report),
                Ok(Err(notice)) => scan.notice = Some(notice),
                Err(_) => scan.notice = Some("Reading the report timed out.".to_owned()),
            }
        }
        Ok(scans)
    }

    /// Returns what the vulnerability rules make of the findings. It reads local state.
    pub fn rulings(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        digest: &str,
    ) -> Result<Rulings, Error> {
        authorize(principal, name)?;
        Ok(self.gate.rulings(name, digest)?)
    }

    async fn report(&self, name: &RepositoryName, digest: &str) -> Result<Report, String> {
        let key = (name.to_string(), digest.to_owned());
        if let Some(cached) = self.reports.lock().await.get(&key) {
            return Ok(cached.clone());
        }
        let digest = digest
            .parse::<Digest>()
            .map_err(|error| error.to_string())?;
        let report = vulnerabilities::load(&self.registry, name, &digest).await;
        let report = report.map_err(|notice| notice.to_string())?;
        self.reports.lock().await.put(key, report.clone());
        Ok(report)
    }
}

/// Returns the findings of a manifest's verdicts, with their reports if those are stored.
fn verified(view: &dyn View, repository: &str, subject: &str) -> Result<Vec<Scan>, Fault> {
    let (row, mut reports) = (
        scans::scan(view, repository, subject)?.unwrap_or_default(),
        Vec::new(),
    );
    for verdict in scans::verdicts(&row) {
        let stored = read::manifest(view, repository, &verdict.report)?;
        reports.push(Scan {
            digest: stored.as_ref().map_or("", |_| &verdict.report).to_owned(),
            pushed_at_unix_ms: stored.map_or(verdict.scanned_unix_ms, |it| it.pushed_at_unix_ms),
            is_verified: true,
            report: Some(Report::of_verdict(verdict)),
            ..Scan::default()
        });
    }
    Ok(reports)
}

/// Returns whether an attachment is the report of an earlier verdict, which could not be replaced.
fn is_superseded(view: &dyn View, repository: &str, digest: &str) -> Result<bool, Fault> {
    Ok(read::manifest(view, repository, digest)?.is_some_and(|it| scans::is_own(&it)))
}

fn file(view: &dyn View, repository: &str, digest: &str) -> Result<Option<String>, Fault> {
    Ok(match Document::brief(view, repository, digest)?.layers() {
        [file] => Some(file.digest.to_string()),
        _ => None,
    })
}

fn find(view: &dyn View, repository: &str, summary: Summary) -> Result<Vec<Scan>, Fault> {
    let Summary {
        digest,
        pushed_at_unix_ms,
        kind,
        ..
    } = summary;
    if kind == Kind::Report {
        let subject = read::manifest(view, repository, &digest)?
            .unwrap_or_default()
            .subject;
        return Ok(vec![Scan {
            is_verified: verified(view, repository, &subject)?
                .iter()
                .any(|it| it.digest == digest),
            blob: file(view, repository, &digest)?,
            digest,
            pushed_at_unix_ms,
            ..Scan::default()
        }]);
    }
    let document = Document::brief(view, repository, &digest)?;
    let children = document.manifests().iter().take(ENTRIES_MAX);
    let children = children.map(|child| (child.digest.as_str(), child.platform()));
    let mut attachments = Attachments::new(view, repository);
    let mut scans = Vec::new();
    for (subject, platform) in [(digest.as_str(), None)].into_iter().chain(children) {
        let verified = verified(view, repository, subject)?;
        let own = Vec::from_iter(verified.iter().map(|it| it.digest.clone()));
        scans.extend(verified.into_iter().map(|scan| Scan {
            platform: platform.clone(),
            ..scan
        }));
        let mut scanners = BTreeSet::new();
        for attachment in attachments.of(subject, 0, BTreeSet::new())? {
            if attachment.kind == Kind::Report
                && !own.contains(&attachment.digest)
                && (own.is_empty() || !is_superseded(view, repository, &attachment.digest)?)
                && scanners.insert(attachment.artifact_type)
            {
                scans.push(Scan {
                    digest: attachment.digest,
                    platform: platform.clone(),
                    pushed_at_unix_ms: attachment.pushed_at_unix_ms,
                    ..Scan::default()
                });
            }
        }
    }
    let is_incomplete = attachments.is_incomplete || scans.len() > REPORTS_MAX;
    scans.sort_by_key(|scan| !scan.is_verified);
    scans.truncate(REPORTS_MAX);
    for scan in scans.iter_mut().filter(|it| !it.digest.is_empty()) {
        scan.blob = file(view, repository, &scan.digest)?;
    }
    if let Some(first) = scans.first_mut().filter(|_| is_incomplete) {
        first.notice =
            Some("There are too many attachments; other or newer reports may exist.".to_owned());
    }
    Ok(scans)
}
