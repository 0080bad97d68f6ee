//! Queries of the trash. Entries that have expired read as absent.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use roadstead_proto::Reference;
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::media_type::{DOCKER_MANIFEST, OCI_IMAGE_MANIFEST};
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{
    Blob, Manifest, ManifestBody, TrashEntry, TrashRecord, TrashedManifest, TrashedTag,
};

use super::{at_ms, expired_before_ms, period_ms, rows};
use crate::metadata::content::import;
use crate::metadata::limits::{ROWS_PER_SCAN, TRASH_PARTS_MAX};
use crate::metadata::policies::retention::attached_to;
use crate::metadata::state::keys::trash as keys;
use crate::metadata::state::view::{ViewExt, for_each};
use crate::metadata::state::{keys as live, read};
use crate::metadata::upkeep::garbage::Page;
use crate::metadata::{Fault, View};

/// Clients and replication remove an image with several requests. Those within this time count as
/// one removal.
pub(super) const TOGETHER_MS: u64 = 60_000;

pub(super) fn manifest<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Option<TrashedManifest>, Fault> {
    let Some(row) = view.row(&keys::manifest(repository, digest))? else {
        return Ok(None);
    };
    Ok((at_ms(row.record.as_ref()) >= expired_before_ms(view)?).then_some(row))
}

/// Returns the row and the body of a manifest in the trash.
pub fn removed_manifest(
    view: &dyn View,
    repository: &str,
    digest: &str,
) -> Result<Option<(Manifest, ManifestBody)>, Fault> {
    let Some(row) = manifest(view, repository, digest)? else {
        return Ok(None);
    };
    Ok(row.manifest.zip(view.row(&keys::body(repository, digest))?))
}

/// Returns when and why a manifest was moved to the trash.
pub fn removal_of(
    view: &dyn View,
    repository: &str,
    digest: &str,
) -> Result<Option<TrashRecord>, Fault> {
    Ok(manifest(view, repository, digest)?.and_then(|row| row.record))
}

pub(super) fn tag<V: View + ?Sized>(
    view: &V,
    repository: &str,
    tag: &str,
    digest: &str,
) -> Result<Option<TrashedTag>, Fault> {
    let Some(row) = view.row(&keys::tag(repository, tag, digest))? else {
        return Ok(None);
    };
    Ok((at_ms(row.record.as_ref()) >= expired_before_ms(view)?).then_some(row))
}

