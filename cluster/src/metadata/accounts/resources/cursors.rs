//! The cursors of webhooks and replication rules that are resources.
//!
//! A cursor is opened and deleted by the command that changes its resource. A new consumer
//! therefore sees every later event, and a deleted one does not hold back the log.

use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Change, Entry, Kind};

use crate::metadata::events;
use crate::metadata::events::deliveries;
use crate::metadata::limits::CURSORS_MAX;
use crate::metadata::state::keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// Begins the name of a webhook's cursor.
pub const WEBHOOK_PREFIX: &str = "webhook/";

/// Begins the name of a replication rule's cursor.
pub const RULE_PREFIX: &str = "replication/";

/// The reconciliation error of a push rule that waits after a restore. It is stored in cursors and
/// compared with them, so the wording must not change.
pub const HELD: &str = "waiting after a restore; run `roadstead replication resume`";

fn name_of(change: &Change) -> Option<String> {
    let prefix = match change.kind() {
        Kind::Webhook => WEBHOOK_PREFIX,
        Kind::ReplicationRule => RULE_PREFIX,
        _ => return None,
    };
    Some(format!("{prefix}{}", change.name))
}

/// Returns whether every resource in `changes` can have a cursor.
pub(super) fn have_capacity<V: View + ?Sized>(view: &V, changes: &[Change]) -> Result<bool, Fault> {
    let mut added = 0;
    for change in changes.iter().filter(|it| it.resource.is_some()) {
        if let Some(name) = name_of(change) {
            added += usize::from(events::cursor(view, &name)?.is_none());
        }
    }
    Ok(added == 0 || events::cursors(view)?.len() + added <= CURSORS_MAX)
}

/// Opens, keeps or deletes the cursor of a resource that replaces `previous`.
pub(super) fn update<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    previous: Option<&Entry>,
    change: &Change,
) -> Result<(), Fault> {
    let Some(name) = name_of(change) else {
        return Ok(());
    };
    let Some(resource) = &change.resource else {
        return if change.keeps_cursor {
            deliveries::delete(transaction, &name)
        } else {
            events::delete_cursor(transaction, &name).map(drop)
        };
    };
    events::create_cursor(transaction, &name)?;
    let (Some(Spec::ReplicationRule(rule)), Some(mut cursor)) =
        (&resource.spec, events::cursor(transaction, &name)?)
    else {
        return Ok(());
    };
    // Its cursor lags behind, and the deletions since then were never meant for the remote.
    if let Some(Spec::ReplicationRule(before)) = previous.and_then(Entry::spec)
        && !before.follows_events
    {
        cursor.position = events::bounds(transaction)?.last;
    }
    // The rule may have been added after the backup was taken, and would rewind its target.
    let settings = transaction.row(&keys::settings())?.unwrap_or_default();
    if rule.waits_if_unverified && settings.verify_due {
        let state = cursor.reconciliation.get_or_insert_default();
        HELD.clone_into(&mut state.error);
        state.behind_since_unix_ms.get_or_insert(moment.unix_ms);
    }
    transaction.put(&keys::cursor(&name), &cursor);
    Ok(())
}
