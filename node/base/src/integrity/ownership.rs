//! The ownership check that guards every operation with an outside effect: replication, webhooks,
//! retention, cache eviction and deletes. A restored, copied or rolled-back node fails it until it
//! is verified.

use roadstead_cluster::boxed;
use roadstead_cluster::{Metadata, StoreCheck, read};
use roadstead_proto::rpc::state::Settings;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::divergence;
use super::limits::{FIRST_CHECK_TIMEOUT, OWNERSHIP_POLL};
use super::marker::StoreGuard;
use crate::conditions::content::REHEARSAL_REASON;
use crate::error::CollectionError;
use crate::runtime::polling::next_poll;

/// The bit that marks the incarnation of a rehearsal. The incarnation exists at every feature
/// level, and every backup and marker carries it. The bit is low enough for JSON numbers to stay
/// exact.
const REHEARSAL: u64 = 1 << 44;

/// Why this node must have no outside effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("{REHEARSAL_REASON}")]
    Rehearsal,
    #[error("the metadata was restored, copied or rolled back; run `roadstead verify`")]
    Unverified,
    #[error("this node cannot confirm that it owns the object store; check its log")]
    Unconfirmed,
}

impl From<Refusal> for CollectionError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Unverified => Self::Unverified,
            Refusal::Rehearsal | Refusal::Unconfirmed => Self::Alarm(refusal.to_string()),
        }
    }
}

/// Checks that this node may act. It contacts neither the store nor other nodes.
#[boxed]
pub async fn check(metadata: &Metadata) -> Result<(), Refusal> {
    // Wait for the store check before reading the settings, because it records a divergence in
    // them.
    let store = timeout(FIRST_CHECK_TIMEOUT, metadata.store_check()).await;
    let settings = metadata.read_local(|view| read::settings(view));
    check_settings(&settings.ok().flatten().ok_or(Refusal::Unconfirmed)?)?;
    // Only the leader repeats a comparison with the archive that failed at startup.
    let may_be_outdated = metadata.archive().awaits_comparison() && metadata.status().is_leader;
    if store != Ok(StoreCheck::Passed) || may_be_outdated || metadata.check_owner().is_err() {
        return Err(Refusal::Unconfirmed);
    }
    Ok(())
}

/// The replicated part of [`check`], for callers that check the store themselves before each delete.
pub fn check_settings(settings: &Settings) -> Result<(), Refusal> {
    if is_rehearsal(settings.incarnation) {
        Err(Refusal::Rehearsal)
    } else if settings.verify_due {
        Err(Refusal::Unverified)
    } else {
        Ok(())
    }
}

/// Completes when [`check`] passes.
#[boxed]
pub async fn wait(metadata: &Metadata) {
    while check(metadata).await.is_err() {
        sleep(OWNERSHIP_POLL).await;
    }
}

/// Makes [`check`] fail until the returned task has checked for other users of the store, and
/// whenever the marker is wrong. Must be called before any worker starts.
pub fn watch(guard: StoreGuard) -> impl Future<Output = ()> + Send {
    guard.metadata().set_store_check(StoreCheck::Pending);
    async move {
        let metadata = guard.metadata();
        while divergence::compare(&guard).await.is_err() {
            metadata.set_store_check(StoreCheck::Failed);
            sleep(OWNERSHIP_POLL * 4).await;
        }
        loop {
            metadata.set_store_check(match guard.alarm() {
                None => StoreCheck::Passed,
                Some(_) => StoreCheck::Failed,
            });
            next_poll(OWNERSHIP_POLL).await;
        }
    }
}

pub fn is_rehearsal(incarnation: u64) -> bool {
    incarnation & REHEARSAL != 0
}

/// Returns an incarnation above `last`. The step is random, so that two concurrent restores can
/// tell their markers apart.
pub fn next_incarnation(last: u64, for_rehearsal: bool) -> u64 {
    let step = 1 + u64::from(Uuid::new_v4().as_fields().0 >> 8);
    let next = last + step;
    if is_rehearsal(next) == for_rehearsal {
        return next;
    }
    (next / REHEARSAL + 1) * REHEARSAL + step
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incarnations_rise_and_are_rehearsals_only_on_request() {
        for last in [
            1,
            REHEARSAL - 1,
            REHEARSAL,
            2 * REHEARSAL - 1,
            2 * REHEARSAL,
        ] {
            for wanted in [false, true] {
                let next = next_incarnation(last, wanted);
                assert!(next > last, "{last} {wanted}");
                assert_eq!(is_rehearsal(next), wanted, "{last}");
            }
        }
    }
}
