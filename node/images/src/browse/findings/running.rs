//! Which of the images that a question about vulnerabilities covers are running.

use std::collections::BTreeSet;
use std::rc::Rc;

use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{in_use, scans, unix_ms};
use roadstead_config::Action;
use roadstead_gate::missing_platforms;
use roadstead_proto::rpc::state::{InUseImage, InUseSource};

use super::scope::{HashMap, Scope};
use crate::browse::limits::USE_LOOKUPS_MAX;

/// The digest that a source reports. All platforms and copies of one image have the same.
pub(crate) type Reported = Rc<str>;

/// The repositories in which a manifest runs, and as what.
type Uses = HashMap<String, (Reported, BTreeSet<String>)>;

/// Looks up images one by one, and reads all reports only for an answer that covers many images.
#[derive(Default)]
pub(crate) struct Running {
    lookups: usize,
    all: Option<Uses>,
}

impl Running {
    /// Skips the single lookups, for an answer that covers the whole registry.
    pub(crate) fn all(view: &dyn View) -> Result<Self, Fault> {
        Ok(Self {
            lookups: 0,
            all: Some(uses(view)?),
        })
    }

    /// Returns the outermost reported digest that leads to a manifest.
    pub(crate) fn find(
        &mut self,
        view: &dyn View,
        repository: &str,
        digest: &str,
    ) -> Result<Option<Reported>, Fault> {
        self.lookups += 1;
        if self.all.is_none() && self.lookups > USE_LOOKUPS_MAX {
            self.all = Some(uses(view)?);
        }
        if let Some(all) = &self.all {
            let found = all.get(digest).filter(|it| it.1.contains(repository));
            return Ok(found.map(|it| Rc::clone(&it.0)));
        }
        for digest in scans::with_indexes(view, repository, digest)?.iter().rev() {
            if !in_use::users(view, repository, digest)?.is_empty() {
                return Ok(Some(digest.as_str().into()));
            }
        }
        Ok(None)
    }
}

/// Returns the repositories that have a manifest, and to which a source's reports apply.
fn holders(view: &dyn View, source: &InUseSource, digest: &str) -> Result<Vec<String>, Fault> {
    let keys = view.keys(&keys::holders_of_manifest(digest), &[], usize::MAX)?;
    let names = keys.iter().map(|key| keys::last_part(key));
    Ok(names.filter(|it| in_use::covers(source, it)).collect())
}

fn uses(view: &dyn View) -> Result<Uses, Fault> {
    let mut uses = Uses::default();
    for (name, source) in in_use::sources(view)? {
        let mut digests = Vec::new();
        in_use::for_each_image(view, &name, |digest, _| digests.push(digest))?;
        for digest in digests {
            let (reported, mut platforms) = (Reported::from(digest.as_str()), Vec::new());
            for repository in holders(view, &source, &digest)? {
                // Only an index can lead to other manifests in another repository.
                if platforms != [digest.as_str()] {
                    platforms = scans::platforms(view, &repository, &digest)?;
                }
                for platform in &platforms {
                    let known = uses.entry(platform.clone()).or_default();
                    if known.0.is_empty() || *platform != digest {
                        known.0 = Rc::clone(&reported);
                    }
                    known.1.insert(repository.clone());
                }
            }
        }
    }
    Ok(uses)
}

/// Counts the sources that may run images which their last report does not name.
pub(crate) fn incomplete_sources(view: &dyn View) -> Result<u64, Fault> {
    let mut count = 0;
    for (name, source) in in_use::sources(view)? {
        count += u64::from(in_use::is_incomplete(&source, unix_ms()) || lists_tags(view, &name)?);
    }
    Ok(count)
}

/// Returns whether a source sends a plain list with tags, which may have moved since they were pulled.
fn lists_tags(view: &dyn View, source: &str) -> Result<bool, Fault> {
    let mut has_tags = false;
    in_use::for_each_image(view, source, |_, image| {
        has_tags |= !image.tags.is_empty() && !image.is_pending && image.workloads.is_empty();
    })?;
    Ok(has_tags)
}

/// A source does not say which platform it runs, so an index needs all of them.
fn is_whole(view: &dyn View, repository: &str, digest: &str) -> Result<bool, Fault> {
    let platforms = scans::platforms(view, repository, digest)?;
    Ok(platforms == [digest]
        || !platforms.is_empty() && missing_platforms(view, repository, digest)?.is_empty())
}

/// Counts the images that run, but that the scope does not have with every platform. One that has
/// not started counts only if it is absent, because a cache fetches a platform on its first pull.
pub(crate) fn not_stored(view: &dyn View, scope: &Scope) -> Result<u64, Fault> {
    let (mut absent, mut unresolved, principal) = (BTreeSet::new(), 0, &scope.principal);
    for (name, source) in in_use::sources(view)? {
        // An image that names no repository here could be anyone's.
        let mut patterns = source.repositories.iter();
        let sees_all = principal.reach(Action::Pull).is_everything()
            || patterns.all(|it| principal.may(Action::Pull, it));
        unresolved += source.unresolved * u64::from(sees_all);
        let mut candidates = Vec::new();
        in_use::for_each_image(view, &name, |digest, image| {
            let is_named = repositories(&image).any(|it| scope.selects(it));
            let may_match = !scope.has_pattern() || repositories(&image).next().is_none();
            if is_named || sees_all && may_match {
                candidates.push((digest, is_named, image.is_pending));
            }
        })?;
        for (digest, is_named, is_pending) in candidates {
            let mut is_stored = false;
            for holder in holders(view, &source, &digest)? {
                is_stored = is_stored
                    || (!is_named || scope.selects(&holder))
                        && (is_pending || is_whole(view, &holder, &digest)?);
            }
            if !is_stored {
                absent.insert(digest);
            }
        }
    }
    Ok(absent.len() as u64 + unresolved)
}

/// Returns the repositories under which an image was reported.
fn repositories(image: &InUseImage) -> impl Iterator<Item = &str> {
    let tagged = image.tags.iter().filter_map(|it| it.split(':').next());
    image.by_repository.keys().map(String::as_str).chain(tagged)
}
