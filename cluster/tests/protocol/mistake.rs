//! Seeded bugs. Each must violate a property, which shows that a passing check is meaningful.

use roadstead_cluster::metadata::Transaction;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::{Memory, ViewExt};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{ClaimUpload, Condemn, ReleaseUpload};
use roadstead_proto::rpc::state::{Object, Reclaimed, object};

use super::universe::NOW_MS;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mistake {
    /// An upload reuses a key that was used before and has been forgotten.
    ReusedKey,
    /// `Condemn` does not recheck the links that the collector read.
    NoSecondCheck,
    /// `ForceCondemn` overrides references as well as holds.
    ForceIgnoresReferences,
    /// The sweep looks up keys before it lists the store.
    LookUpBeforeList,
    /// A claim keeps the key of an upload that was not released.
    ClaimKeepsKey,
    /// The owner releases the upload while a write is in flight.
    ReleaseWithWriteInFlight,
    /// The sweep deletes the key that an upload used before a takeover.
    SweepTakesFormerKey,
    /// A repeated commit gets the original response, even if its link has since been removed.
    RepeatedCommitUnchecked,
    /// `HEAD` returns 200 without renewing the hold, however little of it remains.
    HeadRenewsNothing,
    /// The sweep never runs.
    NoSweep,
}

/// Executes `Condemn` without its recheck, so it also removes links that are now referenced or
/// held.
pub(super) fn condemn_unchecked(transaction: &mut Transaction<'_, Memory>, condemn: &Condemn) {
    for name in &condemn.links {
        let (repository, digest) = (&name.repository, &name.digest);
        let row = |transaction: &Transaction<'_, Memory>| {
            let link = transaction.row(&keys::link(repository, digest));
            link.expect("a link that decodes")
        };
        let Some(link) = row(transaction) else {
            continue;
        };
        transaction.delete(&keys::link(repository, digest));
        transaction.delete(&keys::linked_in(digest, repository));
        transaction.delete(&keys::candidate(link.hold_until_ms, repository, digest));
        let counters = transaction.row(&keys::repository(repository));
        let mut counters = counters.expect("counters").unwrap_or_default();
        counters.links -= 1;
        transaction.put(&keys::repository(repository), &counters);
        let blob = transaction.row(&keys::blob(digest));
        let mut blob = blob.expect("a row that decodes").expect("a blob");
        blob.links -= 1;
        if blob.links > 0 {
            transaction.put(&keys::blob(digest), &blob);
            continue;
        }
        transaction.delete(&keys::blob(digest));
        let reclaimed = Reclaimed {
            since_ms: NOW_MS,
            ..Reclaimed::default()
        };
        let object = Object {
            state: Some(object::State::Reclaimed(reclaimed)),
            ..Object::default()
        };
        transaction.put(&keys::object(&blob.object_key), &object);
        transaction.put(
            &keys::reclaimable(NOW_MS, &blob.object_key),
            &roadstead_proto::rpc::state::Presence {},
        );
    }
}

/// Builds the release that a faulty claim wrongly assumes, from the upload's current row.
pub(super) fn pretended_release(state: &Memory, claim: &ClaimUpload) -> Action {
    let row = state.row(&keys::upload(&claim.upload));
    let row = row.expect("an upload that decodes").unwrap_or_default();
    Action::ReleaseUpload(ReleaseUpload {
        upload: claim.upload.clone(),
        epoch: claim.epoch_seen,
        offset: row.offset,
        hash_state: row.hash_state,
        checkpoint: row.checkpoint,
    })
}
