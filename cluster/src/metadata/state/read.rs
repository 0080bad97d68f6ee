//! Read-only queries of the state.
//!
//! Manifests and repositories that are being deleted read as absent. A query returns a [`Fault`] if
//! the state is unreadable or corrupt.

use bytes::Bytes;
use roadstead_proto::rpc::state::{
    Blob, Manifest, Member, Repository, Robot, Settings, SigningKey, Tag, Upload,
};

use super::keys;
use super::view::{Fault, View, ViewExt};

/// A blob as linked in one repository.
#[derive(Debug, Clone, PartialEq)]
pub struct LinkedBlob {
    /// The blob record, with its size, object key and damage mark.
    pub blob: Blob,
    /// The cluster time at which the link's hold ends, or `None` if a manifest references the blob.
    pub hold_until_ms: Option<u64>,
}

/// A manifest with its digest, as returned in listings.
#[derive(Debug, Clone, PartialEq)]
pub struct NamedManifest {
    /// The manifest's digest.
    pub digest: String,
    /// The manifest's row.
    pub manifest: Manifest,
}

/// One page of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page<T> {
    /// The items, in order.
    pub items: Vec<T>,
    /// Whether more items follow.
    pub has_more: bool,
}

impl<T> Page<T> {
    /// Truncates `items` to `limit`. The caller fetches one extra item to reveal whether more
    /// follow.
    fn truncated(mut items: Vec<T>, limit: usize) -> Self {
        let has_more = items.len() > limit;
        items.truncate(limit);
        Self { items, has_more }
    }
}

/// Returns a repository, if it exists.
pub fn repository<V: View + ?Sized>(view: &V, name: &str) -> Result<Option<Repository>, Fault> {
    Ok(view
        .row(&keys::repository(name))?
        .filter(|row| !row.deleting))
}

/// Returns at most `limit` repository names that follow `last` in ASCII order.
pub fn repositories<V: View + ?Sized>(
    view: &V,
    last: Option<&str>,
    limit: usize,
) -> Result<Page<String>, Fault> {
    let prefix = keys::repositories();
    let mut from = last.map_or_else(Vec::new, |last| keys::after(last.as_bytes()));
    let mut names = Vec::new();
    // Repositories that are being deleted are skipped, so a page may need several scans.
    loop {
        let wanted = limit.saturating_add(1).saturating_sub(names.len());
        let rows = view.rows(&prefix, &from, wanted)?;
        let is_last = rows.len() < wanted;
        if let Some((key, _)) = rows.last() {
            from = keys::after(key);
        }
        let present = rows.into_iter().filter(|(_, row)| !row.deleting);
        names.extend(present.map(|(key, _)| keys::last_part(&key)));
        if is_last || names.len() > limit {
            return Ok(Page::truncated(names, limit));
        }
    }
}

/// Returns whether a whole repository is being deleted, in which case it reads as absent and
/// refuses writes. The table that this reads is almost always empty.
pub(in crate::metadata) fn is_deleting<V: View + ?Sized>(
    view: &V,
    repository: &str,
) -> Result<bool, Fault> {
    view.has(&keys::deletion(repository, ""))
}

/// Returns at most `limit` tags that follow `last` in ASCII order, or `None` if the repository does
/// not exist.
pub fn tags<V: View + ?Sized>(
    view: &V,
    repository: &str,
    last: Option<&str>,
    limit: usize,
) -> Result<Option<Page<String>>, Fault> {
    if is_deleting(view, repository)? {
        return Ok(None);
    }
    let prefix = keys::tags(repository);
    let from = last.map_or_else(Vec::new, |last| keys::after(&prefix.at(last)));
    let found = view.keys(&prefix, &from, limit.saturating_add(1))?;
    // A repository with tags exists, so its own row is read only if no tag was found.
    if found.is_empty() && !view.has(&keys::repository(repository))? {
        return Ok(None);
    }
    let tags = found.iter().map(|key| keys::last_part(key)).collect();
    Ok(Some(Page::truncated(tags, limit)))
}

