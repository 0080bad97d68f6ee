//! Finds the entries of the trash that belong to an image in use.

use std::collections::BTreeSet;

use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::media_type::{DOCKER_MANIFEST, OCI_IMAGE_MANIFEST};
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{TrashEntry, TrashRecord};

use super::read::{self as trash, Unit};
use super::{plan, rows};
use crate::image::reachable;
use crate::metadata::limits::ROWS_PER_SCAN;
use crate::metadata::policies::in_use;
use crate::metadata::state::keys::trash as keys;
use crate::metadata::state::view::ViewExt;
use crate::metadata::state::{keys as live, read};
use crate::metadata::{Fault, View};

/// How an entry of the trash is in use.
#[derive(Debug, Clone, Default)]
pub struct Use {
    /// The sources that report its image.
    pub sources: BTreeSet<String>,
    /// Whether the registry removed the image by itself, and so may bring it back.
    pub was_automatic: bool,
    /// Whether it comes back with an index in the trash.
    pub is_part: bool,
}

/// Returns how an entry is in use, if it is. Attachments are kept and restored with their subject.
pub fn use_of(view: &dyn View, entry: &TrashEntry) -> Result<Option<Use>, Fault> {
    let TrashEntry {
        repository,
        tag,
        digest,
        ..
    } = entry;
    if digest.is_empty() || view.has(&live::tag(repository, tag))? {
        return Ok(None);
    }
    let (mut found, name) = (Use::default(), format!("{repository}:{tag}"));
    // A person may remove a tag of a running image, unless a workload names that tag.
    let needs_name =
        !is_automatic(entry.record.as_ref()) && view.has(&live::manifest(repository, digest))?;
    let mut indexes = Vec::new();
    if tag.is_empty() {
        indexes = reachable(vec![digest.clone()], |it| parents(view, repository, it))?;
        indexes.retain(|it| it != digest);
    }
    let roots = indexes.iter().chain([digest]).cloned().collect();
    for part in reachable(roots, |it| children(view, repository, it))? {
        for (source, image) in in_use::users(view, repository, &part)? {
            if !needs_name || image.tags.contains(&name) {
                found.sources.insert(source);
            }
        }
    }
    if found.sources.is_empty() {
        return Ok(None);
    }
    found.is_part = !indexes.is_empty() && !view.any(&live::references(repository, digest))?;
    let is_deleted =
        view.any(&keys::deletions(repository))? && read::repository(view, repository)?.is_none();
    let unit = Unit::read(view, repository, digest, None)?;
    let mut records = unit
        .manifests
        .iter()
        .map(|(_, row)| &row.record)
        .chain([&entry.record]);
    found.was_automatic = !is_deleted && records.all(|it| is_automatic(it.as_ref()));
    Ok(Some(found))
}

/// Returns whether the registry removed an image by itself, and an awaited report may name it.
/// Attachments are kept with their subject, because a renewal would hide that one was revoked earlier.
pub fn may_be_used(
    view: &dyn View,
    entry: &TrashEntry,
    awaited: &in_use::Awaited,
) -> Result<bool, Fault> {
    let record = entry.record.as_ref();
    let is_replicated = record.is_some_and(|it| it.cause() == Cause::Replication);
    Ok((is_replicated || is_automatic(record))
        && awaited.covers(&entry.repository)
        && !is_attachment_tag(&entry.tag)
        && trash::manifest(view, &entry.repository, &entry.digest)?
            .is_none_or(|row| rows::subject(&row).is_empty()))
}

fn is_automatic(record: Option<&TrashRecord>) -> bool {
    matches!(
        record.map(TrashRecord::cause),
        Some(Cause::Retention | Cause::UntaggedExpiry | Cause::CacheEviction)
    )
}

/// Returns the indexes that contain a manifest, in the trash or not.
fn parents(view: &dyn View, repository: &str, digest: &str) -> Result<Vec<String>, Fault> {
    let mut found = view.keys(&keys::holders(repository, digest), &[], ROWS_PER_SCAN)?;
    found.extend(view.keys(&live::references(repository, digest), &[], ROWS_PER_SCAN)?);
    Ok(found
        .iter()
        .map(|key| live::last_part(key))
        .filter(|it| it.contains(':'))
        .collect())
}

fn children(view: &dyn View, repository: &str, digest: &str) -> Result<Vec<String>, Fault> {
    if let Some(row) = trash::manifest(view, repository, digest)? {
        return Ok(rows::children(&row).cloned().collect());
    }
    let row = read::manifest(view, repository, digest)?;
    if row.is_none_or(|it| matches!(&*it.media_type, OCI_IMAGE_MANIFEST | DOCKER_MANIFEST)) {
        return Ok(Vec::new());
    }
    Ok(view
        .row(&live::contents(repository, digest))?
        .unwrap_or_default()
        .digests)
}

/// Returns the digest with which a tag was last removed.
pub fn removed_tag(view: &dyn View, repository: &str, tag: &str) -> Result<Option<String>, Fault> {
    Ok(plan::values(view, repository, tag)?.pop())
}

/// Returns the repositories that have tags in the trash, including deleted ones.
pub fn tagged_repositories(view: &dyn View) -> Result<Vec<String>, Fault> {
    let (tags, mut names) = (keys::all_tags(), Vec::<String>::new());
    loop {
        // No name continues with this byte, so the scan skips the other tags of the last repository.
        let from = names.last().map(|last| tags.at(&format!("{last}\u{1}")));
        let found = view.keys(&tags, &from.unwrap_or_default(), 1)?;
        match found.first().and_then(|key| live::split(key)) {
            Some([_, repository, _, _]) => names.push(repository.to_owned()),
            None => return Ok(names),
        }
    }
}
