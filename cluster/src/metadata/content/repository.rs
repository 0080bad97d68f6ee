//! The deletion of a whole repository, in steps.

use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{DeleteRepository, Response};
use roadstead_proto::rpc::state::Deletion;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::trash_record::Cause;

use super::deletion::new_progress;
use super::description;
use super::hold::unlink;
use super::manifest::{remove, remove_tag};
use crate::metadata::events::event;
use crate::metadata::level;
use crate::metadata::limits::{
    CONTENTS_PER_DELETION_STEP, LINKS_PER_DELETION_STEP, MANIFESTS_PER_DELETION_STEP,
    TAGS_PER_DELETION_STEP,
};
use crate::metadata::policies::immutability;
use crate::metadata::recovery::deleted::Subject;
use crate::metadata::recovery::{deleted, trash};
use crate::metadata::state::keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::{deletion, refuse};
use crate::metadata::state::step_bytes::{StepBytes, chosen_part, step_limit};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::upkeep::removed;

/// Marks a repository as being deleted and runs the first step. From then on, the repository reads
/// as absent and refuses writes.
pub(in crate::metadata) fn delete<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    delete: &DeleteRepository,
) -> Result<Response, Fault> {
    let key = keys::repository(&delete.repository);
    let Some(mut row) = transaction.row(&key)?.filter(|row| !row.deleting) else {
        return Ok(refuse(Reason::RepositoryUnknown));
    };
    if let Some(refusal) = immutability::check_repository_deletion(transaction, &delete.repository)?
    {
        return Ok(refusal);
    }
    transaction.emit(event(Kind::RepositoryDelete, &delete.repository, ""));
    trash::begin(
        transaction,
        moment,
        Cause::RepositoryDeletion,
        0,
        delete.purge,
    )?;
    trash::rows::add_repository(transaction, &delete.repository, &row);
    description::remove(transaction, &delete.repository)?;
    row.deleting = true;
    transaction.put(&key, &row);
    let progress = new_progress(transaction)?;
    step(transaction, moment, &delete.repository, progress)
}

/// Runs one bounded step. A deletion removes all tags, then all manifests, then all links, and
/// finally the repository's row.
pub(in crate::metadata) fn step<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    mut row: Deletion,
) -> Result<Response, Fault> {
    removed::trim(transaction, moment)?;
    let is_finished = !remove_tags(transaction, moment, repository, &mut row.last_tag)?
        && !remove_manifests(transaction, moment, repository, &mut row.last_manifest)?
        && !remove_links(transaction, moment, repository, &mut row.last_link)?;
    let key = keys::deletion(repository, "");
    if is_finished {
        transaction.delete(&keys::repository(repository));
        transaction.delete(&key);
    } else {
        transaction.put(&key, &row);
    }
    Ok(deletion(is_finished))
}

/// Removes a batch of the tags after `last`. Returns whether more remain.
fn remove_tags<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    last: &mut String,
) -> Result<bool, Fault> {
    let tags = keys::tags(repository);
    let limit = step_limit(transaction, TAGS_PER_DELETION_STEP)?;
    let mut bytes = StepBytes::at_level(transaction)?;
    for (key, row) in transaction.rows(&tags, &tags.start_after(last), limit)? {
        *last = keys::last_part(&key);
        remove_tag(transaction, moment, repository, last, &row.digest)?;
        bytes.spend_on(transaction, repository, &row.digest)?;
        if bytes.is_spent() {
            break;
        }
    }
    transaction.any_behind(&tags, last)
}

/// Removes a batch of the manifests after `last`, all of which are untagged by now. Returns whether
/// more remain.
fn remove_manifests<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    last: &mut String,
) -> Result<bool, Fault> {
    let manifests = keys::manifests(repository);
    let from = manifests.start_after(last);
    let (mut contents, contents_max) = (0, step_limit(transaction, CONTENTS_PER_DELETION_STEP)?);
    let mut bytes = StepBytes::at_level(transaction)?;
    let limit = chosen_part(transaction, MANIFESTS_PER_DELETION_STEP)?;
    for key in bytes.take_manifests(transaction, &manifests, &from, limit)? {
        *last = keys::last_part(&key);
        // The manifest's own deletion may have begun before that of the repository.
        transaction.delete(&keys::deletion(repository, last));
        removed::note(transaction, moment, repository, last)?;
        announce(transaction, moment, repository, last)?;
        contents += remove(transaction, moment, repository, last)?;
        if contents >= contents_max {
            break;
        }
    }
    transaction.any_behind(&manifests, last)
}

/// Records the deletion of a manifest. From feature level 3, an untagged image also gets an event,
/// because no event of a tag leads to it.
fn announce<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
) -> Result<(), Fault> {
    let row = transaction.row(&keys::manifest(repository, digest))?;
    let row = row.unwrap_or_default();
    if row.unheld_since_ms.is_some_and(|it| it < moment.now_ms)
        && row.subject.is_empty()
        && !row.deleting
        && crate::metadata::state::read::feature_level(transaction)? >= level::PUSH_TIMES
    {
        transaction.emit(event(Kind::ManifestDelete, repository, digest));
    }
    if row.deleting {
        return Ok(());
    }
    deleted::record(
        transaction,
        moment,
        repository,
        Subject::Manifest(digest, &row),
    )
}

/// Removes a batch of the links after `last`, all of which are unreferenced by now. Returns whether
/// more remain.
fn remove_links<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    last: &mut String,
) -> Result<bool, Fault> {
    let links = keys::links(repository);
    let limit = step_limit(transaction, LINKS_PER_DELETION_STEP)?;
    for (key, link) in transaction.rows(&links, &links.start_after(last), limit)? {
        *last = keys::last_part(&key);
        removed::note(transaction, moment, repository, last)?;
        unlink(transaction, moment, repository, last, &link)?;
    }
    transaction.any_behind(&links, last)
}
