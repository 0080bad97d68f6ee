//! Commands for uploads: their ownership, their progress and their commit as blobs.
//!
//! Every command carries the epoch that its sender knows. A claim increments the epoch, so later
//! commands from a former owner are refused, and its later writes go to a key that is no longer in
//! use.

use bytes::Bytes;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{
    BeginUpload, CancelUpload, CheckpointUpload, ClaimUpload, Claimed, CommitUpload, ReleaseUpload,
    Response,
};
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Blob, Committed, Event, Upload, object};

use super::hold::{link, reclaim, renew};
use super::import;
use crate::metadata::Table;
use crate::metadata::events::{event, notices};
use crate::metadata::limits::{COMMITTED_FOR_MS, COMMITTED_SWEPT_MAX};
use crate::metadata::policies::usage;
use crate::metadata::state::keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::read::is_deleting;
use crate::metadata::state::refusal::{done, refuse, refuse_with_details, respond};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::upkeep::store_move;

/// The credential of the registry's own repairs, which no client can present. Their uploads only
/// replace the object of a blob that is still damaged. They link nothing, so they need no quota and
/// cannot undo a deletion. Commands carry a credential from feature level 3.
pub const REPAIR_CREDENTIAL: &str = "repair";

/// Returns the upload's row if it has this epoch, and otherwise the refusal.
fn current<V: View + ?Sized>(
    transaction: &Transaction<'_, V>,
    upload: &str,
    epoch: u64,
) -> Result<Result<Upload, Response>, Fault> {
    Ok(match transaction.row(&keys::upload(upload))? {
        Some(row) if row.epoch == epoch => Ok(row),
        Some(_) => Err(refuse(Reason::EpochStale)),
        None => Err(refuse(Reason::UploadUnknown)),
    })
}

/// Reclaims the object that the upload used before a takeover, if there is one.
fn reclaim_former_key<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    row: &mut Upload,
) -> Result<(), Fault> {
    if !row.former_key.is_empty() {
        let former_key = std::mem::take(&mut row.former_key);
        let checkpoint = row.checkpoint.clone();
        reclaim(transaction, moment, &former_key, checkpoint, row.offset)?;
    }
    Ok(())
}

/// Starts an upload session. No object is created before this command is applied.
pub(in crate::metadata) fn begin<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    begin: &BeginUpload,
) -> Result<Response, Fault> {
    if let Some(row) = transaction.row(&keys::upload(&begin.upload))? {
        let is_retry = row.epoch == 1 && row.object_key == begin.object_key;
        return Ok(if is_retry {
            done()
        } else {
            refuse(Reason::KeyUsed)
        });
    }
    if transaction.has(&keys::object(&begin.object_key))? {
        return Ok(refuse(Reason::KeyUsed));
    }
    if is_deleting(transaction, &begin.repository)? {
        return Ok(refuse(Reason::Deleting));
    }
    let row = Upload {
        repository: begin.repository.clone(),
        object_key: begin.object_key.clone(),
        algorithm: begin.algorithm.clone(),
        owner: begin.owner,
        epoch: 1,
        started_at_unix_ms: moment.unix_ms,
        updated_at_ms: moment.now_ms,
        ..Upload::default()
    };
    transaction.put(&keys::upload(&begin.upload), &row);
    let state = object::State::Uploading(begin.upload.clone());
    store_move::put_new(transaction, &begin.object_key, state)?;
    Ok(done())
}

/// Records that the upload is durable up to an offset, before that offset is reported to the
/// client.
pub(in crate::metadata) fn checkpoint<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    at: &CheckpointUpload,
) -> Result<Response, Fault> {
    let mut row = match current(transaction, &at.upload, at.epoch)? {
        Ok(row) => row,
        Err(refusal) => return Ok(refusal),
    };
    if at.offset < row.offset {
        return Ok(refuse(Reason::OffsetBehind));
    }
    reclaim_former_key(transaction, moment, &mut row)?;
    row.offset = at.offset;
    row.hash_state = at.hash_state.clone();
    row.checkpoint = at.checkpoint.clone();
    row.updated_at_ms = moment.now_ms;
    transaction.put(&keys::upload(&at.upload), &row);
    Ok(done())
}

