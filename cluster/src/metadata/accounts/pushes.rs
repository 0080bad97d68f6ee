//! The pushes that workloads' ID tokens have begun, and may finish after their expiry.
//!
//! A workload has no account, so its revocation is a time: no token that was issued or used before
//! it can finish a push.

use roadstead_proto::rpc::metadata::change_account::Change;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{ChangeAccount, RecordPush, Response};
use roadstead_proto::rpc::state::{BegunPush, Counter};

use crate::metadata::level;
use crate::metadata::limits::{FINISHING_MS, PUSHES_SWEPT_MAX};
use crate::metadata::state::keys::{is_valid_part, pushes as keys};
use crate::metadata::state::moment::Moment;
use crate::metadata::state::read;
use crate::metadata::state::refusal::{done, refuse};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// Starts the name of every workload.
pub const WORKLOAD_PREFIX: &str = "workload:";

fn incarnation<V: View + ?Sized>(view: &V) -> Result<u64, Fault> {
    Ok(read::settings(view)?.unwrap_or_default().incarnation)
}

/// Returns the Unix time of a token's first upload to a repository since the last restore.
pub fn began_at<V: View + ?Sized>(view: &V, push: &RecordPush) -> Result<Option<u64>, Fault> {
    let (row, current) = (view.row(&keys::push(push))?, incarnation(view)?);
    Ok(row
        .filter(|it| it.incarnation == current)
        .map(|it| it.began_at_unix_ms))
}

/// Returns the Unix time of a workload's last revocation. Revoking a name that ends with a colon
/// revokes all that begin with it.
pub fn revoked_at<V: View + ?Sized>(view: &V, user: &str) -> Result<Option<u64>, Fault> {
    let prefixes = user.match_indices(':').map(|(end, _)| &user[..=end]);
    let mut latest = None;
    for name in prefixes.chain([user]) {
        latest = latest.max(view.row(&keys::revocation(name))?.map(|it| it.value));
    }
    Ok(latest)
}

pub(in crate::metadata) fn record<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    push: &RecordPush,
) -> Result<Response, Fault> {
    if !is_valid_part(&push.token_id) || !is_valid_part(&push.repository) {
        return Ok(refuse(Reason::Invalid));
    }
    let all = keys::all();
    for (key, row) in transaction.rows(&all, &[], PUSHES_SWEPT_MAX)? {
        if row.token_expires_at_unix_ms.saturating_add(FINISHING_MS) < moment.unix_ms {
            transaction.delete_raw(all.table(), key);
        }
    }
    // A later upload must not move the push past a revocation.
    if began_at(transaction, push)?.is_none() {
        let row = BegunPush {
            began_at_unix_ms: moment.unix_ms,
            token_expires_at_unix_ms: push.token_expires_at_unix_ms,
            incarnation: incarnation(transaction)?,
        };
        transaction.put(&keys::push(push), &row);
    }
    Ok(done())
}

/// Returns whether a command revokes a workload.
pub(in crate::metadata) fn is_revocation<V: View + ?Sized>(
    view: &V,
    command: &ChangeAccount,
) -> Result<bool, Fault> {
    Ok(matches!(command.change, Some(Change::RevokeAll(_)))
        && command.user.starts_with(WORKLOAD_PREFIX)
        && is_valid_part(&command.user)
        && read::feature_level(view)? >= level::BEGUN_PUSHES)
}

pub(in crate::metadata) fn revoke<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    user: &str,
) -> Response {
    let value = moment.unix_ms;
    transaction.put(&keys::revocation(user), &Counter { value });
    done()
}

/// Records another site's revocation, unless there is a later one.
pub(in crate::metadata) fn revoke_as_of<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    user: &str,
    unix_ms: u64,
) -> Result<(), Fault> {
    let key = keys::revocation(user);
    let value = unix_ms.max(transaction.row(&key)?.unwrap_or_default().value);
    transaction.put(&key, &Counter { value });
    Ok(())
}
