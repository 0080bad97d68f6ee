//! The search for the images that have a vulnerability.

mod csv;
mod text;

use roadstead_auth::Principal;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::scans;
use roadstead_config::Action;
use roadstead_gate::vulnerabilities::{SUSE_ADVISORY, Severity};
use roadstead_proto::rpc::scans::Summary;
use roadstead_proto::rpc::state::InUseImage;
use serde::Serialize;
use utoipa::ToSchema;

use super::running::{incomplete_sources, not_stored};
use super::scope::Scope;
use crate::browse::artifact::platforms::Source;
use crate::browse::limits::{ENTRIES_MAX, EXPORT_MAX, IMAGE_TAGS_MAX};
use crate::browse::{Browser, Coverage, Error, Listing, Page, Selection};

/// The images that have a vulnerability.
#[derive(Debug, Serialize, ToSchema)]
pub struct Affected {
    pub images: Page<AffectedImage>,
    /// The number of images that have no verdict, and may be affected too.
    pub unscanned: u64,
    /// All searched images, and those for which the answer may be wrong.
    pub coverage: Coverage,
    /// When the oldest of the scanners' current databases was built.
    pub database_unix_ms: Option<u64>,
    /// Whether nothing matched a text that is not a CVE. It may be a name that no scanner reports, so
    /// the empty result is no all-clear.
    pub is_unknown_name: bool,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct AffectedImage {
    pub repository: String,
    pub digest: String,
    /// Null if the image names none, or its config cannot be read.
    pub platform: Option<String>,
    /// The first tags of the manifest and of the indexes that contain it.
    pub tags: Vec<String>,
    pub severity: Severity,
    pub is_fixable: bool,
    /// The packages with findings whose names contain the text of the search.
    pub packages: Vec<String>,
    pub scanned_at_unix_ms: u64,
    pub is_in_use: bool,
    /// Empty unless the caller may push to or delete from the repository.
    pub used_by: Vec<Usage>,
    #[serde(skip)]
    source: Source,
}

/// An in-use source that runs an image.
#[derive(Debug, Serialize, ToSchema)]
pub struct Usage {
    pub source: String,
    pub workloads: Vec<String>,
}

struct Search {
    scope: Scope,
    query: scans::Query,
    tags_max: usize,
}

impl Browser {
    /// Lists the images that have the vulnerability, advisory or vulnerable package `listing.text`,
    /// in the repositories that match `pattern`, or in all if it is empty.
    #[boxed]
    pub async fn affected(
        &self,
        principal: &Principal,
        listing: Listing,
        pattern: &str,
        only_in_use: bool,
    ) -> Result<Affected, Error> {
        self.find_affected(principal, listing, pattern, only_in_use, IMAGE_TAGS_MAX)
            .await
    }

    /// Like [`Self::affected`], with all images on one page.
    #[boxed]
    pub async fn all_affected(
        &self,
        principal: &Principal,
        listing: Listing,
        pattern: &str,
        only_in_use: bool,
    ) -> Result<Affected, Error> {
        let listing = listing.with_limit(EXPORT_MAX);
        let found = self.find_affected(principal, listing, pattern, only_in_use, ENTRIES_MAX);
        let affected = found.await?;
        if affected.images.next.is_some() {
            return Err(Error::Invalid(format!(
                "more than {EXPORT_MAX} images are affected; export fewer repositories at a time"
            )));
        }
        Ok(affected)
    }

    async fn find_affected(
        &self,
        principal: &Principal,
        listing: Listing,
        pattern: &str,
        only_in_use: bool,
        tags_max: usize,
    ) -> Result<Affected, Error> {
        let text = text::normalize(&listing.text)?;
        let resources = self.metadata.resources()?;
        let search = Search {
            query: scans::Query::new(&text),
            scope: Scope::new(principal, pattern, only_in_use, self.updates.clone())?
                .with_projects(&resources),
            tags_max,
        };
        let mut affected = self.read(move |view| search.run(view, &listing)).await?;
        if affected.images.total == 0 {
            text::check_unmatched(&text)?;
        }
        let images = &mut affected.images.items;
        let sources = Vec::from_iter(images.iter_mut().map(|it| std::mem::take(&mut it.source)));
        let platforms = Box::pin(self.resolve_platforms(&sources)).await;
        for (image, platform) in images.iter_mut().zip(platforms) {
            image.platform = platform;
        }
        Ok(affected)
    }
}

impl Search {
    fn run(&self, view: &dyn View, listing: &Listing) -> Result<Affected, Fault> {
        let (mut selection, mut coverage) = (Selection::new(listing), Coverage::default());
        let database_unix_ms = self.scope.for_each(view, false, |image| {
            let mut own = image.coverage();
            if let Some(verdict) = image.verdict {
                let is_affected = self.query.search(verdict).is_some();
                if is_affected {
                    selection.offer(0, &[image.repository, image.digest].join(" "));
                }
                // Verdicts that release 0.3 stored know neither aliases nor packages.
                if verdict.kind.is_empty() && !self.query.is_cve() {
                    own.outdated = 1;
                } else {
                    own.unsearchable = (!is_affected && self.lacks_names(verdict)).into();
                }
            }
            coverage.add(own);
        })?;
        coverage.not_stored = not_stored(view, &self.scope)?;
        if self.scope.only_in_use {
            coverage.incomplete_sources = incomplete_sources(view)?;
        }
        let images = selection.finish(|_, name| {
            let (repository, digest) = name.split_once(' ').unwrap_or_default();
            self.load(view, repository, digest)
        })?;
        Ok(Affected {
            is_unknown_name: images.total == 0 && !self.query.is_cve(),
            images,
            unscanned: coverage.unscanned,
            coverage,
            database_unix_ms,
        })
    }

    /// Returns whether a finding of the verdict could be what is searched for, under another name.
    fn lacks_names(&self, verdict: &Summary) -> bool {
        if self.query.is_cve() {
            let mut parts = verdict.others.windows(SUSE_ADVISORY.len());
            return parts.any(|it| it == SUSE_ADVISORY.as_bytes());
        }
        !verdict.has_sources && !verdict.packages.is_empty()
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
            let found = view.keys(&prefix, &[], self.tags_max - tags.len())?;
            tags.extend(found.iter().map(|key| keys::last_part(key)));
            if tags.len() == self.tags_max {
                break;
            }
        }
        let users = scans::workloads(view, repository, digest)?;
        let users = roadstead_registry::in_use::visible(principal, repository, users);
        let may = |action| principal.may(action, repository);
        let is_shown = may(Action::Push) || may(Action::Delete);
        let usage = |(source, image): (String, InUseImage)| Usage {
            source,
            workloads: image.workloads,
        };
        Ok(Some(AffectedImage {
            repository: repository.to_owned(),
            digest: digest.to_owned(),
            platform: None,
            source: Source::of(view, repository, digest)?,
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
