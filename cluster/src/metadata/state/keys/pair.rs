//! Keys of a pair of sites, which share the table of counters.

use roadstead_proto::rpc::sites::{Pair, QueuedChange};
use roadstead_proto::rpc::state::Counter;

use super::{Key, Prefix, Table, counter, join, join_prefix};

const TABLE: Table = Table::Counters;

/// Returns the key of the pair.
pub(crate) fn pair() -> Key<Pair> {
    Key::new(TABLE, join(["pair"]))
}

/// Returns the key of the serial of the last queued change or revocation.
pub(crate) fn serial() -> Key<Counter> {
    counter("pair_serial")
}

/// Returns the key of a change that the other site has not confirmed.
pub(crate) fn queued(serial: u64) -> Key<QueuedChange> {
    Key::new(TABLE, join(["pair_queue", &format!("{serial:020}")]))
}

/// Returns the prefix of those changes, oldest first.
pub(crate) fn queue() -> Prefix<QueuedChange> {
    Prefix::new(TABLE, join_prefix(["pair_queue"]))
}

/// Returns the key of the serial with which a user's credentials were last revoked.
pub(crate) fn revoked(user: &str) -> Key<Counter> {
    Key::new(TABLE, join(["revoked_user", user]))
}

/// Returns the prefix of all revoked users.
pub(crate) fn revocations() -> Prefix<Counter> {
    Prefix::new(TABLE, join_prefix(["revoked_user"]))
}
