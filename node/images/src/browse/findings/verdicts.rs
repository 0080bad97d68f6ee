//! What the built-in scans say about one image.

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::scans::{self, State};
use roadstead_gate::missing_platforms;
use roadstead_gate::scan_queue::Stage;
use roadstead_gate::scan_queue::health::oldest_trusted_unix_ms;
use roadstead_gate::vulnerabilities::{Counts, Severity};
use serde::Serialize;
use utoipa::ToSchema;

use crate::browse::artifact::document::Document;
use crate::browse::{present, short_digest};

/// The result of the built-in scan of an image, or of all platforms of an index.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct Verdict {
    /// `scanned`, or `waiting` or `failed` if an image has no verdict.
    #[schema(value_type = String)]
    pub(crate) status: Stage,
    /// Each vulnerability counts once. For an index, the highest count of any platform.
    pub counts: Counts,
    /// The time of the oldest verdict.
    pub scanned_at_unix_ms: Option<u64>,
    /// Why the last attempt failed. An earlier verdict still applies.
    pub error: Option<String>,
    /// Whether a scanner has not checked an image against its current database.
    pub is_outdated: bool,
    /// The operating system, if it is past its end of life or the scanner has no data for it.
    pub unsupported_os: Option<String>,
    /// Whether a verdict is from a database that is more than 14 days old, or that its scanner has lost.
    pub has_old_database: bool,
    /// Whether the scanner skipped a package of an image, or found none of its operating system.
    pub lacks_packages: bool,
    /// The platforms of an index that have no verdict, or are not stored.
    pub unscanned_platforms: Vec<String>,
}

impl Verdict {
    /// Returns `None` if scanning has never begun, or the manifest has nothing to scan.
    pub(crate) fn of(
        view: &dyn View,
        repository: &str,
        digest: &str,
    ) -> Result<Option<Self>, Fault> {
        let Some(queue) = scans::status(view)? else {
            return Ok(None);
        };
        let (mut verdict, mut unscanned, root) = (Self::default(), Vec::new(), digest);
        for digest in scans::platforms(view, repository, root)? {
            let row = scans::scan(view, repository, &digest)?;
            let error = row.as_ref().and_then(|row| present(row.error.clone()));
            verdict.error = verdict.error.or(error);
            verdict.is_outdated |= row
                .as_ref()
                .is_some_and(|it| scans::is_outdated(&queue, it));
            let state = match row {
                Some(row) => row.into(),
                None => scans::state(view, repository, &digest)?,
            };
            verdict.status = verdict.status.max(Stage::of(&state));
            match state {
                State::NotScannable => {}
                State::Waiting => unscanned.push(digest),
                State::Failed(reason) => {
                    verdict.error.get_or_insert(reason);
                    unscanned.push(digest);
                }
                State::Scanned(summary) => {
                    verdict.counts.raise_to(&Counts::of(&summary));
                    verdict.lacks_packages |= summary.lacks_packages;
                    verdict.has_old_database |=
                        summary.database_unix_ms < oldest_trusted_unix_ms(&queue);
                    let oldest = verdict.scanned_at_unix_ms.unwrap_or(u64::MAX);
                    verdict.scanned_at_unix_ms = Some(oldest.min(summary.scanned_unix_ms));
                    verdict.unsupported_os =
                        verdict.unsupported_os.or(present(summary.unsupported_os));
                }
            }
        }
        if unscanned.iter().any(|it| it != root) {
            let index = Document::brief(view, repository, root)?;
            for digest in &unscanned {
                let mut entries = index.manifests().iter();
                let name = entries.find(|it| it.digest.as_str() == digest);
                let name = name.and_then(|it| it.platform());
                let name = name.unwrap_or_else(|| short_digest(digest).to_owned());
                verdict.unscanned_platforms.push(name);
            }
        }
        let missing = missing_platforms(view, repository, root)?;
        verdict.unscanned_platforms.extend(missing);
        Ok(Some(verdict).filter(|verdict| verdict.status != Stage::NotScannable))
    }

    pub fn is_waiting(&self) -> bool {
        self.status == Stage::Waiting
    }

    /// Returns whether the absence of findings can be trusted.
    pub fn is_conclusive(&self) -> bool {
        self.status == Stage::Scanned
            && self.error.is_none()
            && self.unscanned_platforms.is_empty()
            && self.unsupported_os.is_none()
            && !(self.is_outdated || self.has_old_database || self.lacks_packages)
    }

    /// Returns the highest severity that has findings, with their number.
    pub fn worst(&self) -> Option<(Severity, u64)> {
        let mut counts = self.counts.by_severity().into_iter();
        counts.find(|(_, count)| *count > 0)
    }
}
