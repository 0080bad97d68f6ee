//! The verdicts of built-in scans: an overview of one image, and the search for a vulnerability.

use roadstead_cluster::metadata::view::ViewExt;
use roadstead_cluster::metadata::{Fault, Table, View, keys};
use roadstead_cluster::scans::State;
use roadstead_cluster::{read, scans};
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::state::InUseImage;
use serde::Serialize;
use utoipa::ToSchema;

use super::limits::IMAGE_TAGS_MAX;
use super::{Browser, Error, Listing, Page, Selection, present, walk};
use crate::auth::Principal;
use crate::config::Action;
use crate::supply_chain::vulnerabilities::{Counts, Severity};

/// The result of the built-in scan of an image, or of all platforms of an index.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct Verdict {
    /// `scanned`, or `waiting` or `failed` if an image has no verdict.
    pub(crate) status: &'static str,
    /// For an index, the highest count of any platform.
    pub(crate) counts: Counts,
    /// The time of the oldest verdict.
    pub(crate) scanned_at_unix_ms: Option<u64>,
    /// Why the last attempt failed. An earlier verdict still applies.
    pub(crate) error: Option<String>,
}

impl Verdict {
    /// Returns `None` if scanning has never begun, or the manifest has nothing to scan.
    pub(super) fn of(
        view: &dyn View,
        repository: &str,
        digest: &str,
    ) -> Result<Option<Self>, Fault> {
        if scans::status(view)?.is_none() {
            return Ok(None);
        }
        let mut verdict = Self::default();
        for digest in scans::platforms(view, repository, digest)? {
            let row = scans::scan(view, repository, &digest)?;
            let error = row.as_ref().and_then(|row| present(row.error.clone()));
            verdict.error = verdict.error.or(error);
            let state = match row {
                Some(row) => row.into(),
                None => scans::state(view, repository, &digest)?,
            };
            verdict.status = match (state, verdict.status) {
                (State::NotScannable, status) | (State::Waiting, status @ "failed") => status,
                (State::Waiting, _) => "waiting",
                (State::Failed(_), _) => "failed",
                (State::Scanned(summary), status) => {
                    verdict.counts.raise_to(&Counts::from(&summary));
                    let oldest = verdict.scanned_at_unix_ms.unwrap_or(u64::MAX);
                    verdict.scanned_at_unix_ms = Some(oldest.min(summary.scanned_unix_ms));
                    present(status).unwrap_or("scanned")
                }
            };
        }
        Ok(Some(verdict).filter(|it| !it.status.is_empty()))
    }

    /// Returns the highest severity that has findings, with their number.
    pub(crate) fn worst(&self) -> Option<(Severity, u64)> {
        let mut counts = self.counts.by_severity().into_iter();
        counts.find(|(_, count)| *count > 0)
    }
}

/// The images that have a vulnerability.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Affected {
    pub(crate) images: Page<AffectedImage>,
    /// The number of images that have no verdict, and may be affected too.
    pub(crate) unscanned: u64,
}

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AffectedImage {
    pub(crate) repository: String,
    pub(crate) digest: String,
    /// The first tags of the manifest and of the indexes that contain it.
    pub(crate) tags: Vec<String>,
    pub(crate) severity: Severity,
    pub(crate) is_fixable: bool,
    pub(crate) scanned_at_unix_ms: u64,
    pub(crate) is_in_use: bool,
    /// Empty unless the caller may push to or delete from the repository.
    pub(crate) used_by: Vec<Usage>,
}

/// An in-use source that runs an image.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Usage {
    pub(crate) source: String,
    pub(crate) workloads: Vec<String>,
}

struct Search {
    principal: Principal,
    query: scans::Query,
    pattern: Option<RepositoryGlob>,
    only_in_use: bool,
}

