//! The changes that the other site has not confirmed.

use prost::Message;
use roadstead_proto::rpc::sites::queued_change::Change;
use roadstead_proto::rpc::sites::{Pair, QueuedChange};
use roadstead_proto::rpc::state::Counter;

use crate::metadata::limits::{PAIR_CHANGES_BYTES, PAIR_CHANGES_MAX, PAIR_QUEUE_MAX};
use crate::metadata::state::keys::pair as keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt, for_each};

/// Returns the serial of the last queued change or revocation.
pub fn serial<V: View + ?Sized>(view: &V) -> Result<u64, Fault> {
    Ok(view.row(&keys::serial())?.unwrap_or_default().value)
}

/// Returns the changes for one message, and the serial up to which it has all of them.
pub fn page<V: View + ?Sized>(view: &V) -> Result<(Vec<QueuedChange>, u64), Fault> {
    let (mut changes, mut bytes) = (Vec::<QueuedChange>::new(), 0);
    for (_, change) in view.rows(&keys::queue(), &[], PAIR_CHANGES_MAX + 1)? {
        if changes.len() == PAIR_CHANGES_MAX || bytes > PAIR_CHANGES_BYTES {
            return Ok((changes, change.serial - 1));
        }
        bytes += change.encoded_len();
        changes.push(change);
    }
    Ok((changes, serial(view)?))
}

pub(super) fn entry(name: &str, created_at_unix_ms: u64, change: Change) -> QueuedChange {
    QueuedChange {
        name: name.to_owned(),
        created_at_unix_ms,
        change: Some(change),
        ..QueuedChange::default()
    }
}

pub(super) fn raise_serial<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    value: u64,
) -> Result<(), Fault> {
    if value > serial(transaction)? {
        transaction.put(&keys::serial(), &Counter { value });
    }
    Ok(())
}

pub(super) fn next_serial<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
) -> Result<u64, Fault> {
    let value = super::after(serial(transaction)?, moment);
    raise_serial(transaction, value).map(|()| value)
}

pub(super) fn push<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    pair: &mut Pair,
    mut change: QueuedChange,
) -> Result<(), Fault> {
    if pair.queued >= PAIR_QUEUE_MAX {
        let oldest = transaction.rows(&keys::queue(), &[], 1)?.pop();
        trim(transaction, pair, oldest.map_or(0, |it| it.1.serial))?;
    }
    change.serial = next_serial(transaction, moment)?;
    change.author.clone_from(&transaction.user);
    transaction.put(&keys::queued(change.serial), &change);
    pair.queued += 1;
    Ok(())
}

/// Removes the changes up to a serial.
pub(super) fn trim<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    pair: &mut Pair,
    last: u64,
) -> Result<(), Fault> {
    let mut from = Vec::new();
    while pair.queued > 0 {
        let first = transaction.rows(&keys::queue(), &from, 1)?.pop();
        let Some((key, change)) = first.filter(|it| it.1.serial <= last) else {
            break;
        };
        transaction.delete(&keys::queued(change.serial));
        (from, pair.queued) = (key, pair.queued - 1);
    }
    Ok(())
}

/// Adds the changes that a later state had yet to send.
pub(super) fn carry<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    pair: &mut Pair,
    later: &dyn View,
) -> Result<(), Fault> {
    for_each(later, &keys::queue(), Vec::new(), |_, change| {
        let key = keys::queued(change.serial);
        pair.queued += u64::from(!transaction.has(&key)?);
        transaction.put(&key, &change);
        raise_serial(transaction, change.serial)
    })
}
