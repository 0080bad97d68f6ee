//! Deletions that may span several commands, each of which does a bounded amount of work.
//!
//! The target reads as absent from the first command on. A row in `deletions` remains until the
//! last command, so that any node can resume the deletion.

use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{ContinueDeletion, DeleteManifest, Response};
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Deletion, Manifest};

use super::manifest::{remove, remove_tag, renew_unheld};
use super::repository;
use crate::metadata::events::event;
use crate::metadata::limits::{REFERRERS_PER_DELETION_STEP, TAGS_PER_DELETION_STEP};
use crate::metadata::policies::{immutability, scans};
use crate::metadata::recovery::deleted::Subject;
use crate::metadata::recovery::{deleted, trash};
use crate::metadata::state::keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::read::is_deleting;
use crate::metadata::state::refusal::{deletion, refuse};
use crate::metadata::state::step_bytes::{StepBytes, step_limit};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// Deletes a manifest and the repository's tags that point to it (OCI end-9, by digest).
pub(in crate::metadata) fn delete_manifest<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    delete: &DeleteManifest,
) -> Result<Response, Fault> {
    let (repository, digest) = (&delete.repository, &delete.digest);
    let row = transaction.row(&keys::manifest(repository, digest))?;
    let Some(row) = row.filter(|row| !row.deleting) else {
        return Ok(refuse(Reason::ManifestUnknown));
    };
    if is_deleting(transaction, repository)? {
        return Ok(refuse(Reason::ManifestUnknown));
    }
    if let Some(refusal) = immutability::check_manifest_deletion(transaction, repository, digest)? {
        return Ok(refusal);
    }
    let subject = (repository.as_str(), Subject::Manifest(digest, &row));
    if !deleted::forward(transaction, subject, delete.forwarded.as_ref())? {
        return Ok(refuse(Reason::Protected));
    }
    if let Some(refusal) =
        trash::begin_deletion(transaction, moment, delete.cause(), repository, digest)?
    {
        return Ok(refusal);
    }
    // Nobody pushed the report and SBOM of a built-in scan, so nobody else would delete them.
    let attachments = scans::attachments::of(transaction, repository, digest)?;
    let response = begin(transaction, moment, repository, digest, row)?;
    for attachment in attachments {
        scans::attachments::remove(transaction, moment, repository, &attachment, |_| true)?;
    }
    Ok(response)
}

/// Marks a manifest as being deleted, so that it reads as absent, and runs the first step. That
/// step completes the deletion if the manifest has few tags and referrers.
pub(in crate::metadata) fn begin<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
    mut row: Manifest,
) -> Result<Response, Fault> {
    transaction.emit(event(Kind::ManifestDelete, repository, digest));
    deleted::record(
        transaction,
        moment,
        repository,
        Subject::Manifest(digest, &row),
    )?;
    row.deleting = true;
    transaction.put(&keys::manifest(repository, digest), &row);
    let progress = new_progress(transaction)?;
    step(transaction, moment, repository, digest, progress)
}

/// Returns the row of a deletion that begins in this command.
pub(in crate::metadata) fn new_progress<V: View + ?Sized>(
    transaction: &Transaction<'_, V>,
) -> Result<Deletion, Fault> {
    let is_recorded = deleted::is_recorded(transaction)?;
    Ok(Deletion {
        record: transaction.removal.clone(),
        cause: transaction.cause.filter(|_| is_recorded).map(i32::from),
        ..Deletion::default()
    })
}

/// Runs the next step of a deletion. Reports the deletion as finished if it is not in progress.
pub(in crate::metadata) fn resume<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    next: &ContinueDeletion,
) -> Result<Response, Fault> {
    let (repository, digest) = (&next.repository, &next.digest);
    let Some(row) = transaction.row(&keys::deletion(repository, digest))? else {
        return Ok(deletion(true));
    };
    trash::resume(transaction, row.record.as_ref())?;
    transaction.cause = Some(row.cause());
    if digest.is_empty() {
        repository::step(transaction, moment, repository, row)
    } else {
        step(transaction, moment, repository, digest, row)
    }
}

/// Runs one bounded step. A deletion removes the tags, then releases the referrers, and finally
/// removes the manifest.
fn step<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
    mut row: Deletion,
) -> Result<Response, Fault> {
    let key = keys::deletion(repository, digest);
    let tags = keys::tags_of(repository, digest);
    let limit = step_limit(transaction, TAGS_PER_DELETION_STEP)?;
    for key in transaction.keys(&tags, &tags.start_after(&row.last_tag), limit)? {
        row.last_tag = keys::last_part(&key);
        remove_tag(transaction, moment, repository, &row.last_tag, digest)?;
    }
    if transaction.any_behind(&tags, &row.last_tag)? {
        transaction.put(&key, &row);
        return Ok(deletion(false));
    }
    let last_released =
        release_referrers(transaction, moment, repository, digest, &row.last_referrer)?;
    if let Some(last_referrer) = last_released {
        row.last_referrer = last_referrer;
        transaction.put(&key, &row);
        return Ok(deletion(false));
    }
    remove(transaction, moment, repository, digest)?;
    transaction.delete(&key);
    Ok(deletion(true))
}

/// Releases a batch of the subject's referrers. Those that nothing else holds count as unheld from
/// now. Returns the last released referrer if more remain.
fn release_referrers<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    subject: &str,
    last: &str,
) -> Result<Option<String>, Fault> {
    let prefix = keys::referrers(repository, subject);
    let limit = step_limit(transaction, REFERRERS_PER_DELETION_STEP)?;
    let found = transaction.keys(&prefix, &prefix.start_after(last), limit + 1)?;
    let mut bytes = StepBytes::at_level(transaction)?;
    let mut last_released = None;
    for (count, key) in found.iter().enumerate() {
        if count == limit || bytes.is_spent() {
            return Ok(last_released);
        }
        let referrer = keys::last_part(key);
        renew_unheld(transaction, moment, repository, &referrer)?;
        bytes.spend_on(transaction, repository, &referrer)?;
        last_released = Some(referrer);
    }
    Ok(None)
}
