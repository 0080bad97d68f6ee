//! Images that the registry never removes by itself: those in use, and those restored recently.

use std::collections::BTreeSet;

use roadstead_proto::media_type::{DOCKER_MANIFEST, OCI_IMAGE_MANIFEST};
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{Activity, InUseImage};

use crate::limits::IMAGE_PARTS_MAX;
use crate::metadata::content::activity;
use crate::metadata::limits::ROWS_PER_SCAN;
use crate::metadata::policies::in_use;
use crate::metadata::policies::retention::attached_to;
use crate::metadata::recovery::trash;
use crate::metadata::state::view::ViewExt;
use crate::metadata::state::{keys, read};
use crate::metadata::{Fault, View};

/// Returns whether a manifest was restored less than one trash period ago.
pub(super) fn is_restored<V: View + ?Sized>(view: &V, activity: &Activity) -> Result<bool, Fault> {
    if activity.restored_at_ms == 0 {
        return Ok(false);
    }
    let period_ms = trash::period_ms(&read::settings(view)?.unwrap_or_default());
    Ok(read::now_ms(view)? < activity.restored_at_ms.saturating_add(period_ms))
}

/// Returns the sources that run a manifest or one of its platforms, with their workloads.
pub fn users<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Vec<(String, InUseImage)>, Fault> {
    let mut users = Vec::new();
    if !in_use::has_sources(view)? {
        return Ok(users);
    }
    let (mut pending, mut visited) = (vec![digest.to_owned()], BTreeSet::new());
    while visited.len() < IMAGE_PARTS_MAX
        && let Some(digest) = pending.pop()
    {
        if !visited.insert(digest.clone()) {
            continue;
        }
        let Some(row) = view.row(&keys::manifest(repository, &digest))? else {
            continue;
        };
        users.extend(in_use::users(view, repository, &digest)?);
        if !matches!(&*row.media_type, OCI_IMAGE_MANIFEST | DOCKER_MANIFEST) {
            pending.extend(
                view.row(&keys::contents(repository, &digest))?
                    .unwrap_or_default()
                    .digests,
            );
        }
    }
    Ok(in_use::by_source(users))
}

/// Returns whether an image is in use or was restored recently.
pub fn is_protected<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<bool, Fault> {
    is_protected_from(view, repository, digest, Cause::Retention)
}

/// Like [`is_protected`], but an operator may delete again what was just restored.
pub(crate) fn is_protected_from<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
    cause: Cause,
) -> Result<bool, Fault> {
    Ok(
        cause != Cause::Request && is_restored(view, &activity::of(view, repository, digest)?)?
            || !users(view, repository, digest)?.is_empty(),
    )
}

/// Returns whether a manifest is a platform or an attachment, at any depth, of an image in use.
pub fn belongs_to_used(view: &dyn View, repository: &str, digest: &str) -> Result<bool, Fault> {
    for owner in owners(view, repository, digest)? {
        if !users(view, repository, &owner)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns a manifest and those of which it is a platform or an attachment, at any depth.
pub fn owners(view: &dyn View, repository: &str, digest: &str) -> Result<Vec<String>, Fault> {
    let owners = |digest: &str| {
        let names = |prefix| {
            Ok(view
                .keys(&prefix, &[], ROWS_PER_SCAN)?
                .into_iter()
                .map(|key| keys::last_part(&key)))
        };
        let mut owners = Vec::from_iter(names(keys::references(repository, digest))?);
        owners
            .extend(names(keys::tags_of(repository, digest))?.filter_map(|tag| attached_to(&tag)));
        owners.extend(
            read::manifest(view, repository, digest)?
                .map(|row| row.subject)
                .filter(|it| !it.is_empty()),
        );
        Ok(owners)
    };
    reachable(vec![digest.to_owned()], owners)
}

/// Returns `pending` and the digests to which `next` leads from them, up to the size of an image.
pub(crate) fn reachable(
    mut pending: Vec<String>,
    next: impl Fn(&str) -> Result<Vec<String>, Fault>,
) -> Result<Vec<String>, Fault> {
    let mut visited = BTreeSet::new();
    while visited.len() < IMAGE_PARTS_MAX
        && let Some(digest) = pending.pop()
    {
        if !visited.contains(&digest) {
            pending.extend(next(&digest)?);
            visited.insert(digest);
        }
    }
    Ok(visited.into_iter().collect())
}
