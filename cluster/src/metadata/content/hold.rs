//! Links and holds. A link records that a repository contains a blob, and its hold protects it
//! while no manifest references it.
//!
//! An unreferenced link has a row in `candidates`, keyed by the end of its hold. A referenced link
//! has no such row. Every function in this module maintains that invariant.

use bytes::Bytes;
use roadstead_proto::rpc::metadata::BlobPull;
use roadstead_proto::rpc::state::{Blob, Link, Presence, Reclaimed, Repository, object};

use super::import;
use crate::metadata::level;
use crate::metadata::policies::usage;
use crate::metadata::state::keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::read::linked_blob;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// Returns the start and end of a new hold. The start is `None` at feature level 1, which does not
/// record it.
///
/// A hold lasts two grace periods. It is renewed when less than one remains, so a client can always
/// rely on at least one.
fn new_hold<V: View + ?Sized>(
    transaction: &Transaction<'_, V>,
    moment: Moment,
) -> Result<(Option<u64>, u64), Fault> {
    let settings = transaction.row(&keys::settings())?.unwrap_or_default();
    let since_ms = (settings.feature_level >= level::FORCED_COLLECTION).then_some(moment.now_ms);
    Ok((
        since_ms,
        moment
            .now_ms
            .saturating_add(settings.grace_ms.saturating_mul(2)),
    ))
}

/// Returns the repository's row, or a new row if there is none. Writes nothing.
pub(in crate::metadata) fn repository_or_new<V: View + ?Sized>(
    transaction: &Transaction<'_, V>,
    moment: Moment,
    name: &str,
) -> Result<Repository, Fault> {
    let fresh = || Repository {
        created_at_unix_ms: moment.unix_ms,
        ..Repository::default()
    };
    Ok(transaction
        .row(&keys::repository(name))?
        .unwrap_or_else(fresh))
}

/// Links a blob into a repository, or renews its hold if it is already linked.
pub(in crate::metadata) fn link<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
) -> Result<(), Fault> {
    if renew(transaction, moment, repository, digest)? {
        return usage::count(transaction, repository, digest);
    }
    let (held_since_ms, hold_until_ms) = new_hold(transaction, moment)?;
    let link = Link {
        linked_at_unix_ms: moment.unix_ms,
        hold_until_ms,
        held_since_ms,
        pulled_at_unix_ms: 0,
    };
    transaction.put(&keys::link(repository, digest), &link);
    transaction.put(&keys::linked_in(digest, repository), &Presence {});
    // If validation is disabled, a manifest may already reference the blob.
    if !transaction.any(&keys::references(repository, digest))? {
        transaction.put(
            &keys::candidate(hold_until_ms, repository, digest),
            &Presence {},
        );
    }
    let mut blob = linked_blob(transaction, digest)?;
    blob.links += 1;
    transaction.put(&keys::blob(digest), &blob);
    let mut row = repository_or_new(transaction, moment, repository)?;
    row.links += 1;
    transaction.put(&keys::repository(repository), &row);
    usage::count(transaction, repository, digest)
}

/// Renews the hold of an unreferenced link. Returns whether the link exists, referenced or not.
pub(in crate::metadata) fn renew<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
) -> Result<bool, Fault> {
    let key = keys::link(repository, digest);
    let Some(mut link) = transaction.row(&key)? else {
        return Ok(false);
    };
    if !transaction.any(&keys::references(repository, digest))? {
        transaction.delete(&keys::candidate(link.hold_until_ms, repository, digest));
        let (since_ms, until_ms) = new_hold(transaction, moment)?;
        link.held_since_ms = since_ms;
        // Lowering the grace period must not shorten a hold that a client already relies on.
        link.hold_until_ms = until_ms.max(link.hold_until_ms);
        transaction.put(&key, &link);
        transaction.put(
            &keys::candidate(link.hold_until_ms, repository, digest),
            &Presence {},
        );
    }
    Ok(true)
}

/// Records the pull of an unreferenced link, and holds it until the cache is due to evict it.
pub(in crate::metadata) fn keep_pulled<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    pull: &BlobPull,
) -> Result<(), Fault> {
    let (repository, digest) = (&pull.repository, &pull.digest);
    let key = keys::link(repository, digest);
    let Some(mut link) = transaction.row(&key)? else {
        return Ok(());
    };
    if transaction.any(&keys::references(repository, digest))? {
        return Ok(());
    }
    transaction.delete(&keys::candidate(link.hold_until_ms, repository, digest));
    let (since_ms, until_ms) = new_hold(transaction, moment)?;
    let until_ms = until_ms.saturating_add(pull.kept_for_ms);
    link.held_since_ms = since_ms;
    link.hold_until_ms = until_ms.max(link.hold_until_ms);
    link.pulled_at_unix_ms = moment.unix_ms;
    transaction.put(&key, &link);
    transaction.put(
        &keys::candidate(link.hold_until_ms, repository, digest),
        &Presence {},
    );
    Ok(())
}

/// Removes a link from `candidates` because a manifest of the repository now references it. Call
/// this before writing the reference.
pub(in crate::metadata) fn retain<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    digest: &str,
) -> Result<(), Fault> {
    if let Some(link) = transaction.row(&keys::link(repository, digest))? {
        transaction.delete(&keys::candidate(link.hold_until_ms, repository, digest));
    }
    Ok(())
}

/// Removes an unreferenced link, and then the blob if nothing else has it. Returns whether an object
/// was queued for deletion.
pub(in crate::metadata) fn unlink<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
    link: &Link,
) -> Result<bool, Fault> {
    usage::release(transaction, repository, digest)?;
    transaction.delete(&keys::link(repository, digest));
    transaction.delete(&keys::linked_in(digest, repository));
    transaction.delete(&keys::candidate(link.hold_until_ms, repository, digest));
    let mut row = repository_or_new(transaction, moment, repository)?;
    row.links = row.links.checked_sub(1).ok_or_else(|| {
        Fault::Corrupt(format!(
            "the link count of repository {repository} is too low"
        ))
    })?;
    transaction.put(&keys::repository(repository), &row);
    let mut blob = linked_blob(transaction, digest)?;
    let miscounted = || Fault::Corrupt(format!("the link count of blob {digest} is too low"));
    blob.links = blob.links.checked_sub(1).ok_or_else(miscounted)?;
    transaction.put(&keys::blob(digest), &blob);
    if blob.links > 0 || transaction.any(&keys::trash::pins(digest))? {
        return Ok(false);
    }
    release_blob(transaction, moment, digest, &blob)
}

/// Deletes the record of a blob that neither a repository nor the trash has, and reclaims its object.
/// Returns whether an object was queued for deletion.
pub(in crate::metadata) fn release_blob<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    digest: &str,
    blob: &Blob,
) -> Result<bool, Fault> {
    transaction.delete(&keys::blob(digest));
    import::reclaim_unless_protected(transaction, moment, blob)
}

/// Queues an object that nothing references for deletion. `size` is the number of bytes that the
/// deletion frees, as recorded in the metadata.
pub(in crate::metadata) fn reclaim<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    object_key: &str,
    checkpoint: Bytes,
    size: u64,
) -> Result<(), Fault> {
    let reclaimed = Reclaimed {
        since_ms: moment.now_ms,
        checkpoint,
        size,
    };
    transaction.put(&keys::reclaimable(moment.now_ms, object_key), &Presence {});
    let state = object::State::Reclaimed(reclaimed);
    crate::metadata::upkeep::store_move::put_beside(transaction, object_key, object_key, state)
}
