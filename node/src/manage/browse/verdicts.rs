//! The verdicts of built-in scans: an overview of one image, and the search for a vulnerability.

use roadstead_cluster::metadata::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View, keys};
use roadstead_cluster::scans::{self, State};
use roadstead_proto::rpc::state::InUseImage;
use serde::Serialize;
use utoipa::ToSchema;

use super::limits::IMAGE_TAGS_MAX;
use super::scope::Scope;
use super::{Browser, Coverage, Error, Listing, Page, Selection, present};
use crate::auth::Principal;
use crate::config::Action;
use crate::supply_chain::scan_queue::Stage;
use crate::supply_chain::vulnerabilities::{Counts, Severity};

/// The result of the built-in scan of an image, or of all platforms of an index.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct Verdict {
    /// `scanned`, or `waiting` or `failed` if an image has no verdict.
    #[schema(value_type = String)]
    pub(crate) status: Stage,
    /// For an index, the highest count of any platform.
    pub(crate) counts: Counts,
    /// The time of the oldest verdict.
    pub(crate) scanned_at_unix_ms: Option<u64>,
    /// Why the last attempt failed. An earlier verdict still applies.
    pub(crate) error: Option<String>,
    /// Whether a scanner has not checked an image against its current database.
    pub(crate) is_outdated: bool,
    /// The operating system, if it is past its end of life or the scanner has no data for it.
    pub(crate) unsupported_os: Option<String>,
}

impl Verdict {
    /// Returns `None` if scanning has never begun, or the manifest has nothing to scan.
    pub(super) fn of(
        view: &dyn View,
        repository: &str,
        digest: &str,
    ) -> Result<Option<Self>, Fault> {
        let Some(queue) = scans::status(view)? else {
            return Ok(None);
        };
        let mut verdict = Self::default();
        for digest in scans::platforms(view, repository, digest)? {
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
                State::NotScannable | State::Waiting => {}
                State::Failed(reason) => {
                    verdict.error.get_or_insert(reason);
                }
                State::Scanned(summary) => {
                    verdict.counts.raise_to(&Counts::from(&summary));
                    let oldest = verdict.scanned_at_unix_ms.unwrap_or(u64::MAX);
                    verdict.scanned_at_unix_ms = Some(oldest.min(summary.scanned_unix_ms));
                    verdict.unsupported_os =
                        verdict.unsupported_os.or(present(summary.unsupported_os));
                }
            }
        }
        Ok(Some(verdict).filter(|verdict| verdict.status != Stage::NotScannable))
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.status == Stage::Waiting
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
    /// All searched images, and those for which the answer may be wrong.
    pub(crate) coverage: Coverage,
    /// When the oldest of the scanners' current databases was built.
    pub(crate) database_unix_ms: Option<u64>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AffectedImage {
    pub(crate) repository: String,
    pub(crate) digest: String,
    /// The first tags of the manifest and of the indexes that contain it.
    pub(crate) tags: Vec<String>,
    pub(crate) severity: Severity,
    pub(crate) is_fixable: bool,
    /// The packages with findings whose names contain the text of the search.
    pub(crate) packages: Vec<String>,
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
    scope: Scope,
    query: scans::Query,
}

impl Browser {
    /// Lists the images that have the vulnerability, advisory or vulnerable package `listing.text`,
    /// in the repositories that match `pattern`, or in all if it is empty.
    pub(crate) async fn affected(
        &self,
        principal: &Principal,
        listing: Listing,
        pattern: &str,
        only_in_use: bool,
    ) -> Result<Affected, Error> {
        let search = Search {
            query: parse_query(&listing.text)?,
            scope: Scope::new(principal, pattern, only_in_use)?,
        };
        self.read(move |view| search.run(view, &listing)).await
    }
}

/// Refuses what can only be a mistyped ID, because finding nothing would read as an all-clear.
fn parse_query(text: &str) -> Result<scans::Query, Error> {
    // Advisories and word processors use typographic dashes.
    let text = text.replace(|it| matches!(it, '\u{2010}'..='\u{2015}' | '\u{2212}'), "-");
    let query = scans::Query::new(&text);
    let rest = text
        .strip_prefix("cve")
        .map(|it| it.trim_start_matches(['-', '_', ' ']));
    let is_like_cve = rest.is_some_and(|it| !it.starts_with(char::is_alphabetic));
    let is_word = !text.is_empty() && text.chars().all(|it| it.is_ascii_graphic() && it != ',');
    if !is_word || is_like_cve && !query.is_cve() {
        let message = "specify the ID of a vulnerability, such as CVE-2021-44228, or part of one package name";
        return Err(Error::Invalid(message.to_owned()));
    }
    Ok(query)
}

impl Search {
    fn run(&self, view: &dyn View, listing: &Listing) -> Result<Affected, Fault> {
        let (mut selection, mut coverage) = (Selection::new(listing), Coverage::default());
        let database_unix_ms = self.scope.for_each(view, false, |mut image| {
            if let Some(verdict) = image.verdict {
                if self.query.search(verdict).is_some() {
                    selection.offer(0, &[image.repository, image.digest].join(" "));
                }
                // Verdicts from below feature level 4 know neither aliases nor packages.
                image.is_outdated |= verdict.kind.is_empty() && !self.query.is_cve();
            }
            coverage.add(&image);
        })?;
        let images = selection.finish(|_, name| {
            let (repository, digest) = name.split_once(' ').unwrap_or_default();
            self.load(view, repository, digest)
        })?;
        Ok(Affected {
            images,
            unscanned: coverage.unscanned,
            coverage,
            database_unix_ms,
        })
    }

    fn load(
        &self,
        view: &dyn View,
        repository: &str,
        digest: &str,
    ) -> Result<Option<AffectedImage>, Fault> {
        let row = scans::scan(view, repository, digest)?.unwrap_or_default();
        let (summary, principal) = (
            scans::union(&row).unwrap_or_default(),
            &self.scope.principal,
        );
        let Some(finding) = self.query.search(&summary) else {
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
        let users = crate::content::in_use::visible(principal, repository, users);
        let may = |action| principal.may(action, repository);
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
            packages: finding.packages.into_iter().collect(),
            scanned_at_unix_ms: summary.scanned_unix_ms,
            is_in_use: !users.is_empty(),
            used_by: users.into_iter().filter(|_| is_shown).map(usage).collect(),
        }))
    }
}