/// Returns a tag whose manifest can be pulled. The row includes the manifest's media type and size,
/// so the most frequent request needs no lookup of the manifest's row.
pub fn tag<V: View + ?Sized>(view: &V, repository: &str, tag: &str) -> Result<Option<Tag>, Fault> {
    if is_deleting(view, repository)? {
        return Ok(None);
    }
    let Some(row) = view.row(&keys::tag(repository, tag))? else {
        return Ok(None);
    };
    // A manifest that is being deleted may still have tags that await removal.
    let is_deleting = view.has(&keys::deletion(repository, &row.digest))?;
    Ok((!is_deleting).then_some(row))
}

/// Returns a manifest of a repository.
pub fn manifest<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Option<Manifest>, Fault> {
    if is_deleting(view, repository)? {
        return Ok(None);
    }
    Ok(view
        .row(&keys::manifest(repository, digest))?
        .filter(|row| !row.deleting))
}

/// Returns the body of a manifest, which must exist in the repository.
pub fn manifest_body<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Bytes, Fault> {
    match view.row(&keys::manifest_body(repository, digest))? {
        Some(row) => Ok(row.body),
        None => Err(Fault::Corrupt(format!(
            "manifest {digest} of {repository} has no body"
        ))),
    }
}

/// Returns a blob that is linked in a repository.
pub fn blob<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Option<LinkedBlob>, Fault> {
    if is_deleting(view, repository)? {
        return Ok(None);
    }
    let Some(link) = view.row(&keys::link(repository, digest))? else {
        return Ok(None);
    };
    let blob = linked_blob(view, digest)?;
    let is_referenced = view.any(&keys::references(repository, digest))?;
    let hold_until_ms = (!is_referenced).then_some(link.hold_until_ms);
    Ok(Some(LinkedBlob {
        blob,
        hold_until_ms,
    }))
}

/// Returns the record of a blob that is linked or about to be linked. A missing record is a fault.
pub(in crate::metadata) fn linked_blob<V: View + ?Sized>(
    view: &V,
    digest: &str,
) -> Result<Blob, Fault> {
    let absent = || Fault::Corrupt(format!("{digest} is linked but has no blob record"));
    view.row(&keys::blob(digest))?.ok_or_else(absent)
}

/// Returns at most `limit` repositories that link a blob, in name order.
pub fn holders_of_blob<V: View + ?Sized>(
    view: &V,
    digest: &str,
    limit: usize,
) -> Result<Vec<String>, Fault> {
    let found = view.keys(&keys::holders_of_blob(digest), &[], limit)?;
    Ok(found.iter().map(|key| keys::last_part(key)).collect())
}

/// Returns at most `limit` referrers of `subject` whose digests sort after `last`.
pub fn referrers<V: View + ?Sized>(
    view: &V,
    repository: &str,
    subject: &str,
    last: Option<&str>,
    limit: usize,
) -> Result<Page<NamedManifest>, Fault> {
    let prefix = keys::referrers(repository, subject);
    let mut from = last.map_or_else(Vec::new, |last| keys::after(&prefix.at(last)));
    let mut items = Vec::new();
    // Manifests that are being deleted are skipped, so a page may need several scans.
    loop {
        let wanted = limit.saturating_add(1).saturating_sub(items.len());
        let found = view.keys(&prefix, &from, wanted)?;
        let is_last = found.len() < wanted;
        if let Some(key) = found.last() {
            from = keys::after(key);
        }
        for key in found {
            let digest = keys::last_part(&key);
            if let Some(manifest) = manifest(view, repository, &digest)? {
                items.push(NamedManifest { digest, manifest });
            }
        }
        if is_last || items.len() > limit {
            return Ok(Page::truncated(items, limit));
        }
    }
}

