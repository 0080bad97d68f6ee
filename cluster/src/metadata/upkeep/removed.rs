//! Content that the registry removed recently.
//!
//! A client may be pushing a manifest that names such content. The manifest is refused even if
//! validation is relaxed, because the client believes the content to be there. Content that the
//! repository never had is not affected, so deliberately sparse manifests still work.

use roadstead_proto::rpc::state::Counter;

use crate::metadata::level;
use crate::metadata::limits::{REMOVED_FOR_MS, REMOVED_PER_TRIM};
use crate::metadata::state::moment::Moment;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};

fn period(now_ms: u64) -> u64 {
    now_ms / REMOVED_FOR_MS
}

/// Records the removal of a blob or manifest.
pub(in crate::metadata) fn note<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
) -> Result<(), Fault> {
    if read::feature_level(transaction)? >= level::REMOVED_TAGS {
        let key = keys::removed(period(moment.now_ms), repository, digest);
        let value = moment.now_ms;
        transaction.put(&key, &Counter { value });
    }
    Ok(())
}

/// Drops some expired records. Each command that can add records calls this first.
pub(in crate::metadata) fn trim<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
) -> Result<(), Fault> {
    let Some(oldest) = period(moment.now_ms).checked_sub(1) else {
        return Ok(());
    };
    let (all, end) = (keys::all_removed(), keys::removed(oldest, "", ""));
    let is_expired = |key: &Vec<u8>| key.as_slice() < end.bytes();
    if !transaction.keys(&all, &[], 1)?.iter().any(is_expired) {
        return Ok(());
    }
    let found = transaction.keys(&all, &[], REMOVED_PER_TRIM)?;
    for key in found.into_iter().filter(is_expired) {
        transaction.delete_raw(all.table(), key);
    }
    Ok(())
}

/// Returns whether the removal of a blob or manifest is recorded and has not expired.
pub(in crate::metadata) fn is_recent<V: View + ?Sized>(
    view: &V,
    moment: Moment,
    repository: &str,
    digest: &str,
) -> Result<bool, Fault> {
    let current = period(moment.now_ms);
    for period in current.saturating_sub(1)..=current {
        let row = view.row(&keys::removed(period, repository, digest))?;
        if row.is_some_and(|it| moment.now_ms.saturating_sub(it.value) < REMOVED_FOR_MS) {
            return Ok(true);
        }
    }
    Ok(false)
}
