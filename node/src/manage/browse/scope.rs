//! The images that a question about vulnerabilities covers, and how far their verdicts can be
//! trusted. No answer is given without the latter.

use std::collections::BTreeSet;

use foldhash::fast::RandomState;
use roadstead_cluster::metadata::level;
use roadstead_cluster::metadata::view::ViewExt;
use roadstead_cluster::metadata::{Fault, Table, View, keys};
use roadstead_cluster::scans::State;
use roadstead_cluster::{in_use, read, scans};
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::scans::Summary;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::limits::USE_LOOKUPS_MAX;
use super::{Error, present, walk_within};
use crate::auth::Principal;
use crate::base::format::count;
use crate::config::Action;

pub(super) type HashMap<K, V> = std::collections::HashMap<K, V, RandomState>;

/// How many images an answer covers, and for how many it may be wrong.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct Coverage {
    /// Each platform of an index counts as one image, in each repository that has it.
    pub(crate) images: u64,
    /// Images without a verdict, because their scan waits, has failed or is impossible.
    pub(crate) unscanned: u64,
    /// Images that a scanner has not checked against its current database.
    pub(crate) outdated: u64,
    /// Images whose operating system is past its end of life, or unknown to the scanner.
    pub(crate) unsupported: u64,
}

impl Coverage {
    pub(super) fn add(&mut self, image: &Image<'_>) {
        self.images += 1;
        self.unscanned += u64::from(image.verdict.is_none());
        self.outdated += u64::from(image.is_outdated);
        self.unsupported += u64::from(
            image
                .verdict
                .is_some_and(|it| !it.unsupported_os.is_empty()),
        );
    }

    /// Names each group of images that may have more findings than the answer shows.
    pub(crate) fn doubts(&self) -> Vec<String> {
        let groups = [
            (self.unscanned, "not scanned"),
            (self.outdated, "not checked against the current database"),
            (self.unsupported, "on an unsupported operating system"),
        ];
        let groups = groups.into_iter().filter(|it| it.0 > 0);
        let describe =
            |(images, what)| format!("{what}, and possibly affected: {}", count(images, "image"));
        groups.map(describe).collect()
    }
}

pub(super) struct Image<'a> {
    pub(super) repository: &'a str,
    pub(super) digest: &'a str,
    /// The union of its verdicts.
    pub(super) verdict: Option<&'a Summary>,
    pub(super) is_outdated: bool,
    pub(super) is_in_use: bool,
}

/// The images that a principal can pull, narrowed by a request.
pub(super) struct Scope {
    pub(super) principal: Principal,
    pattern: Option<RepositoryGlob>,
    only_in_use: bool,
}

impl Scope {
    /// An empty `pattern` selects all repositories.
    pub(super) fn new(
        principal: &Principal,
        pattern: &str,
        only_in_use: bool,
    ) -> Result<Self, Error> {
        let pattern = present(pattern.trim())
            .map(str::parse::<RepositoryGlob>)
            .transpose();
        Ok(Self {
            principal: principal.clone(),
            pattern: pattern.map_err(|error| Error::Invalid(error.to_string()))?,
            only_in_use,
        })
    }

    fn selects(&self, repository: &str) -> bool {
        self.pattern
            .as_ref()
            .is_none_or(|it| it.matches(repository))
            && self.principal.may(Action::Pull, repository)
    }

    /// Returns the digests of the running images of each repository. There are far fewer reported
    /// digests than images, so it starts from those.
    fn running(&self, view: &dyn View) -> Result<HashMap<String, BTreeSet<String>>, Fault> {
        let mut running = HashMap::<_, BTreeSet<_>>::default();
        for (name, source) in in_use::sources(view)? {
            let mut digests = Vec::new();
            in_use::for_each_image(view, &name, |digest, _| digests.push(digest))?;
            for digest in digests {
                for key in view.keys(&keys::holders_of_manifest(&digest), &[], usize::MAX)? {
                    let repository = keys::last_part(&key);
                    if in_use::covers(&source, &repository) && self.selects(&repository) {
                        let platforms = scans::platforms(view, &repository, &digest)?;
                        running.entry(repository).or_default().extend(platforms);
                    }
                }
            }
        }
        Ok(running)
    }

    /// Visits each image, and returns when the oldest of the current databases was built. Running
    /// images are marked only if `marks_running` is set, or if no others are selected.
    pub(super) fn for_each(
        &self,
        view: &dyn View,
        marks_running: bool,
        mut visit: impl FnMut(Image<'_>),
    ) -> Result<Option<u64>, Fault> {
        let pattern = self.pattern.as_ref().map_or("**", RepositoryGlob::as_str);
        let reach = self.principal.reach(Action::Pull).within(pattern);
        let mut running = (!marks_running && !self.only_in_use).then(HashMap::default);
        let mut lookups = 0;
        let (mut current, mut is_visible) = (String::new(), false);
        // Returns whether a selected image is in use.
        let mut select = |repository: &str, digest: &str| -> Result<Option<bool>, Fault> {
            if repository != current {
                repository.clone_into(&mut current);
                is_visible =
                    self.selects(repository) && read::repository(view, repository)?.is_some();
            }
            if !is_visible {
                return Ok(None);
            }
            // The reports of all sources are read only for an answer that covers many images.
            lookups += 1;
            if running.is_none() && lookups > USE_LOOKUPS_MAX {
                running = Some(self.running(view)?);
            }
            let is_in_use = match &running {
                Some(running) => (running.get(repository)).is_some_and(|it| it.contains(digest)),
                None => !scans::workloads(view, repository, digest)?.is_empty(),
            };
            Ok((is_in_use || !self.only_in_use).then_some(is_in_use))
        };
        let queue = scans::status(view)?;
        let is_complete = queue.as_ref().is_some_and(|it| it.sweep.is_none())
            && read::feature_level(view)? >= level::SHARED_SCANS;
        let queue = queue.unwrap_or_default();
        scans::for_each_scan_in(view, &reach, |repository, digest, row| {
            let Some(is_in_use) = select(repository, digest)? else {
                return Ok(());
            };
            let verdict = scans::union(&row);
            if verdict.as_ref().is_none_or(|it| !it.is_not_image) {
                visit(Image {
                    repository,
                    digest,
                    verdict: verdict.as_deref(),
                    is_outdated: scans::is_outdated(&queue, &row),
                    is_in_use,
                });
            }
            Ok(())
        })?;
        // Images have no row until a sweep reaches them. Below level 4, unscannable ones get none.
        if !is_complete {
            walk_within(
                view,
                &reach,
                (Table::Manifests, &[]),
                |[repository, digest], _| {
                    if let Some(is_in_use) = select(repository, digest)?
                        && scans::scan(view, repository, digest)?.is_none()
                        && scans::state(view, repository, digest)? != State::NotScannable
                    {
                        visit(Image {
                            repository,
                            digest,
                            verdict: None,
                            is_outdated: false,
                            is_in_use,
                        });
                    }
                    Ok(())
                },
            )?;
        }
        Ok(queue.databases.values().map(|it| it.built_unix_ms).min())
    }
}
