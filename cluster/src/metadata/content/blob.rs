//! Commands that mount, delete, renew or mark stored blobs.

use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{DeleteBlob, MarkDamaged, MountBlob, RenewHold, Response};
use roadstead_proto::rpc::state::Event;
use roadstead_proto::rpc::state::event::Kind;

use super::hold::{link, renew, unlink};
use super::manifest;
use crate::metadata::events::{event, notices};
use crate::metadata::limits::REFERENCES_NAMED_MAX;
use crate::metadata::policies::usage;
use crate::metadata::state::keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::read::is_deleting;
use crate::metadata::state::refusal::{done, refuse, refuse_with_details};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::upkeep::store_move;

/// Links a blob from another repository without copying its content (OCI end-11).
pub(in crate::metadata) fn mount<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    mount: &MountBlob,
) -> Result<Response, Fault> {
    let target = transaction.row(&keys::repository(&mount.repository))?;
    if target.is_some_and(|row| row.deleting) {
        return Ok(refuse(Reason::Deleting));
    }
    let source = transaction.row(&keys::repository(&mount.from))?;
    let is_readable = source.is_some_and(|row| !row.deleting)
        && transaction.has(&keys::link(&mount.from, &mount.digest))?;
    let blob = transaction.row(&keys::blob(&mount.digest))?;
    // A damaged blob must be pushed again, so it is not mounted into more repositories.
    let Some(blob) = blob.filter(|blob| is_readable && !blob.damaged) else {
        return Ok(refuse_with_details(
            Reason::BlobUnknown,
            vec![mount.digest.clone()],
        ));
    };

    if let Some(refusal) =
        usage::check_upload(transaction, &mount.repository, &mount.digest, blob.size)?
    {
        return notices::report_quota(transaction, &mount.repository, &mount.digest, refusal);
    }
    link(transaction, moment, &mount.repository, &mount.digest)?;
    transaction.emit(Event {
        size: blob.size,
        from_repository: mount.from.clone(),
        ..event(Kind::BlobMount, &mount.repository, &mount.digest)
    });
    Ok(done())
}

/// Removes a blob from the repository, unless a manifest there references it (OCI end-10).
pub(in crate::metadata) fn delete<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    delete: &DeleteBlob,
) -> Result<Response, Fault> {
    let (repository, digest) = (&delete.repository, &delete.digest);
    let row = transaction.row(&keys::link(repository, digest))?;
    let is_deleting = is_deleting(transaction, repository)?;
    let Some(row) = row.filter(|_| !is_deleting) else {
        return Ok(refuse_with_details(
            Reason::BlobUnknown,
            vec![digest.clone()],
        ));
    };
    let references = keys::references(repository, digest);
    let manifests = transaction.keys(&references, &[], REFERENCES_NAMED_MAX)?;
    if !manifests.is_empty() {
        let names = manifests.iter().map(|key| keys::last_part(key)).collect();
        return Ok(refuse_with_details(Reason::StillReferenced, names));
    }
    unlink(transaction, moment, repository, digest, &row)?;
    transaction.emit(event(Kind::BlobDelete, repository, digest));
    Ok(done())
}

/// Like [`delete`], but also removes the repository if it is then empty. This undoes an upload that
/// repaired a blob in the trash of a deleted repository.
pub(in crate::metadata) fn delete_last<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    blob: &DeleteBlob,
) -> Result<Response, Fault> {
    let response = delete(transaction, moment, blob)?;
    let key = keys::repository(&blob.repository);
    let row = transaction.row(&key)?;
    if row.is_some_and(|it| !it.deleting && [it.manifests, it.tags, it.links] == [0; 3]) {
        transaction.delete(&key);
        super::description::remove(transaction, &blob.repository)?;
    }
    Ok(response)
}

/// Renews the holds of blobs and manifests before a client is told that they exist. If any no
/// longer exist, returns a refusal that lists them, and still renews the others.
pub(in crate::metadata) fn renew_hold<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    hold: &RenewHold,
) -> Result<Response, Fault> {
    if is_deleting(transaction, &hold.repository)? {
        return Ok(refuse_with_details(
            Reason::BlobUnknown,
            hold.digests.clone(),
        ));
    }
    let mut gone = Vec::new();
    for digest in &hold.digests {
        let is_link = renew(transaction, moment, &hold.repository, digest)?;
        let is_manifest = manifest::renew_unheld(transaction, moment, &hold.repository, digest)?;
        if !is_link && !is_manifest {
            gone.push(digest.clone());
        }
    }
    Ok(if gone.is_empty() {
        done()
    } else {
        refuse_with_details(Reason::BlobUnknown, gone)
    })
}

/// Marks a blob as damaged, or clears the mark. Refuses the command unless the blob is still stored
/// under the object key that was checked.
pub(in crate::metadata) fn mark_damaged<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    mark: &MarkDamaged,
) -> Result<Response, Fault> {
    let key = keys::blob(&mark.digest);
    match transaction.row(&key)? {
        Some(mut blob) if blob.object_key == mark.object_key => {
            blob.damaged = !mark.sound;
            transaction.put(&key, &blob);
            store_move::revise(transaction)?;
            super::changes::count(transaction, super::changes::DAMAGE)?;
            Ok(done())
        }
        _ => Ok(refuse_with_details(
            Reason::BlobUnknown,
            vec![mark.digest.clone()],
        )),
    }
}
