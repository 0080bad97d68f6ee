//! Read-only queries for the garbage collector, `verify`, the orphan sweep and operators.
//!
//! Each scan reads a page of bounded length and returns the start of the next page. A result may be
//! stale by the time a command based on it is applied, so `apply` checks again.
//!
//! A query returns a [`Fault`] if the state is unreadable or corrupt.

use roadstead_proto::rpc::metadata::{LinkName, ManifestName, UploadName};
use roadstead_proto::rpc::state::{Blob, Object, Presence, Reclaimed, Repository, Upload, object};

use super::collection::has_live_subject;
use crate::metadata::state::keys;
use crate::metadata::state::keys::Prefix;
use crate::metadata::state::read::is_deleting;
use crate::metadata::state::step_bytes::StepBytes;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// The number of scanned rows after which a filtered page ends, even if it is not full.
const ROWS_SCANNED_PER_PAGE: usize = 256;

/// One page of a scan.
#[derive(Debug, Clone, PartialEq)]
pub struct Page<T> {
    /// The items, in key order.
    pub items: Vec<T>,
    /// The key at which the next page starts, or `None` after the last page.
    pub next: Option<Vec<u8>>,
}

/// Scans a time-ordered table from the key `from` up to and including the time `until_ms`.
fn due<V: View + ?Sized>(
    view: &V,
    prefix: &Prefix<Presence>,
    from: &[u8],
    until_ms: u64,
    limit: usize,
) -> Result<Page<(u64, Vec<u8>)>, Fault> {
    // UTF-8 never contains 0xFF, so this bound sorts after every key with that time.
    let end = [&until_ms.to_be_bytes()[..], &[u8::MAX]].concat();
    let found = view.scan_to(prefix.table(), from, &end, limit)?;
    let last = found.last().filter(|_| found.len() == limit);
    let next = last.map(|(key, _)| keys::after(key));
    let items = found.into_iter().map(|(key, _)| {
        let (time_ms, rest) = keys::split_number(&key).ok_or_else(|| {
            let table = prefix.table().name();
            Fault::Corrupt(format!("a key in table `{table}` has no timestamp"))
        })?;
        Ok((time_ms, rest.to_vec()))
    });
    Ok(Page {
        items: items.collect::<Result<_, Fault>>()?,
        next,
    })
}

fn pair(rest: &[u8]) -> Result<(String, String), Fault> {
    let parts = <[String; 2]>::try_from(keys::parts(rest));
    let [repository, digest] = parts.map_err(|parts| {
        Fault::Corrupt(format!("key {parts:?} is not a repository and a digest"))
    })?;
    Ok((repository, digest))
}

/// An unreferenced link whose hold has expired.
#[derive(Debug, Clone, PartialEq)]
pub struct DueLink {
    /// The link's repository and digest.
    pub name: LinkName,
    /// The cluster time at which the hold ended.
    pub since_ms: u64,
}

/// Returns a page of unreferenced links whose hold ends at or before `now_ms`.
pub fn due_links<V: View + ?Sized>(
    view: &V,
    from: &[u8],
    now_ms: u64,
    limit: usize,
) -> Result<Page<DueLink>, Fault> {
    let page = due(view, &keys::candidates(), from, now_ms, limit)?;
    let links = page.items.into_iter().map(|(since_ms, rest)| {
        let (repository, digest) = pair(&rest)?;
        let name = LinkName { repository, digest };
        Ok(DueLink { name, since_ms })
    });
    Ok(Page {
        items: links.collect::<Result<_, Fault>>()?,
        next: page.next,
    })
}

/// A reclaimed object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReclaimedObject {
    /// The object's key in the store.
    pub object_key: String,
    /// The cluster time at which the object was reclaimed.
    pub since_ms: u64,
    /// The size in bytes, as recorded in the metadata.
    pub size: u64,
}

/// Returns a page of objects that were reclaimed at or before `until_ms`.
pub fn reclaimed<V: View + ?Sized>(
    view: &V,
    from: &[u8],
    until_ms: u64,
    limit: usize,
) -> Result<Page<ReclaimedObject>, Fault> {
    let page = due(view, &keys::all_reclaimable(), from, until_ms, limit)?;
    let objects = page.items.into_iter().map(|(since_ms, key)| {
        let object_key = keys::last_part(&key);
        // The caller will delete the object, so confirm its state instead of trusting the index.
        let state = object(view, &object_key)?.and_then(|row| row.state);
        let Some(object::State::Reclaimed(Reclaimed { size, .. })) = state else {
            let reason = format!("{object_key} is queued for deletion, but its state is {state:?}");
            return Err(Fault::Corrupt(reason));
        };
        Ok(ReclaimedObject {
            object_key,
            since_ms,
            size,
        })
    });
    Ok(Page {
        items: objects.collect::<Result<_, Fault>>()?,
        next: page.next,
    })
}

