//! Keys of the pushes that ID tokens have begun, which share the table of counters.

use roadstead_proto::rpc::metadata::RecordPush;
use roadstead_proto::rpc::state::{BegunPush, Counter};

use super::{Key, Prefix, Table, join, join_prefix};

/// Returns the key of a token's push to a repository.
pub(crate) fn push(push: &RecordPush) -> Key<BegunPush> {
    let expiry = format!("{:020}", push.token_expires_at_unix_ms);
    let parts = ["begun_push", &expiry, &push.token_id, &push.repository];
    Key::new(Table::Counters, join(parts))
}

/// Returns the prefix of all pushes, which are ordered by the expiry of their tokens.
pub(crate) fn all() -> Prefix<BegunPush> {
    Prefix::new(Table::Counters, join_prefix(["begun_push"]))
}

/// Returns the key of the Unix time at which a workload was last revoked.
pub(crate) fn revocation(user: &str) -> Key<Counter> {
    Key::new(Table::Counters, join(["revoked_workload", user]))
}
