//! Keys of the record of deletions, which shares the table of counters.

use roadstead_proto::rpc::state::{Counter, Deleted, DeletedQueue, DeletedSlot};

use super::{Key, Prefix, Table, counter, join, join_prefix};

/// Returns the key of the last deletion of a tag or digest.
pub(crate) fn row(repository: &str, name: &str) -> Key<Deleted> {
    Key::new(Table::Counters, join(["deleted", repository, name]))
}

/// Returns the prefix of a repository's deletions.
pub(crate) fn rows(repository: &str) -> Prefix<Deleted> {
    Prefix::new(Table::Counters, join_prefix(["deleted", repository]))
}

/// Returns the prefix of all deletions.
pub(crate) fn all() -> Prefix<Deleted> {
    Prefix::new(Table::Counters, join_prefix(["deleted"]))
}

/// Returns the key of the bounds of a project's queue.
pub(crate) fn queue(project: &str) -> Key<DeletedQueue> {
    Key::new(Table::Counters, join(["deleted_queue", project]))
}

/// Returns the key of a position in a project's queue.
pub(crate) fn slot(project: &str, position: u64) -> Key<DeletedSlot> {
    let position = position.to_string();
    Key::new(Table::Counters, join(["deleted_slot", project, &position]))
}

/// Returns the key of the cluster time before which deletions have expired.
pub(crate) fn expired_before() -> Key<Counter> {
    counter("deleted_before")
}

/// Returns the key of the last event that was recorded before deletions had rows.
pub(crate) fn seeded_at() -> Key<Counter> {
    counter("deleted_since")
}