/// Records a checkpoint and releases the upload, so that the next owner can continue under the same
/// key.
pub(in crate::metadata) fn release<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    release: &ReleaseUpload,
) -> Result<Response, Fault> {
    let at = CheckpointUpload {
        upload: release.upload.clone(),
        epoch: release.epoch,
        offset: release.offset,
        hash_state: release.hash_state.clone(),
        checkpoint: release.checkpoint.clone(),
    };
    let response = checkpoint(transaction, moment, &at)?;
    if let (Some(Outcome::Done(_)), Some(mut row)) = (
        &response.outcome,
        transaction.row(&keys::upload(&release.upload))?,
    ) {
        row.released = true;
        transaction.put(&keys::upload(&release.upload), &row);
    }
    Ok(response)
}

/// Transfers an upload to a new owner. It keeps its key if it was released, and otherwise moves to
/// a fresh key.
pub(in crate::metadata) fn claim<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    claim: &ClaimUpload,
) -> Result<Response, Fault> {
    let Some(mut row) = transaction.row(&keys::upload(&claim.upload))? else {
        return Ok(refuse(Reason::UploadUnknown));
    };
    if row.epoch != claim.epoch_seen {
        // The fresh key is random, so only a retry of the claim that set it can match.
        let is_retry = Some(row.epoch) == claim.epoch_seen.checked_add(1)
            && row.owner == claim.owner
            && row.object_key == claim.fresh_key;
        return Ok(if is_retry {
            claimed(row)
        } else {
            refuse(Reason::EpochStale)
        });
    }
    if row.released {
        row.released = false;
    } else {
        if transaction.has(&keys::object(&claim.fresh_key))? {
            return Ok(refuse(Reason::KeyUsed));
        }
        // A takeover copies within one store.
        let state = object::State::Uploading(claim.upload.clone());
        store_move::put_beside(transaction, &claim.fresh_key, &row.object_key, state)?;
        let abandoned = std::mem::replace(&mut row.object_key, claim.fresh_key.clone());
        if row.former_key.is_empty() {
            row.former_key = abandoned;
        } else {
            // The previous claimant recorded no checkpoint, so the data is still under
            // `former_key`.
            reclaim(transaction, moment, &abandoned, Bytes::new(), 0)?;
        }
    }
    row.epoch += 1;
    row.owner = claim.owner;
    row.updated_at_ms = moment.now_ms;
    transaction.put(&keys::upload(&claim.upload), &row);
    Ok(claimed(row))
}

fn claimed(row: Upload) -> Response {
    respond(Outcome::Claimed(Claimed { upload: Some(row) }))
}

