//! When the registry first saw a manifest, from which `minimumage` rules measure.
//!
//! A manifest's row has its arrival time, but eviction removes that row. A *sighting* outlives it.
//! Forgetting a sighting can only make a manifest seem newer.

use roadstead_proto::rpc::metadata::Response;
use roadstead_proto::rpc::policy::{RecordSighting, Sighting, SightingSlot};
use roadstead_proto::rpc::state::Counter;

use crate::metadata::limits::{SIGHTING_HOLDERS_MAX, SIGHTINGS_MAX};
use crate::metadata::state::keys::sightings as keys;
use crate::metadata::state::refusal::done;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys as all, read};

/// Returns the recorded sighting of a digest.
pub fn recorded<V: View + ?Sized>(view: &V, digest: &str) -> Result<Option<Sighting>, Fault> {
    view.row(&keys::sighting(digest))
}

/// Returns whether a cached tag serves the manifest in place of one that the pull gate refuses.
pub fn is_kept<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
    now_unix_ms: u64,
) -> Result<bool, Fault> {
    let is_held = recorded(view, digest)?.is_some_and(|it| now_unix_ms < it.kept_until_unix_ms);
    Ok(is_held && view.any(&all::tags_of(repository, digest))?)
}

/// Returns the wall-clock time at which any repository first received a manifest, or `None` if
/// `repository` does not contain it.
pub fn first_seen<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Option<u64>, Fault> {
    let Some(row) = read::manifest(view, repository, digest)? else {
        return Ok(None);
    };
    let mut first = row.pushed_at_unix_ms;
    if let Some(sighting) = recorded(view, digest)? {
        return Ok(Some(first.min(sighting.first_unix_ms)));
    }
    for key in view.keys(&all::holders_of_manifest(digest), &[], SIGHTING_HOLDERS_MAX)? {
        if let Some(other) = read::manifest(view, &all::last_part(&key), digest)? {
            first = first.min(other.pushed_at_unix_ms);
        }
    }
    Ok(Some(first))
}

pub(in crate::metadata) fn record<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    command: &RecordSighting,
) -> Result<Response, Fault> {
    let digest = command.digest.as_str();
    let Some(first_unix_ms) = first_seen(transaction, &command.repository, digest)? else {
        return Ok(done());
    };
    let earlier = recorded(transaction, digest)?;
    if earlier.is_none() {
        take_slot(transaction, digest)?;
    }
    let kept_until_unix_ms = match command.kept_until_unix_ms {
        0 => earlier.unwrap_or_default().kept_until_unix_ms,
        until => until,
    };
    let sighting = Sighting {
        first_unix_ms,
        kept_until_unix_ms,
    };
    transaction.put(&keys::sighting(digest), &sighting);
    Ok(done())
}

/// Gives the digest the next slot of the ring, and forgets the sighting that had it.
fn take_slot<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    digest: &str,
) -> Result<(), Fault> {
    let total = transaction.row(&keys::total())?.unwrap_or_default().value;
    let slot = keys::slot(total % SIGHTINGS_MAX);
    if let Some(oldest) = transaction.row(&slot)? {
        transaction.delete(&keys::sighting(&oldest.digest));
    }
    let digest = digest.to_owned();
    transaction.put(&slot, &SightingSlot { digest });
    transaction.put(&keys::total(), &Counter { value: total + 1 });
    Ok(())
}
