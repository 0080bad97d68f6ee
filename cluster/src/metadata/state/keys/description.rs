//! Keys of repository descriptions, which share the table of counters.

use roadstead_proto::rpc::state::Description;

use super::{Key, Prefix, Table, join, join_prefix};

const TABLE: Table = Table::Counters;

/// Returns the key of a repository's description.
pub(crate) fn live(repository: &str) -> Key<Description> {
    Key::new(TABLE, join(["description", repository]))
}

/// Returns the prefix of the descriptions of all existing repositories.
pub(crate) fn all_live() -> Prefix<Description> {
    Prefix::new(TABLE, join_prefix(["description"]))
}

/// Returns the key of the description that a repository had when it was deleted.
pub(crate) fn trashed(repository: &str, at_ms: u64) -> Key<Description> {
    let at_ms = at_ms.to_string();
    Key::new(TABLE, join(["description_trashed", repository, &at_ms]))
}

/// Returns the prefix of the descriptions of all deleted repositories.
pub(crate) fn all_trashed() -> Prefix<Description> {
    Prefix::new(TABLE, join_prefix(["description_trashed"]))
}