/// Commits a complete upload with a verified digest, and links the blob into the repository.
pub(in crate::metadata) fn commit<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    commit: &CommitUpload,
) -> Result<Response, Fault> {
    let mut row = match current(transaction, &commit.upload, commit.epoch)? {
        Ok(row) => row,
        Err(refusal) => {
            return Ok(replay_commit(transaction, moment, commit)?.unwrap_or(refusal));
        }
    };
    let is_repair = transaction.is_repair;
    if !is_repair && is_deleting(transaction, &row.repository)? {
        return Ok(refuse(Reason::Deleting));
    }

    if !is_repair
        && let Some(refusal) =
            usage::check_upload(transaction, &row.repository, &commit.digest, commit.size)?
    {
        let refusal = notices::report_quota(transaction, &row.repository, &commit.digest, refusal)?;
        row.offset = commit.size;
        end(transaction, moment, &commit.upload, row)?;
        return Ok(refusal);
    }
    reclaim_former_key(transaction, moment, &mut row)?;
    let stored = transaction.row(&keys::blob(&commit.digest))?;
    if stored.as_ref().map_or(is_repair, |blob| !blob.damaged) {
        reclaim(
            transaction,
            moment,
            &row.object_key,
            Bytes::new(),
            commit.size,
        )?;
    } else {
        let is_resized = stored.as_ref().is_some_and(|blob| blob.size != commit.size);
        let mut links = 0;
        if let Some(damaged) = stored {
            import::reclaim_unless_protected(transaction, moment, &damaged)?;
            links = damaged.links;
        }
        let state = object::State::Live(commit.digest.clone());
        store_move::put_beside(transaction, &row.object_key, &row.object_key, state)?;
        let blob = Blob {
            size: commit.size,
            object_key: row.object_key.clone(),
            committed_at_unix_ms: moment.unix_ms,
            damaged: false,
            links,
        };
        transaction.put(&keys::blob(&commit.digest), &blob);
        if is_resized {
            usage::recount(transaction, &commit.digest)?;
        }
    }
    if !is_repair {
        link(transaction, moment, &row.repository, &commit.digest)?;
        transaction.emit(Event {
            size: commit.size,
            ..event(Kind::BlobPush, &row.repository, &commit.digest)
        });
    }
    transaction.delete(&keys::upload(&commit.upload));
    remember_commit(
        transaction,
        moment,
        &commit.upload,
        &commit.digest,
        row.repository,
    )?;
    Ok(done())
}

/// Returns the response to a repeated commit, which succeeds as long as the link exists. Returns
/// `None` if there is no matching, unexpired record of the commit.
fn replay_commit<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    commit: &CommitUpload,
) -> Result<Option<Response>, Fault> {
    let key = keys::committed(&commit.upload, &commit.digest);
    let Some(row) = transaction.row(&key)? else {
        return Ok(None);
    };
    if row.repository != commit.repository || row.expires_at_ms <= moment.now_ms {
        return Ok(None);
    }
    let is_linked = !is_deleting(transaction, &row.repository)?
        && renew(transaction, moment, &row.repository, &commit.digest)?;
    let unknown = || refuse_with_details(Reason::BlobUnknown, vec![commit.digest.clone()]);
    Ok(Some(if is_linked { done() } else { unknown() }))
}

/// Records a commit and drops a few expired records. Upload IDs are random, so the rows that follow
/// this one are a random sample. In a steady state, about a quarter of the table has expired.
fn remember_commit<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    upload: &str,
    digest: &str,
    repository: String,
) -> Result<(), Fault> {
    let key = keys::committed(upload, digest);
    let sample = transaction.rows(&keys::all_committed(), key.bytes(), COMMITTED_SWEPT_MAX)?;
    for (key, row) in sample {
        if row.expires_at_ms <= moment.now_ms {
            transaction.delete_raw(Table::Committed, key);
        }
    }
    let expires_at_ms = moment.now_ms.saturating_add(COMMITTED_FOR_MS);
    transaction.put(
        &key,
        &Committed {
            repository,
            expires_at_ms,
        },
    );
    Ok(())
}

/// Cancels an upload, because the client aborted it or its content is invalid.
pub(in crate::metadata) fn cancel<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    cancel: &CancelUpload,
) -> Result<Response, Fault> {
    let row = match current(transaction, &cancel.upload, cancel.epoch)? {
        Ok(row) => row,
        Err(refusal) => return Ok(refusal),
    };
    end(transaction, moment, &cancel.upload, row)?;
    Ok(done())
}

/// Ends an upload without creating a blob, and reclaims its objects.
pub(in crate::metadata) fn end<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    upload: &str,
    mut row: Upload,
) -> Result<(), Fault> {
    if row.former_key.is_empty() {
        let checkpoint = row.checkpoint.clone();
        reclaim(transaction, moment, &row.object_key, checkpoint, row.offset)?;
    } else {
        reclaim_former_key(transaction, moment, &mut row)?;
        reclaim(transaction, moment, &row.object_key, Bytes::new(), 0)?;
    }
    transaction.delete(&keys::upload(upload));
    Ok(())
}
