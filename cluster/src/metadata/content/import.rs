//! Adoption of a Distribution tree.
//!
//! Each imported link file leaves a mark. A later import applies only what differs from the mark,
//! so it does not undo changes made through this registry.
//!
//! Distribution derives keys from digests, so an adopted key can come back into use. That is safe
//! because adoption and deletion never overlap: finalizing ends the one and permits the other.

use bytes::Bytes;
use roadstead_proto::rpc::metadata::import_entry::Kind;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{
    AdoptedBlob, AdvanceImport, DeleteTag, ImportEntries, ImportEntry, ReleaseImported, Response,
    SetTag,
};
use roadstead_proto::rpc::state::import::Phase;
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{Blob, Import, ImportMark, Tag, object};

use super::{hold, manifest};
use crate::metadata::level;
use crate::metadata::policies::{retention, usage};
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::{done, refuse};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};
use crate::metadata::upkeep::store_move;

/// Returns the state of the import. The phase is `None` before the first import.
pub fn state<V: View + ?Sized>(view: &V) -> Result<Import, Fault> {
    Ok(view.row(&keys::import::state())?.unwrap_or_default())
}

/// Returns whether a tag is unchanged since the import wrote it, so that the import may change it.
pub fn owns_tag(mark: Option<&ImportMark>, tag: Option<&Tag>) -> bool {
    mark.map(|mark| (&mark.digest, mark.tagged_at_unix_ms))
        == tag.map(|tag| (&tag.digest, Some(tag.updated_at_unix_ms)))
}

fn is_open(import: &Import) -> bool {
    (Phase::Images..=Phase::Imported).contains(&import.phase())
}

/// Returns whether an export into the registry's own store can mark what it writes.
pub fn accepts_export_marks<V: View + ?Sized>(view: &V) -> Result<bool, Fault> {
    Ok(match state(view)?.phase() {
        Phase::None => read::feature_level(view)? >= level::EARLY_EXPORT_MARKS,
        phase => phase == Phase::Imported,
    })
}

/// Returns whether an entry can do no more than leave a mark. A tag entry also needs a blob that cannot be
/// adopted, which prevents the tag from being created.
fn is_only_a_mark(entry: &ImportEntry) -> bool {
    let blobs = Vec::from_iter((entry.kind() == Kind::Tag).then(AdoptedBlob::default));
    !entry.digest.is_empty() && entry.manifests.is_empty() && entry.blobs == blobs
}

/// Returns whether an object still belongs to Distribution and must not be deleted.
pub(in crate::metadata) fn protects<V: View + ?Sized>(
    view: &V,
    object_key: &str,
) -> Result<bool, Fault> {
    let import = state(view)?;
    Ok(is_open(&import) && object_key.starts_with(&import.prefix))
}

pub(in crate::metadata) fn advance<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    advance: &AdvanceImport,
) -> Result<Response, Fault> {
    let current = state(transaction)?;
    let next = advance.import.clone().unwrap_or_default();
    let is_first = current.phase() == Phase::None;
    if next.prefix.is_empty()
        || next.phase > current.phase + 1
        || (!is_first && next.prefix != current.prefix)
    {
        return Ok(refuse(Reason::Invalid));
    }
    if next.phase > current.phase {
        transaction.put(&keys::import::state(), &next);
    }
    Ok(done())
}

pub(in crate::metadata) fn entries<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    batch: &ImportEntries,
) -> Result<Response, Fault> {
    let is_accepted = is_open(&state(transaction)?)
        || (accepts_export_marks(transaction)? && batch.entries.iter().all(is_only_a_mark));
    if !is_accepted {
        return Ok(refuse(Reason::Invalid));
    }
    if !read::is_deleting(transaction, &batch.repository)? {
        for entry in &batch.entries {
            import_entry(transaction, moment, &batch.repository, entry)?;
        }
    }
    // Distribution has already announced these pushes.
    transaction.take_emitted();
    Ok(done())
}