/// Returns a page of manifests that have been unheld since `until_ms` or earlier, in the
/// repositories that `is_selected` accepts. A page may be short or empty if most scanned manifests are
/// in other repositories, and short if its manifests are large.
pub fn unheld<V: View + ?Sized>(
    view: &V,
    from: &[u8],
    until_ms: u64,
    limit: usize,
    is_selected: impl Fn(&str) -> bool,
) -> Result<Page<ManifestName>, Fault> {
    let (mut items, mut scanned) = (Vec::new(), 0);
    let (mut from, mut bytes) = (from.to_vec(), StepBytes::default());
    loop {
        let page = due(
            view,
            &keys::all_unheld(),
            &from,
            until_ms,
            limit - items.len(),
        )?;
        scanned += page.items.len();
        for (since_ms, rest) in page.items {
            let (repository, digest) = pair(&rest)?;
            if bytes.is_spent() {
                let key = keys::unheld(since_ms, &repository, &digest);
                let next = Some(key.bytes().to_vec());
                return Ok(Page { items, next });
            }
            if is_selected(&repository) {
                bytes.spend_on(view, &repository, &digest)?;
                items.push(ManifestName { repository, digest });
            }
        }
        match page.next {
            Some(next) if items.len() < limit && scanned < ROWS_SCANNED_PER_PAGE => from = next,
            next => return Ok(Page { items, next }),
        }
    }
}

/// Returns a page of a table whose keys are names, with the name of each row.
pub(in crate::metadata) fn all<V: View + ?Sized, R: prost::Message + Default>(
    view: &V,
    prefix: &Prefix<R>,
    from: &[u8],
    limit: usize,
) -> Result<Page<(String, R)>, Fault> {
    let rows = view.rows(prefix, from, limit)?;
    let next = (rows.len() == limit).then(|| rows.last().map(|(key, _)| keys::after(key)));
    let items = rows
        .into_iter()
        .map(|(key, row)| (keys::last_part(&key), row));
    Ok(Page {
        items: items.collect(),
        next: next.flatten(),
    })
}

/// Returns the start key for the rows after `last`, in a table whose keys are names.
pub fn after(last: &str) -> Vec<u8> {
    if last.is_empty() {
        Vec::new()
    } else {
        keys::after(last.as_bytes())
    }
}

/// Returns a page of repositories in name order, including those that are being deleted.
pub fn repositories<V: View + ?Sized>(
    view: &V,
    from: &[u8],
    limit: usize,
) -> Result<Page<(String, Repository)>, Fault> {
    all(view, &keys::repositories(), from, limit)
}

/// Returns a repository, even if it is being deleted.
pub fn repository<V: View + ?Sized>(view: &V, name: &str) -> Result<Option<Repository>, Fault> {
    view.row(&keys::repository(name))
}

/// Returns a page of uploads in progress, ordered by ID.
pub fn uploads<V: View + ?Sized>(
    view: &V,
    from: &[u8],
    limit: usize,
) -> Result<Page<(String, Upload)>, Fault> {
    all(view, &keys::uploads(), from, limit)
}

/// Returns the uploads in one page that have been idle since `until_ms` or earlier.
pub fn idle_uploads<V: View + ?Sized>(
    view: &V,
    from: &[u8],
    until_ms: u64,
    limit: usize,
) -> Result<Page<UploadName>, Fault> {
    let page = uploads(view, from, limit)?;
    let names = page.items.into_iter().filter_map(|(upload, row)| {
        let epoch = row.epoch;
        (row.updated_at_ms <= until_ms).then_some(UploadName { upload, epoch })
    });
    Ok(Page {
        items: names.collect(),
        next: page.next,
    })
}

/// Returns a page of blobs, ordered by digest.
pub fn blobs<V: View + ?Sized>(
    view: &V,
    from: &[u8],
    limit: usize,
) -> Result<Page<(String, Blob)>, Fault> {
    all(view, &keys::blobs(), from, limit)
}

/// Returns a blob's record, regardless of which repositories link it.
pub fn blob<V: View + ?Sized>(view: &V, digest: &str) -> Result<Option<Blob>, Fault> {
    view.row(&keys::blob(digest))
}

/// Returns the state of an object key, or `None` if the metadata has no record of it.
pub fn object<V: View + ?Sized>(view: &V, object_key: &str) -> Result<Option<Object>, Fault> {
    view.row(&keys::object(object_key))
}

/// The length of a queue and the time of its oldest row.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Waiting {
    /// The number of rows, capped at the requested limit.
    pub count: u64,
    /// The cluster time in the first row's key.
    pub oldest_ms: Option<u64>,
}