/// Returns an upload in progress.
pub fn upload<V: View + ?Sized>(view: &V, upload: &str) -> Result<Option<Upload>, Fault> {
    view.row(&keys::upload(upload))
}

/// Returns whether there is a record that this upload was committed with this digest.
pub fn is_committed<V: View + ?Sized>(view: &V, upload: &str, digest: &str) -> Result<bool, Fault> {
    view.has(&keys::committed(upload, digest))
}

/// Returns at most `limit` deletions in progress, as pairs of repository and digest. The digest is
/// empty for the deletion of a whole repository.
pub fn deletions<V: View + ?Sized>(view: &V, limit: usize) -> Result<Vec<(String, String)>, Fault> {
    let found = view.keys(&keys::deletions(), &[], limit)?;
    Ok(found
        .iter()
        .filter_map(|key| <[String; 2]>::try_from(keys::parts(key)).ok())
        .map(|[repository, digest]| (repository, digest))
        .collect())
}

/// Returns the cluster-wide settings, or `None` before the cluster is bootstrapped.
pub fn settings<V: View + ?Sized>(view: &V) -> Result<Option<Settings>, Fault> {
    view.row(&keys::settings())
}

/// Returns how long a reclaimed object stays in the store, for downloads in progress and for
/// backups. Returns `None` until a node has set the reading delay.
pub fn reading_delay_ms(settings: &Settings) -> Option<u64> {
    let delay_ms = settings.reading_delay_ms?;
    Some(delay_ms.max(settings.backup_retention_ms))
}

/// Returns a current or removed member.
pub fn member<V: View + ?Sized>(view: &V, node: u64) -> Result<Option<Member>, Fault> {
    view.row(&keys::member(node))
}

/// Returns all current and removed members, ordered by ID.
pub fn members<V: View + ?Sized>(view: &V) -> Result<Vec<(u64, Member)>, Fault> {
    // No limit is needed: a Raft group has a handful of members, and at most dozens of removed
    // ones.
    let rows = view.rows(&keys::members(), &[], usize::MAX)?;
    let numbered = rows.into_iter().map(|(key, member)| {
        let number = keys::split_number(&key);
        let (node, _) = number
            .ok_or_else(|| Fault::Corrupt("a key in table `members` has no node ID".to_owned()))?;
        Ok((node, member))
    });
    numbered.collect()
}

/// Returns the latest applied cluster time.
pub fn now_ms<V: View + ?Sized>(view: &V) -> Result<u64, Fault> {
    Ok(view.row(&keys::clock())?.unwrap_or_default().now_ms)
}

/// Returns the cluster's feature level, or 0 before the cluster is bootstrapped.
pub fn feature_level<V: View + ?Sized>(view: &V) -> Result<u64, Fault> {
    Ok(settings(view)?.map_or(0, |settings| settings.feature_level))
}

/// Returns a robot account, even if it has expired.
pub fn robot<V: View + ?Sized>(view: &V, name: &str) -> Result<Option<Robot>, Fault> {
    view.row(&keys::robot(name))
}

/// Returns at most `limit` robot accounts whose names sort after `last`.
pub fn robots<V: View + ?Sized>(
    view: &V,
    last: Option<&str>,
    limit: usize,
) -> Result<Page<(String, Robot)>, Fault> {
    let prefix = keys::robots();
    let from = prefix.start_after(last.unwrap_or_default());
    let rows = view.rows(&prefix, &from, limit.saturating_add(1))?;
    let named = rows
        .into_iter()
        .map(|(key, robot)| (keys::last_part(&key), robot));
    Ok(Page::truncated(named.collect(), limit))
}

/// Returns the token-signing public key of a current member.
pub fn signing_key<V: View + ?Sized>(view: &V, key_id: &str) -> Result<Option<SigningKey>, Fault> {
    view.row(&keys::signing_key(key_id))
}
