//! The images that a question about vulnerabilities covers, and how far their verdicts can be
//! trusted. No answer is given without the latter.

use foldhash::fast::RandomState;
use roadstead_auth::Principal;
use roadstead_base::format::count;
use roadstead_cluster::metadata::{Fault, Table, View};
use roadstead_cluster::resources::{Snapshot, is_within};
use roadstead_cluster::scans::State;
use roadstead_cluster::{read, scans};
use roadstead_config::Action;
use roadstead_gate::scan_queue::Updates;
use roadstead_gate::scan_queue::health::oldest_trusted_unix_ms;
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::scans::Summary;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::running::{Reported, Running};
use crate::browse::{Error, present, walk_within};

pub(crate) type HashMap<K, V> = std::collections::HashMap<K, V, RandomState>;

/// How many images an answer covers, and for how many it may be wrong.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Coverage {
    /// Each platform of an index counts as one image, in each repository that has it.
    pub images: u64,
    /// Images without a verdict, because their scan waits, has failed or is impossible.
    pub unscanned: u64,
    /// Images that a scanner has not checked against its current database.
    pub outdated: u64,
    /// Images whose operating system is past its end of life, or unknown to the scanner.
    pub unsupported: u64,
    /// Images in which the scanner skipped a package, or found none of their operating system.
    #[serde(default)]
    pub without_packages: u64,
    /// Images that run, but that the selected repositories do not have with every platform.
    #[serde(default)]
    pub not_stored: u64,
    /// Images whose verdict is from the current database, if that is more than 14 days old.
    #[serde(default)]
    pub old_database: u64,
    /// Images whose verdict lacks the source packages or the CVEs that a search would need.
    #[serde(default)]
    pub unsearchable: u64,
    /// Among the images in use, the sources that are silent, have left out workloads or list tags.
    #[serde(default)]
    pub incomplete_sources: u64,
}

impl Coverage {
    fn counters(&mut self) -> [&mut u64; 8] {
        [
            &mut self.images,
            &mut self.unscanned,
            &mut self.outdated,
            &mut self.unsupported,
            &mut self.without_packages,
            &mut self.not_stored,
            &mut self.old_database,
            &mut self.unsearchable,
        ]
    }

    pub(crate) fn add(&mut self, mut other: Self) {
        for (own, added) in self.counters().into_iter().zip(other.counters()) {
            *own += *added;
        }
    }

    /// Adds another platform or copy of the one image that this describes.
    pub(crate) fn merge(&mut self, mut other: Self) {
        for (own, other) in self.counters().into_iter().zip(other.counters()) {
            *own = (*own).max(*other);
        }
    }

    /// Returns whether the request selected nothing.
    pub fn is_empty(&self) -> bool {
        self.images == 0 && self.not_stored == 0 && self.incomplete_sources == 0
    }

    /// Like [`Self::doubts`], without the three groups that a page shows as figures.
    pub fn further_doubts(&self) -> Vec<String> {
        let further = Self {
            unscanned: 0,
            outdated: 0,
            unsupported: 0,
            ..self.clone()
        };
        further.doubts()
    }

    /// Names each group of images that may have more findings than the answer shows.
    pub fn doubts(&self) -> Vec<String> {
        let groups = [
            (self.unscanned, "not scanned"),
            (
                self.not_stored,
                "running but not stored here with every platform",
            ),
            (self.outdated, "not checked against the current database"),
            (self.old_database, "checked against an old database"),
            (self.unsupported, "on an unsupported operating system"),
            (self.without_packages, "with unknown or unchecked packages"),
            (
                self.unsearchable,
                "scanned without recording source packages or an advisory's CVEs",
            ),
        ];
        let groups = groups.into_iter().filter(|it| it.0 > 0);
        let describe =
            |(images, what)| format!("{what}, and possibly affected: {}", count(images, "image"));
        let sources = present(self.incomplete_sources).map(|it| {
            let sources = count(it, "in-use source");
            format!("other images may be running: {sources} without a current, complete report of digests")
        });
        groups.map(describe).chain(sources).collect()
    }
}

pub(crate) struct Image<'a> {
    pub(crate) repository: &'a str,
    pub(crate) digest: &'a str,
    /// The union of its verdicts.
    pub(crate) verdict: Option<&'a Summary>,
    pub(crate) is_outdated: bool,
    has_old_database: bool,
    pub(crate) running_as: Option<Reported>,
}

impl Image<'_> {
    pub(crate) fn coverage(&self) -> Coverage {
        let has = |holds: fn(&Summary) -> bool| u64::from(self.verdict.is_some_and(holds));
        Coverage {
            images: 1,
            unscanned: self.verdict.is_none().into(),
            outdated: self.is_outdated.into(),
            unsupported: has(|it| !it.unsupported_os.is_empty()),
            without_packages: has(|it| it.lacks_packages),
            old_database: (self.has_old_database && !self.is_outdated).into(),
            ..Coverage::default()
        }
    }
}

