//! The trash: removed tags, manifests and repositories that can still be restored.
//!
//! A removal moves rows here and otherwise works as it does without a trash. A manifest in the
//! trash *pins* its blobs: their links expire as usual, but their records and objects stay. Entries
//! expire by the time of their removal, which all steps of one deletion share, so the parts of an
//! image expire together.

pub(in crate::metadata) mod destroy;
pub(in crate::metadata) mod invariant;
mod plan;
mod read;
pub(in crate::metadata) mod renew;
pub(in crate::metadata) mod restore;
pub(in crate::metadata) mod rows;
mod used;
mod walk;

use roadstead_proto::rpc::metadata::Response;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{Settings, TrashRecord};

pub use self::plan::{Cursor, Purge, Selection, digests_beginning, next_items, plan_purge};
pub(crate) use self::read::pinned_since_ms;
pub use self::read::{
    attachments, entries, entry, has_deletion, has_expired_entries, holders_of, indexes_of,
    is_part, is_pinned_by, pins, referrers_of, removal_of, removed_manifest, returns_with, size,
    unlinked_blobs,
};
pub use self::used::{Use, may_be_used, removed_tag, tagged_repositories, use_of};
pub use self::walk::{Next, entries_within, walk};
use crate::image;
use crate::metadata::level;
use crate::metadata::state::keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::refuse;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// Returns how long removed content stays restorable, in milliseconds. Zero disables the trash.
pub fn period_ms(settings: &Settings) -> u64 {
    if settings.feature_level < level::TRASH {
        return 0;
    }
    settings
        .trash_ms
        .unwrap_or(settings.grace_ms.saturating_mul(2))
}

/// Returns the time before which entries have expired.
fn expired_before_ms<V: View + ?Sized>(view: &V) -> Result<u64, Fault> {
    Ok(view
        .row(&keys::trash::expiry())?
        .unwrap_or_default()
        .before_ms)
}

/// Returns the time of a removal.
fn at_ms(record: Option<&TrashRecord>) -> u64 {
    record.map_or(0, |record| record.at_ms)
}

/// Returns whether the trash has entries that have not expired.
fn has_entries<V: View + ?Sized>(view: &V) -> Result<bool, Fault> {
    let start = keys::trash::entries_since(expired_before_ms(view)?);
    Ok(!view.keys(&keys::trash::entries(), &start, 1)?.is_empty())
}

/// Sends what the current command removes to the trash, if there is one. A disabled trash stays in
/// use until its entries expire, because restoring them may need what is removed now.
pub(in crate::metadata) fn begin<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    cause: Cause,
    run: u64,
    is_final: bool,
) -> Result<(), Fault> {
    transaction.cause = Some(cause);
    let settings = crate::metadata::state::read::settings(transaction)?.unwrap_or_default();
    if settings.feature_level >= level::TRASH
        && (period_ms(&settings) > 0 || has_entries(transaction)?)
    {
        transaction.removal = Some(TrashRecord {
            // A run's ID is the time at which it began, which a new leader may not have reached.
            at_ms: moment.now_ms.max(run).max(expired_before_ms(transaction)?),
            at_unix_ms: moment.unix_ms,
            cause: cause.into(),
            user: transaction.user.clone(),
            run,
            is_final,
        });
    }
    Ok(())
}

/// Like [`begin`], for the deletion of one tag or manifest. Returns a refusal if the image is
/// protected from this cause.
pub(in crate::metadata) fn begin_deletion<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    cause: Cause,
    repository: &str,
    digest: &str,
) -> Result<Option<Response>, Fault> {
    if matches!(cause, Cause::Replication | Cause::CacheEviction)
        && image::is_protected(transaction, repository, digest)?
    {
        return Ok(Some(refuse(Reason::Protected)));
    }
    // A client may have pushed the manifest since the cache selected it.
    if cause == Cause::CacheEviction
        && crate::metadata::state::read::manifest(transaction, repository, digest)?
            .is_some_and(|row| !row.is_cached)
    {
        return Ok(Some(refuse(Reason::Protected)));
    }
    begin(transaction, moment, cause, 0, cause == Cause::CacheEviction)?;
    Ok(None)
}

/// Continues a removal that an earlier command began, unless its entries have expired meanwhile.
pub(in crate::metadata) fn resume<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    record: Option<&TrashRecord>,
) -> Result<(), Fault> {
    let before_ms = expired_before_ms(transaction)?;
    transaction.removal = record.filter(|it| it.at_ms >= before_ms).cloned();
    Ok(())
}
