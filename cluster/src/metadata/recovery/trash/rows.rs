//! Adds and drops the rows of one entry of the trash, together with its indexes.

use roadstead_proto::rpc::state::{
    Counter, Manifest, Presence, Repository, TrashEntry, TrashRecord, TrashedManifest, TrashedTag,
};

use super::at_ms;
use crate::metadata::content::activity;
use crate::metadata::content::hold::release_blob;
use crate::metadata::policies::usage;
use crate::metadata::state::keys as live;
use crate::metadata::state::keys::trash as keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::read::linked_blob;
use crate::metadata::state::view::ViewExt;
use crate::metadata::{Fault, Transaction, View};

/// Returns the blobs that a removed manifest pins.
pub(super) fn blobs(row: &TrashedManifest) -> impl Iterator<Item = &String> {
    row.blobs
        .iter()
        .filter_map(|at| row.contents.get(*at as usize))
}

/// Returns the content of a removed manifest that may be manifests.
pub(super) fn children(row: &TrashedManifest) -> impl Iterator<Item = &String> {
    let is_child = |at: &u32| row.blobs.binary_search(at).is_err();
    (0..)
        .zip(&row.contents)
        .filter(move |(at, _)| is_child(at))
        .map(|(_, digest)| digest)
}

/// Returns the subject of a removed manifest, or an empty string.
pub(super) fn subject(row: &TrashedManifest) -> &str {
    row.manifest
        .as_ref()
        .map_or("", |manifest| &manifest.subject)
}

fn entry(record: &TrashRecord, repository: &str, tag: &str, digest: &str) -> TrashEntry {
    TrashEntry {
        record: Some(record.clone()),
        repository: repository.to_owned(),
        tag: tag.to_owned(),
        digest: digest.to_owned(),
        deleted: None,
    }
}

fn enqueue<V: View + ?Sized>(transaction: &mut Transaction<'_, V>, entry: &TrashEntry) {
    let at_ms = at_ms(entry.record.as_ref());
    transaction.put(
        &keys::entry(at_ms, &entry.repository, &entry.tag, &entry.digest),
        entry,
    );
}

/// Records the deletion of a repository.
pub(in crate::metadata) fn add_repository<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    row: &Repository,
) {
    let Some(record) = transaction.removal.clone() else {
        return;
    };
    if !record.is_final && row.manifests > 0 {
        let entry = TrashEntry {
            deleted: Some(*row),
            ..entry(&record, repository, "", "")
        };
        enqueue(transaction, &entry);
        let value = record.at_ms;
        transaction.put(&keys::deletion(repository, value), &Counter { value });
    }
}

pub(super) fn drop_repository<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    at_ms: u64,
) {
    transaction.delete(&keys::entry(at_ms, repository, "", ""));
    transaction.delete(&keys::deletion(repository, at_ms));
    transaction.delete(&live::description::trashed(repository, at_ms));
}

/// Copies a tag that is about to be removed.
pub(in crate::metadata) fn add_tag<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    tag: &str,
) -> Result<(), Fault> {
    let record = transaction.removal.clone().filter(|it| !it.is_final);
    let Some(record) = record else {
        return Ok(());
    };
    let Some(row) = transaction.row(&live::tag(repository, tag))? else {
        return Ok(());
    };
    enqueue(transaction, &entry(&record, repository, tag, &row.digest));
    transaction.put(&keys::holder(repository, &row.digest, tag), &Presence {});
    let key = keys::tag(repository, tag, &row.digest);
    let trashed = TrashedTag {
        record: Some(record),
        tag: Some(row),
    };
    transaction.put(&key, &trashed);
    Ok(())
}

/// Drops a tag from the trash. Returns whether it was there.
pub(in crate::metadata) fn drop_tag<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    tag: &str,
    digest: &str,
) -> Result<bool, Fault> {
    let key = keys::tag(repository, tag, digest);
    let Some(row) = transaction.row(&key)? else {
        return Ok(false);
    };
    transaction.delete(&key);
    transaction.delete(&keys::entry(
        at_ms(row.record.as_ref()),
        repository,
        tag,
        digest,
    ));
    transaction.delete(&keys::holder(repository, digest, tag));
    Ok(true)
}

/// Copies a manifest that is about to be removed, and pins its blobs.
pub(in crate::metadata) fn add_manifest<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    digest: &str,
    manifest: &Manifest,
) -> Result<(), Fault> {
    let Some(record) = transaction.removal.clone() else {
        return Ok(());
    };
    if record.is_final && !transaction.any(&keys::holders(repository, digest))? {
        return Ok(());
    }
    let contents = transaction.row(&live::contents(repository, digest))?;
    let mut row = TrashedManifest {
        manifest: Some(manifest.clone()),
        contents: contents.unwrap_or_default().digests,
        activity: Some(activity::of(transaction, repository, digest)?),
        ..TrashedManifest::default()
    };
    for (at, content) in (0..).zip(&row.contents) {
        if transaction.has(&live::link(repository, content))? {
            let value = record.at_ms;
            transaction.put(&keys::pin(content, repository, digest), &Counter { value });
            row.blobs.push(at);
        } else {
            transaction.put(&keys::holder(repository, content, digest), &Presence {});
        }
    }
    if !manifest.subject.is_empty() {
        transaction.put(
            &keys::referrer(repository, &manifest.subject, digest),
            &Presence {},
        );
    }
    let body = transaction.row(&live::manifest_body(repository, digest))?;
    transaction.put(&keys::body(repository, digest), &body.unwrap_or_default());
    enqueue(transaction, &entry(&record, repository, "", digest));
    row.record = Some(record);
    transaction.put(&keys::manifest(repository, digest), &row);
    // Every node still stores it.
    usage::count_manifest(transaction, repository, manifest, u64::saturating_add)?;
    Ok(())
}

/// Drops a manifest from the trash, and the blobs that nothing else has. Returns its row.
pub(in crate::metadata) fn drop_manifest<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
) -> Result<Option<TrashedManifest>, Fault> {
    let key = keys::manifest(repository, digest);
    let Some(row) = transaction.row(&key)? else {
        return Ok(None);
    };
    transaction.delete(&key);
    transaction.delete(&keys::body(repository, digest));
    if let Some(manifest) = &row.manifest {
        usage::count_manifest(transaction, repository, manifest, u64::saturating_sub)?;
    }
    transaction.delete(&keys::entry(
        at_ms(row.record.as_ref()),
        repository,
        "",
        digest,
    ));
    if !subject(&row).is_empty() {
        transaction.delete(&keys::referrer(repository, subject(&row), digest));
    }
    for child in children(&row) {
        transaction.delete(&keys::holder(repository, child, digest));
    }
    for blob in blobs(&row) {
        let pin = keys::pin(blob, repository, digest);
        transaction.delete(&pin);
        let record = linked_blob(transaction, blob)?;
        if record.links == 0 && !transaction.any_left(&keys::pins(blob), &pin)? {
            release_blob(transaction, moment, blob, &record)?;
        }
    }
    Ok(Some(row))
}