/// The images that a principal can pull, narrowed by a request.
pub(crate) struct Scope {
    pub(crate) principal: Principal,
    pattern: Option<RepositoryGlob>,
    /// Whether the pattern is the name of a project, and so selects all of its repositories.
    is_project: bool,
    pub(crate) only_in_use: bool,
    updates: Updates,
}

impl Scope {
    /// An empty `pattern` selects all repositories.
    pub(crate) fn new(
        principal: &Principal,
        pattern: &str,
        only_in_use: bool,
        updates: Updates,
    ) -> Result<Self, Error> {
        let pattern = present(pattern.trim())
            .map(str::parse::<RepositoryGlob>)
            .transpose();
        Ok(Self {
            principal: principal.clone(),
            pattern: pattern.map_err(|error| Error::Invalid(error.to_string()))?,
            is_project: false,
            only_in_use,
            updates,
        })
    }

    /// Lets the name of a project select all of its repositories.
    pub(crate) fn with_projects(mut self, resources: &Snapshot) -> Self {
        let name = self.pattern.as_ref().map(RepositoryGlob::as_str);
        self.is_project = name.is_some_and(|name| resources.project(name).is_some());
        self
    }

    pub(crate) fn has_pattern(&self) -> bool {
        self.pattern.is_some()
    }

    pub(crate) fn selects(&self, repository: &str) -> bool {
        self.matches(repository) && self.principal.may(Action::Pull, repository)
    }

    fn matches(&self, repository: &str) -> bool {
        let matches = |pattern: &RepositoryGlob| match self.is_project {
            true => is_within(repository, pattern.as_str()),
            false => pattern.matches(repository),
        };
        self.pattern.as_ref().is_none_or(matches)
    }

    /// Visits each image, and returns when the oldest of the current databases was built. Running
    /// images are marked only if `marks_running` is set, or if no others are selected.
    pub(crate) fn for_each(
        &self,
        view: &dyn View,
        marks_running: bool,
        mut visit: impl FnMut(Image<'_>),
    ) -> Result<Option<u64>, Fault> {
        let pattern = self.pattern.as_ref().map_or("**", RepositoryGlob::as_str);
        let below = if self.is_project { "*" } else { "" };
        let reach = self.principal.reach(Action::Pull);
        let reach = reach.within(&format!("{pattern}{below}"));
        let mut running = match marks_running || self.only_in_use {
            true if reach.is_everything() => Some(Running::all(view)?),
            is_needed => is_needed.then(Running::default),
        };
        let sieve = self.principal.sieve(Action::Pull);
        let (mut current, mut is_visible) = (String::new(), false);
        // Returns what a selected image runs as.
        let mut select = |repository: &str, digest: &str| -> Result<Option<_>, Fault> {
            if repository != current {
                repository.clone_into(&mut current);
                is_visible = self.matches(repository)
                    && sieve.may(repository)
                    && read::repository(view, repository)?.is_some();
            }
            if !is_visible {
                return Ok(None);
            }
            let running_as = match &mut running {
                Some(running) => running.find(view, repository, digest)?,
                None => None,
            };
            Ok((running_as.is_some() || !self.only_in_use).then_some(running_as))
        };
        let queue = scans::status(view)?;
        let is_complete = queue.as_ref().is_some_and(|it| it.sweep.is_none());
        let queue = queue.unwrap_or_default();
        let awaits_update = self.updates.are_pending(view)?;
        let oldest = oldest_trusted_unix_ms(&queue);
        scans::for_each_scan_in(view, &reach, |repository, digest, row| {
            let Some(running_as) = select(repository, digest)? else {
                return Ok(());
            };
            let verdict = scans::union(&row);
            if verdict.as_ref().is_none_or(|it| !it.is_not_image) {
                visit(Image {
                    repository,
                    digest,
                    verdict: verdict.as_deref(),
                    is_outdated: scans::is_outdated(&queue, &row)
                        || awaits_update && verdict.is_some(),
                    has_old_database: verdict
                        .as_ref()
                        .is_some_and(|it| it.database_unix_ms < oldest),
                    running_as,
                });
            }
            Ok(())
        })?;
        // Images have no row until a sweep reaches them.
        if !is_complete {
            walk_within(
                view,
                &reach,
                (Table::Manifests, &[]),
                |[repository, digest], _| {
                    if let Some(running_as) = select(repository, digest)?
                        && scans::scan(view, repository, digest)?.is_none()
                        && scans::state(view, repository, digest)? != State::NotScannable
                    {
                        visit(Image {
                            repository,
                            digest,
                            verdict: None,
                            is_outdated: false,
                            has_old_database: false,
                            running_as,
                        });
                    }
                    Ok(())
                },
            )?;
        }
        Ok(queue.databases.values().map(|it| it.built_unix_ms).min())
    }
}
