//! The most recent deliveries of each webhook. They exist only as long as its cursor.

use roadstead_proto::rpc::metadata::{RecordDeliveries, Response};
use roadstead_proto::rpc::state::Delivery;

use crate::metadata::limits::DELIVERIES_MAX;
use crate::metadata::state::keys;
use crate::metadata::state::refusal::done;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// Returns the deliveries of the webhook with this cursor, newest first.
pub fn recent<V: View + ?Sized>(view: &V, cursor: &str) -> Result<Vec<Delivery>, Fault> {
    let row = view.row(&keys::deliveries::of(cursor))?;
    Ok(row.unwrap_or_default().deliveries)
}

pub(in crate::metadata) fn record<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    record: &RecordDeliveries,
) -> Result<Response, Fault> {
    let Some(cursor) = super::cursor(transaction, &record.name)? else {
        return Ok(done());
    };
    let key = keys::deliveries::of(&record.name);
    let mut row = transaction.row(&key)?.unwrap_or_default();
    for delivery in &record.deliveries {
        if delivery.sequence > cursor.position {
            row.deliveries.retain(|it| it.sequence != delivery.sequence);
        } else if delivery.sequence > 0 {
            // A late record from a former leader, or for a former webhook of this name.
            continue;
        }
        row.deliveries.insert(0, delivery.clone());
        row.deliveries.truncate(DELIVERIES_MAX);
    }
    transaction.put(&key, &row);
    match &record.advance {
        Some(advance) => super::advance_cursor(transaction, advance),
        None => Ok(done()),
    }
}

pub(in crate::metadata) fn delete<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    cursor: &str,
) -> Result<(), Fault> {
    let key = keys::deliveries::of(cursor);
    if transaction.has(&key)? {
        transaction.delete(&key);
    }
    Ok(())
}