impl Browser {
    /// Lists the images that have the vulnerability `listing.text`, in the repositories that match
    /// `pattern`, or in all if it is empty.
    pub(crate) async fn affected(
        &self,
        principal: &Principal,
        listing: Listing,
        pattern: &str,
        only_in_use: bool,
    ) -> Result<Affected, Error> {
        if listing.text.is_empty() {
            let message = "specify the ID of a vulnerability, such as CVE-2021-44228";
            return Err(Error::Invalid(message.to_owned()));
        }
        let pattern = present(pattern)
            .map(str::parse::<RepositoryGlob>)
            .transpose();
        let search = Search {
            principal: principal.clone(),
            query: scans::Query::new(&listing.text),
            pattern: pattern.map_err(|error| Error::Invalid(error.to_string()))?,
            only_in_use,
        };
        self.read(move |view| search.run(view, &listing)).await
    }
}

impl Search {
    fn run(&self, view: &dyn View, listing: &Listing) -> Result<Affected, Fault> {
        let (mut selection, mut unscanned) = (Selection::new(listing), 0);
        let (mut current, mut is_visible) = (String::new(), false);
        let mut is_searched = |repository: &str, digest: &str| -> Result<bool, Fault> {
            if repository != current {
                repository.clone_into(&mut current);
                let pattern = self.pattern.as_ref();
                is_visible = pattern.is_none_or(|it| it.matches(repository))
                    && self.principal.may(Action::Pull, repository)
                    && read::repository(view, repository)?.is_some();
            }
            Ok(is_visible
                && !(self.only_in_use && scans::workloads(view, repository, digest)?.is_empty()))
        };
        scans::for_each_scan(view, |repository, digest, row| {
            match &row.summary {
                Some(summary) if self.query.find(summary).is_none() => {}
                _ if !is_searched(repository, digest)? => {}
                Some(_) => selection.offer(0, &[repository, digest].join(" ")),
                None => unscanned += 1,
            }
            Ok(())
        })?;
        // Images have no row until the first sweep reaches them.
        if scans::status(view)?.is_none_or(|queue| queue.sweep.is_some()) {
            walk(view, Table::Manifests, &[], |[repository, digest], _| {
                let is_unscanned = is_searched(repository, digest)?
                    && scans::scan(view, repository, digest)?.is_none()
                    && scans::state(view, repository, digest)? == State::Waiting;
                unscanned += u64::from(is_unscanned);
                Ok(())
            })?;
        }
        let images = selection.finish(|_, name| {
            let (repository, digest) = name.split_once(' ').unwrap_or_default();
            self.load(view, repository, digest)
        })?;
        Ok(Affected { images, unscanned })
    }

    fn load(
        &self,
        view: &dyn View,
        repository: &str,
        digest: &str,
    ) -> Result<Option<AffectedImage>, Fault> {
        let summary = scans::scan(view, repository, digest)?.and_then(|row| row.summary);
        let summary = summary.unwrap_or_default();
        let Some(finding) = self.query.find(&summary) else {
            return Ok(None);
        };
        let mut tags = Vec::new();
        for digest in scans::with_indexes(view, repository, digest)? {
            let prefix = keys::tags_of(repository, &digest);
            let found = view.keys(&prefix, &[], IMAGE_TAGS_MAX - tags.len())?;
            tags.extend(found.iter().map(|key| keys::last_part(key)));
            if tags.len() == IMAGE_TAGS_MAX {
                break;
            }
        }
        let users = scans::workloads(view, repository, digest)?;
        let users = crate::content::in_use::visible(&self.principal, repository, users);
        let may = |action| self.principal.may(action, repository);
        let is_shown = may(Action::Push) || may(Action::Delete);
        let usage = |(source, image): (String, InUseImage)| Usage {
            source,
            workloads: image.workloads,
        };
        Ok(Some(AffectedImage {
            repository: repository.to_owned(),
            digest: digest.to_owned(),
            tags,
            severity: finding.severity.into(),
            is_fixable: finding.is_fixable,
            scanned_at_unix_ms: summary.scanned_unix_ms,
            is_in_use: !users.is_empty(),
            used_by: users.into_iter().filter(|_| is_shown).map(usage).collect(),
        }))
    }
}
