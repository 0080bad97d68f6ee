//! Images that the registry never removes by itself: those in use, and those restored recently.

use std::collections::BTreeSet;

use roadstead_proto::media_type::{DOCKER_MANIFEST, OCI_IMAGE_MANIFEST};
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{Activity, InUseImage};

use crate::limits::IMAGE_PARTS_MAX;
use crate::metadata::view::ViewExt;
use crate::metadata::{Fault, View, activity, in_use, keys, read, trash};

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
    users.sort_by(|a, b| a.0.cmp(&b.0));
    users.dedup_by(|later, first| {
        let is_same = later.0 == first.0;
        if is_same {
            later
                .1
                .workloads
                .retain(|it| !first.1.workloads.contains(it));
            first.1.workloads.append(&mut later.1.workloads);
        }
        is_same
    });
    Ok(users)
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
