//! When each manifest was last pulled, or pushed again by digest, and when a cache last served a
//! blob that has no manifest.

use roadstead_proto::rpc::metadata::{OriginTimes, RecordPulls, Response};
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::rpc::state::{Activity, Counter};

use crate::metadata::limits::PULL_RESOLUTION_MS;
use crate::metadata::state::keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::done;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// Returns the recorded activity of a manifest.
pub fn of<V: View + ?Sized>(view: &V, repository: &str, digest: &str) -> Result<Activity, Fault> {
    Ok(view
        .row(&keys::policy::activity(repository, digest))?
        .unwrap_or_default())
}

/// Returns the cluster time before which pulls are unknown. Any manifest may have been pulled until
/// then.
pub(crate) fn recorded_since_ms<V: View + ?Sized>(view: &V) -> Result<u64, Fault> {
    Ok(view
        .row(&keys::policy::pulls_since())?
        .unwrap_or_default()
        .value)
}

/// Returns how far a recorded pull time may lag behind the last pull under this policy.
pub(crate) fn pull_resolution_ms(policy: &Policy) -> u64 {
    let windows = policy
        .retention
        .iter()
        .flat_map(|rule| [rule.keep_pulled_within_ms, rule.untagged_ms]);
    let resolutions = windows
        .filter(|window| *window > 0)
        .map(|window| window / 10);
    resolutions.fold(PULL_RESOLUTION_MS, u64::min)
}

/// Returns how far a recorded pull time may lag behind the last pull under the current policy and
/// `gc.untagged`.
pub fn resolution_ms<V: View + ?Sized>(view: &V) -> Result<u64, Fault> {
    let policy = crate::metadata::policies::policy::current(view)?
        .policy
        .unwrap_or_default();
    let untagged_ms = crate::metadata::untagged_age_ms(
        &crate::metadata::state::read::settings(view)?.unwrap_or_default(),
    );
    Ok(pull_resolution_ms(&policy).min(untagged_ms.map_or(u64::MAX, |age| age / 10)))
}

/// Declares that pulls before now may be missing from the record.
pub(in crate::metadata) fn restart<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
) {
    let value = moment.now_ms;
    transaction.put(&keys::policy::pulls_since(), &Counter { value });
}

pub(in crate::metadata) fn record_pulls<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    pulls: &RecordPulls,
) -> Result<Response, Fault> {
    if pulls.is_incomplete {
        restart(transaction, moment);
    }
    if !pulls.manifests.is_empty() {
        super::changes::count(transaction, super::changes::PULLS)?;
    }
    for name in &pulls.manifests {
        let (repository, digest) = (&name.repository, &name.digest);
        if transaction.has(&keys::manifest(repository, digest))? {
            let row = Activity {
                pulled_at_ms: moment.now_ms,
                pulled_at_unix_ms: moment.unix_ms,
                ..of(transaction, repository, digest)?
            };
            transaction.put(&keys::policy::activity(repository, digest), &row);
        }
    }
    for pull in &pulls.blobs {
        super::hold::keep_pulled(transaction, moment, pull)?;
    }
    for times in &pulls.origins {
        record_origin(transaction, moment, times)?;
    }
    Ok(done())
}

/// A claimed pull can only keep an image longer, and no longer than a pull now would.
fn record_origin<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    times: &OriginTimes,
) -> Result<(), Fault> {
    let (repository, digest) = (&times.repository, &times.digest);
    if !transaction.has(&keys::manifest(repository, digest))? {
        return Ok(());
    }
    let mut row = of(transaction, repository, digest)?;
    if row.origin_unix_ms == 0 {
        row.origin_unix_ms = times.pushed_at_unix_ms.min(moment.unix_ms);
    }
    let pulled = times.pulled_at_unix_ms.min(moment.unix_ms);
    if pulled > row.pulled_at_unix_ms {
        let at_ms = moment.now_ms.saturating_sub(moment.unix_ms - pulled);
        row.pulled_at_ms = row.pulled_at_ms.max(at_ms);
        row.pulled_at_unix_ms = pulled;
    }
    transaction.put(&keys::policy::activity(repository, digest), &row);
    Ok(())
}

pub(in crate::metadata) fn count_pulls<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    digest: &str,
    pulls: u64,
) -> Result<(), Fault> {
    if transaction.has(&keys::manifest(repository, digest))? {
        let mut row = of(transaction, repository, digest)?;
        row.pulls = row.pulls.saturating_add(pulls);
        transaction.put(&keys::policy::activity(repository, digest), &row);
    }
    Ok(())
}

pub(in crate::metadata) fn record_repush<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
) -> Result<(), Fault> {
    let row = Activity {
        repushed_at_ms: moment.now_ms,
        ..of(transaction, repository, digest)?
    };
    transaction.put(&keys::policy::activity(repository, digest), &row);
    Ok(())
}

pub(in crate::metadata) fn remove<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    digest: &str,
) -> Result<(), Fault> {
    let key = keys::policy::activity(repository, digest);
    // At feature level 1, the table must not be written at all.
    if transaction.has(&key)? {
        transaction.delete(&key);
    }
    Ok(())
}