fn import_entry<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    entry: &ImportEntry,
) -> Result<(), Fault> {
    let now_unix_ms = moment.unix_ms;
    let unix_ms = match entry.modified_unix_ms {
        0 => now_unix_ms,
        modified => modified.min(now_unix_ms),
    };
    let moment = Moment { unix_ms, ..moment };
    let key = keys::import::mark(repository, entry.kind(), &entry.name);
    let mark = transaction.row(&key)?;
    if mark.as_ref().map_or("", |mark| &mark.digest) != entry.previous {
        return Ok(());
    }
    if entry.kind() != Kind::Tag {
        if add_content(transaction, moment, repository, entry)? {
            transaction.put(&key, &mark_of(&entry.digest, None));
        }
        return Ok(());
    }

    let row = transaction.row(&keys::tag(repository, &entry.name))?;
    let (repository, tag) = (repository.to_owned(), entry.name.clone());
    if !owns_tag(mark.as_ref(), row.as_ref()) {
        let is_deleted_in_both = row.is_none() && entry.digest.is_empty();
        if is_deleted_in_both && read::feature_level(transaction)? >= level::FORGOTTEN_TAGS {
            transaction.delete(&key);
        } else if row.is_some_and(|row| row.digest == entry.digest) {
            transaction.put(&key, &mark_of(&entry.digest, None));
        }
    } else if entry.digest.is_empty() {
        if is_done(&manifest::delete_tag(
            transaction,
            moment,
            &DeleteTag {
                repository,
                tag,
                cause: Cause::Import.into(),
                forwarded: None,
            },
        )?) {
            transaction.delete(&key);
        }
    } else if add_content(transaction, moment, &repository, entry)? {
        let set = SetTag {
            repository,
            tag,
            digest: entry.digest.clone(),
        };
        if is_done(&manifest::tag_existing(transaction, moment, &set)?) {
            retention::note_imported(transaction, moment, &set.repository, &set.tag)?;
            if let Some(origin) = entry.origin_unix_ms {
                set_origin(transaction, &set, origin.min(now_unix_ms))?;
            }
            transaction.put(&key, &mark_of(&entry.digest, Some(moment.unix_ms)));
        }
    }
    Ok(())
}

fn set_origin<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    set: &SetTag,
    origin_unix_ms: u64,
) -> Result<(), Fault> {
    let key = keys::tag(&set.repository, &set.tag);
    if read::feature_level(transaction)? >= level::PUSH_TIMES
        && let Some(mut row) = transaction.row(&key)?
    {
        row.origin_unix_ms = Some(origin_unix_ms);
        transaction.put(&key, &row);
    }
    Ok(())
}

fn mark_of(digest: &str, tagged_at_unix_ms: Option<u64>) -> ImportMark {
    ImportMark {
        digest: digest.to_owned(),
        tagged_at_unix_ms,
    }
}

fn is_done(response: &Response) -> bool {
    matches!(response.outcome, Some(Outcome::Done(_)))
}

/// Returns whether all of the entry's blobs and manifests were accepted.
fn add_content<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    entry: &ImportEntry,
) -> Result<bool, Fault> {
    for blob in &entry.blobs {
        if !adopt(transaction, moment, blob)? {
            return Ok(false);
        }
        hold::link(transaction, moment, repository, &blob.digest)?;
        usage::count_imported(transaction, repository, &blob.digest)?;
        let key = keys::import::mark(repository, Kind::Blob, &blob.digest);
        transaction.put(&key, &mark_of(&blob.digest, None));
    }
    for put in &entry.manifests {
        let is_stored = read::manifest(transaction, repository, &put.digest)?.is_some();
        if !is_stored && !is_done(&manifest::put(transaction, moment, put)?) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Creates the blob's record unless there is one. Returns whether the blob can be linked.
fn adopt<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    blob: &AdoptedBlob,
) -> Result<bool, Fault> {
    if let Some(stored) = transaction.row(&keys::blob(&blob.digest))? {
        return Ok(!stored.damaged);
    }
    let object = keys::object(&blob.object_key);
    if !protects(transaction, &blob.object_key)? || transaction.has(&object)? {
        return Ok(false);
    }
    let state = object::State::Live(blob.digest.clone());
    store_move::put_beside(transaction, &blob.object_key, &blob.object_key, state)?;
    let record = Blob {
        size: blob.size,
        object_key: blob.object_key.clone(),
        committed_at_unix_ms: moment.unix_ms,
        ..Blob::default()
    };
    transaction.put(&keys::blob(&blob.digest), &record);
    Ok(true)
}

pub(in crate::metadata) fn release<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    release: &ReleaseImported,
) -> Result<Response, Fault> {
    let import = state(transaction)?;
    if import.phase() < Phase::Finalizing {
        return Ok(refuse(Reason::Invalid));
    }
    for (key, size) in &release.objects {
        if key.starts_with(&import.prefix) && !transaction.has(&keys::object(key))? {
            hold::reclaim(transaction, moment, key, Bytes::new(), *size)?;
        }
    }
    Ok(done())
}

/// Disposes of the object of a blob that was removed or repaired. Distribution's file is only
/// forgotten; finalizing finds it again. Returns whether the object was queued for deletion.
pub(in crate::metadata) fn reclaim_unless_protected<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    blob: &Blob,
) -> Result<bool, Fault> {
    if protects(transaction, &blob.object_key)? {
        transaction.delete(&keys::object(&blob.object_key));
        return Ok(false);
    }
    hold::reclaim(
        transaction,
        moment,
        &blob.object_key,
        Bytes::new(),
        blob.size,
    )?;
    Ok(true)
}

/// Checks that none of Distribution's files is queued for deletion before the import is finalized.
pub(in crate::metadata) fn check<V: View + ?Sized>(
    view: &V,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    for key in view.keys(&keys::all_reclaimable(), &[], usize::MAX)? {
        let object_key = keys::last_part(keys::split_number(&key).unwrap_or_default().1);
        if protects(view, &object_key)? {
            violations.push(format!("{object_key} was reclaimed before finalizing"));
        }
    }
    Ok(())
}