/// Returns whether restoring `subject` would bring back a referrer, or one value of an attached tag.
pub fn returns_with(
    view: &dyn View,
    repository: &str,
    subject: &str,
    (reference, digest): (&Reference, &str),
) -> Result<bool, Fault> {
    // If the subject was pushed again, its attachments return with one of its tags.
    let mut removals = vec![None];
    for key in view.keys(&keys::holders(repository, subject), &[], ROWS_PER_SCAN)? {
        let row = tag(view, repository, &live::last_part(&key), subject)?;
        removals.extend(row.map(|row| row.record));
    }
    for removal in removals {
        let unit = Unit::read(view, repository, subject, removal.as_ref())?;
        let is_part = match reference {
            Reference::Tag(tag) => unit.tags.contains(&(tag.to_string(), digest.to_owned())),
            Reference::Digest(_) => unit.manifests.iter().any(|(it, _)| it == digest),
        };
        if is_part {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the referrers and cosign's tags in the trash of a repository, each as its tag or digest, its
/// digest and its subject. It includes those that have expired, until their rows are dropped.
pub fn attachments(
    view: &dyn View,
    repository: &str,
) -> Result<Vec<(String, String, String)>, Fault> {
    let mut found = Vec::new();
    for key in view.keys(&keys::tags(repository, "sha256-"), &[], usize::MAX)? {
        if let Some([_, _, tag, digest]) = live::split(&key)
            && let Some(subject) = cosign_subject(tag)
        {
            found.push((tag.to_owned(), digest.to_owned(), subject.to_string()));
        }
    }
    for key in view.keys(&keys::all_referrers(repository), &[], usize::MAX)? {
        if let Some([_, _, subject, digest]) = live::split(&key) {
            found.push((digest.to_owned(), digest.to_owned(), subject.to_owned()));
        }
    }
    Ok(found)
}

/// Returns the removed referrers of a manifest.
pub fn referrers_of(
    view: &dyn View,
    repository: &str,
    subject: &str,
) -> Result<Vec<String>, Fault> {
    let found = view.keys(&keys::referrers(repository, subject), &[], usize::MAX)?;
    Ok(found.iter().map(|key| live::last_part(key)).collect())
}

/// Returns the indexes in the trash that list a manifest.
pub fn indexes_of(view: &dyn View, repository: &str, digest: &str) -> Result<Vec<String>, Fault> {
    let holders = view.keys(&keys::holders(repository, digest), &[], ROWS_PER_SCAN)?;
    let names = holders.iter().map(|key| live::last_part(key));
    Ok(names.filter(|name| name.contains(':')).collect())
}

/// The parts of an image that are in the trash.
#[derive(Default)]
pub(super) struct Unit {
    /// Children precede their index, and subjects their attachments.
    pub(super) manifests: Vec<(String, TrashedManifest)>,
    /// Attached tags with their digests.
    pub(super) tags: Vec<(String, String)>,
    pub(super) is_truncated: bool,
}

impl Unit {
    /// Reads a manifest with its children and attachments. An attachment that was removed before
    /// its subject is left out: it may be a signature that was revoked on purpose.
    ///
    /// If the manifest has been pushed again, `removal` selects the attachments that went with it.
    pub(super) fn read<V: View + ?Sized>(
        view: &V,
        repository: &str,
        root: &str,
        removal: Option<&TrashRecord>,
    ) -> Result<Self, Fault> {
        enum Visit {
            Enter(String),
            Leave(String, Box<TrashedManifest>),
        }
        let (mut unit, mut seen) = (Self::default(), BTreeSet::new());
        let mut pending = vec![Visit::Enter(root.to_owned())];
        while let Some(visit) = pending.pop() {
            if seen.len() + unit.tags.len() > TRASH_PARTS_MAX {
                unit.is_truncated = true;
                break;
            }
            match visit {
                Visit::Enter(digest) if seen.insert(digest.clone()) => {
                    if let Some(row) = manifest(view, repository, &digest)? {
                        let children =
                            Vec::from_iter(rows::children(&row).cloned().map(Visit::Enter));
                        pending.push(Visit::Leave(digest, Box::new(row)));
                        pending.extend(children);
                    } else if let Some(row) = read::manifest(view, repository, &digest)? {
                        // An index that is still there may have lost its platforms.
                        if !matches!(&*row.media_type, OCI_IMAGE_MANIFEST | DOCKER_MANIFEST) {
                            let contents = view.row(&live::contents(repository, &digest))?;
                            pending.extend(
                                contents
                                    .unwrap_or_default()
                                    .digests
                                    .into_iter()
                                    .map(Visit::Enter),
                            );
                        }
                        if let Some(TrashRecord { at_ms, .. }) = removal {
                            let attached =
                                unit.attachments(view, repository, &digest, *at_ms..=*at_ms)?;
                            pending.extend(attached.into_iter().map(Visit::Enter));
                        }
                    }
                }
                Visit::Enter(_) => {}
                Visit::Leave(digest, row) => {
                    let since_ms = at_ms(row.record.as_ref());
                    let attached =
                        unit.attachments(view, repository, &digest, since_ms..=u64::MAX)?;
                    pending.extend(attached.into_iter().map(Visit::Enter));
                    unit.manifests.push((digest, *row));
                }
            }
        }
        Ok(unit)
    }

    /// Adds the tags attached to `subject`, and returns the digests of all its attachments.
    fn attachments<V: View + ?Sized>(
        &mut self,
        view: &V,
        repository: &str,
        subject: &str,
        removed_ms: RangeInclusive<u64>,
    ) -> Result<Vec<String>, Fault> {
        // The images of a step share the searches for any attachment, and most find none.
        let (start, mut digests) = (subject.replacen(':', "-", 1), Vec::new());
        let algorithm = start.split_inclusive('-').next().unwrap_or_default();
        let limit_if = |has_any| if has_any { TRASH_PARTS_MAX } else { 0 };
        let limit = limit_if(view.any(&keys::all_referrers(repository))?);
        for key in view.keys(&keys::referrers(repository, subject), &[], limit)? {
            let digest = live::last_part(&key);
            if manifest(view, repository, &digest)?
                .is_some_and(|it| removed_ms.contains(&at_ms(it.record.as_ref())))
            {
                digests.push(digest);
            }
        }
        let mut newest = BTreeMap::new();
        let limit = limit_if(view.any(&keys::tags(repository, algorithm))?);
        for (key, row) in view.rows(&keys::tags(repository, &start), &[], limit)? {
            let Some([_, _, name, digest]) = live::split(&key) else {
                continue;
            };
            let value = (at_ms(row.record.as_ref()), digest.to_owned());
            if removed_ms.contains(&value.0)
                && attached_to(name).is_some()
                && newest.get(name) < Some(&value)
            {
                newest.insert(name.to_owned(), value);
            }
        }
        for (name, (_, digest)) in newest {
            digests.push(digest.clone());
            self.tags.push((name, digest));
        }
        Ok(digests)
    }
}

/// Returns a page of the entries that were removed at or before `until_ms`, oldest first.
pub fn entries(view: &dyn View, from: &[u8], until_ms: u64) -> Result<Page<TrashEntry>, Fault> {
    let start = keys::entries_since(expired_before_ms(view)?);
    let mut rows = view.rows(&keys::entries(), from.max(&start), ROWS_PER_SCAN)?;
    rows.retain(|(_, entry)| at_ms(entry.record.as_ref()) <= until_ms);
    let last = rows.last().filter(|_| rows.len() == ROWS_PER_SCAN);
    Ok(Page {
        next: last.map(|(key, _)| live::after(key)),
        items: rows.into_iter().map(|(_, entry)| entry).collect(),
    })
}

/// Returns one entry.
pub fn entry(
    view: &dyn View,
    at_ms: u64,
    repository: &str,
    tag: &str,
    digest: &str,
) -> Result<Option<TrashEntry>, Fault> {
    view.row(&keys::entry(at_ms, repository, tag, digest))
}

/// Returns whether the trash has the deletion of a repository at this time.
pub fn has_deletion(view: &dyn View, repository: &str, at_ms: u64) -> Result<bool, Fault> {
    view.has(&keys::deletion(repository, at_ms))
}

/// Returns whether `ExpireTrash` would drop anything at the cluster time `now_ms`.
pub fn has_expired_entries(
    view: &dyn View,
    now_ms: u64,
    forced_ms: Option<u64>,
) -> Result<bool, Fault> {
    let period_ms = period_ms(&read::settings(view)?.unwrap_or_default());
    let state = view.row(&keys::expiry())?.unwrap_or_default();
    let due_ms = now_ms.checked_sub(period_ms).max(forced_ms);
    let end = keys::entries_since(state.before_ms.max(due_ms.map_or(0, |it| it + 1)));
    let all = keys::entries();
    let from = all.bytes().max(&state.from);
    Ok(from < end.as_slice() && !view.scan_to(all.table(), from, &end, 1)?.is_empty())
}

/// Returns whether an entry is restored with another one, so that a listing need not show it.
pub fn is_part(view: &dyn View, entry: &TrashEntry) -> Result<bool, Fault> {
    let repository = &entry.repository;
    let subject = if entry.digest.is_empty() {
        return Ok(false);
    } else if !entry.tag.is_empty() {
        attached_to(&entry.tag).unwrap_or_default()
    } else if was_removed_with_a_holder(view, entry)? {
        return Ok(true);
    } else {
        let row = manifest(view, repository, &entry.digest)?.unwrap_or_default();
        rows::subject(&row).to_owned()
    };
    if subject.is_empty() {
        return Ok(false);
    }
    let removed_ms = at_ms(entry.record.as_ref());
    Ok(manifest(view, repository, &subject)?
        .is_some_and(|it| at_ms(it.record.as_ref()) <= removed_ms))
}

/// Returns whether a manifest was removed together with a tag or an index that needs it.
fn was_removed_with_a_holder(view: &dyn View, entry: &TrashEntry) -> Result<bool, Fault> {
    let (repository, digest) = (&entry.repository, &entry.digest);
    let own = entry.record.clone().unwrap_or_default();
    for key in view.keys(&keys::holders(repository, digest), &[], ROWS_PER_SCAN)? {
        let holder = live::last_part(&key);
        let record = match tag(view, repository, &holder, digest)? {
            Some(row) => row.record,
            None => manifest(view, repository, &holder)?.and_then(|row| row.record),
        };
        if record.is_some_and(|it| {
            (it.run, it.cause, &it.user) == (own.run, own.cause, &own.user)
                && (it.run > 0 || it.at_ms.abs_diff(own.at_ms) <= TOGETHER_MS)
        }) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the bytes of the distinct blobs that restoring an image would bring back.
pub fn size(view: &dyn View, repository: &str, digest: &str) -> Result<u64, Fault> {
    let unit = Unit::read(view, repository, digest, None)?;
    let blobs = BTreeSet::from_iter(unit.manifests.iter().flat_map(|(_, row)| rows::blobs(row)));
    blobs
        .into_iter()
        .map(|it| Ok(read::linked_blob(view, it)?.size))
        .sum()
}

/// Returns the time of the most recent removal that pins a blob.
pub(crate) fn pinned_since_ms<V: View + ?Sized>(
    view: &V,
    blob: &str,
) -> Result<Option<u64>, Fault> {
    let mut latest = None;
    for_each(view, &keys::pins(blob), Vec::new(), |_, row| {
        latest = latest.max(Some(row.value));
        Ok(())
    })?;
    Ok(latest)
}

/// Returns whether a manifest that was removed for a selected cause pins a blob.
pub fn is_pinned_by(
    view: &dyn View,
    blob: &str,
    is_selected: impl Fn(Cause) -> bool,
) -> Result<bool, Fault> {
    for key in view.keys(&keys::pins(blob), &[], ROWS_PER_SCAN)? {
        if let Some([_, _, repository, digest]) = live::split(&key)
            && removal_of(view, repository, digest)?.is_some_and(|it| is_selected(it.cause()))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the blobs of an entry that no repository links, each with the time of the most recent
/// removal that pins it. Only one entry reports a blob, so a sum over entries counts it once.
pub fn unlinked_blobs(view: &dyn View, entry: &TrashEntry) -> Result<Vec<(Blob, u64)>, Fault> {
    let (repository, digest) = (&entry.repository, &entry.digest);
    let row = manifest(view, repository, digest)?.filter(|_| entry.tag.is_empty());
    let mut blobs = Vec::new();
    for name in rows::blobs(&row.unwrap_or_default()) {
        let blob = read::linked_blob(view, name)?;
        if blob.links == 0
            && view.keys(&keys::pins(name), &[], 1)?
                == [keys::pin(name, repository, digest).bytes()]
            && !import::protects(view, &blob.object_key)?
        {
            blobs.push((blob, pinned_since_ms(view, name)?.unwrap_or_default()));
        }
    }
    Ok(blobs)
}

/// Returns whether the trash of a repository pins a blob.
pub fn pins(view: &dyn View, repository: &str, blob: &str) -> Result<bool, Fault> {
    let found = view.keys(&keys::pins(blob), &keys::pins(blob).at(repository), 1)?;
    let parts = found.first().and_then(|key| live::split(key));
    Ok(parts.is_some_and(|[_, _, holder, _]| holder == repository))
}

/// Returns at most `limit` repositories whose trash pins a blob.
pub fn holders_of(view: &dyn View, blob: &str, limit: usize) -> Result<Vec<String>, Fault> {
    let (pins, mut names) = (keys::pins(blob), Vec::<String>::new());
    while names.len() < limit {
        // No name continues with this byte, so the scan skips the other pins of the last repository.
        let from = names.last().map(|last| pins.at(&format!("{last}\u{1}")));
        let found = view.keys(&pins, &from.unwrap_or_default(), 1)?;
        match found.first().and_then(|key| live::split(key)) {
            Some([_, _, repository, _]) => names.push(repository.to_owned()),
            None => break,
        }
    }
    Ok(names)
}
