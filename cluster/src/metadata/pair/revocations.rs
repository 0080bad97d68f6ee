//! When each user's credentials were last revoked. A site records that whether or not it is paired,
//! because exports carry it too.

use std::collections::BTreeMap;

use roadstead_proto::rpc::state::{Counter, Credential};

use super::queue;
use crate::metadata::accounts;
use crate::metadata::accounts::pushes;
use crate::metadata::state::keys;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt, for_each};

pub(in crate::metadata) fn all(view: &dyn View) -> Result<BTreeMap<String, u64>, Fault> {
    let mut found = BTreeMap::new();
    for_each(view, &keys::pair::revocations(), Vec::new(), |key, row| {
        found.insert(keys::last_part(key), row.value);
        Ok(())
    })?;
    Ok(found)
}

/// Returns the serial of a user's last revocation, or 0.
pub(super) fn last<V: View + ?Sized>(view: &V, user: &str) -> Result<u64, Fault> {
    let row = view.row(&keys::pair::revoked(user))?;
    Ok(row.unwrap_or_default().value)
}

pub(super) fn record<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    user: &str,
    serial: u64,
) -> Result<(), Fault> {
    let value = serial.max(last(transaction, user)?);
    transaction.put(&keys::pair::revoked(user), &Counter { value });
    queue::raise_serial(transaction, value)
}

/// Applies a revocation from an export or from before the pair, which ends what was issued up to its time.
pub(in crate::metadata) fn apply<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    user: &str,
    unix_ms: u64,
) -> Result<(), Fault> {
    if user.starts_with(pushes::WORKLOAD_PREFIX) {
        pushes::revoke_as_of(transaction, user, unix_ms)?;
    } else if let Some(mut account) = accounts::get(transaction, user)? {
        let is_later = |it: &Credential| it.created_at_unix_ms > unix_ms;
        account.sessions.retain(is_later);
        account.tokens.retain(is_later);
        accounts::store(transaction, user, &account)?;
    }
    record(transaction, user, unix_ms)
}
