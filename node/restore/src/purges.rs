//! The purged images that a restore brings back. They may contain a leaked secret.

use std::collections::BTreeSet;

use roadstead_cluster::metadata::recovery::trash;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{events, read};
use roadstead_maintenance::gc::PURGING_USER;

use crate::history::each_event;

/// Describes each image that `restored` has and `latest` lacks, in the repositories that were purged
/// in between. The audit log does not say which of them a purge removed.
pub(crate) fn undone(latest: &dyn View, restored: &dyn View) -> Result<Vec<String>, Fault> {
    let mut lines = Vec::new();
    for repository in purged_repositories(latest, restored)? {
        let remaining = manifests(latest, &repository)?;
        for digest in manifests(restored, &repository)?.difference(&remaining) {
            let tags = restored.keys(&keys::tags_of(&repository, digest), &[], 1)?;
            let place = match tags.first() {
                Some(key) => format!("as {repository}:{}", keys::last_part(key)),
                None if read::manifest(restored, &repository, digest)?.is_some() => {
                    "untagged".to_owned()
                }
                None => "in the trash".to_owned(),
            };
            lines.push(format!(
                "{repository}@{digest} may have been purged, and comes back {place}"
            ));
        }
    }
    Ok(lines)
}

fn purged_repositories(latest: &dyn View, restored: &dyn View) -> Result<BTreeSet<String>, Fault> {
    let mut repositories = BTreeSet::new();
    each_event(latest, restored, |event| {
        let is_routine = event
            .caller
            .as_ref()
            .is_some_and(|it| it.user == PURGING_USER);
        if events::is_purge(&event) && !is_routine {
            repositories.insert(event.repository);
        }
    })?;
    Ok(repositories)
}

/// Returns the digests in a repository and in its trash.
fn manifests(view: &dyn View, repository: &str) -> Result<BTreeSet<String>, Fault> {
    let live = view.keys(&keys::manifests(repository), &[], usize::MAX)?;
    let mut digests = BTreeSet::from_iter(live.iter().map(|key| keys::last_part(key)));
    digests.extend(trash::digests_beginning(view, repository, "", usize::MAX)?);
    Ok(digests)
}