/// The queues of the garbage collector, each counted up to a limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    /// Unreferenced links, including those with an active hold, ordered by the end of the hold.
    pub links: Waiting,
    /// Reclaimed objects, ordered by the time of reclamation.
    pub objects: Waiting,
    /// Manifests that no tag or index holds, ordered by when they became unheld. Referrers of an
    /// existing subject are included until the collector has checked them.
    pub manifests: Waiting,
}

/// Counts up to `limit` rows in each of the garbage collector's queues.
pub fn backlog<V: View + ?Sized>(view: &V, limit: usize) -> Result<Backlog, Fault> {
    let count = |prefix: &Prefix<Presence>| -> Result<Waiting, Fault> {
        let found = view.keys(prefix, &[], limit)?;
        let oldest_ms = found.first().and_then(|key| keys::split_number(key));
        Ok(Waiting {
            count: found.len() as u64,
            oldest_ms: oldest_ms.map(|(time_ms, _)| time_ms),
        })
    };
    Ok(Backlog {
        links: count(&keys::candidates())?,
        objects: count(&keys::all_reclaimable())?,
        manifests: count(&keys::all_unheld())?,
    })
}

/// Why a digest is kept in one repository.
#[derive(Debug, Clone, PartialEq)]
pub struct Kept {
    /// The repository's name.
    pub repository: String,
    /// The first few manifests in the repository that reference the digest.
    pub referenced_by: Vec<String>,
    /// The first few tags in the repository that point to the digest.
    pub tags: Vec<String>,
    /// For an unreferenced blob, the cluster time at which its hold ends.
    pub hold_until_ms: Option<u64>,
    /// For an unheld manifest, the cluster time at which it became unheld.
    pub unheld_since_ms: Option<u64>,
    /// For a manifest whose subject exists, the digest of that subject, which holds it.
    pub subject: Option<String>,
    /// Whether the manifest or its whole repository is being deleted, regardless of any hold.
    pub is_deleting: bool,
}

/// The metadata's records of one digest.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Explanation {
    /// The blob record.
    pub blob: Option<Blob>,
    /// Whether any repository contains a manifest with this digest.
    pub is_manifest: bool,
    /// The first few repositories that contain the digest.
    pub kept: Vec<Kept>,
    /// Whether the list of repositories, or a list within one of them, was truncated.
    pub has_more: bool,
}

/// Explains why a digest is kept. Lists at most `limit` repositories, and at most `limit` tags and
/// manifests in each.
pub fn explain<V: View + ?Sized>(
    view: &V,
    digest: &str,
    limit: usize,
) -> Result<Explanation, Fault> {
    let names = |prefix: &Prefix<Presence>, limit| -> Result<Vec<String>, Fault> {
        let found = view.keys(prefix, &[], limit)?;
        Ok(found.iter().map(|key| keys::last_part(key)).collect())
    };
    let as_manifest = names(&keys::holders_of_manifest(digest), limit + 1)?;
    let as_blob = names(&keys::holders_of_blob(digest), limit + 1)?;
    let mut explanation = Explanation {
        blob: view.row(&keys::blob(digest))?,
        is_manifest: !as_manifest.is_empty(),
        kept: Vec::new(),
        has_more: as_manifest.len() > limit || as_blob.len() > limit,
    };
    let mut repositories = as_manifest;
    repositories.extend(as_blob);
    repositories.sort();
    repositories.dedup();
    explanation.has_more |= repositories.len() > limit;
    repositories.truncate(limit);
    for repository in repositories {
        let manifest = view.row(&keys::manifest(&repository, digest))?;
        let link = view.row(&keys::link(&repository, digest))?;
        let mut referenced_by = names(&keys::references(&repository, digest), limit + 1)?;
        let mut tags = names(&keys::tags_of(&repository, digest), limit + 1)?;
        explanation.has_more |= referenced_by.len() > limit || tags.len() > limit;
        referenced_by.truncate(limit);
        tags.truncate(limit);
        let is_manifest_deleting = manifest.as_ref().is_some_and(|row| row.deleting);
        let (mut subject, mut unheld_since_ms) = (None, None);
        if let Some(row) = manifest {
            if has_live_subject(view, &repository, &row)? {
                subject = Some(row.subject);
            } else {
                unheld_since_ms = row.unheld_since_ms;
            }
        }
        let hold = link.filter(|_| referenced_by.is_empty());
        explanation.kept.push(Kept {
            tags,
            hold_until_ms: hold.map(|link| link.hold_until_ms),
            unheld_since_ms,
            referenced_by,
            subject,
            is_deleting: is_manifest_deleting || is_deleting(view, &repository)?,
            repository,
        });
    }
    Ok(explanation)
}
