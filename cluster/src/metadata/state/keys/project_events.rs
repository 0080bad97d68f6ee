//! Keys of the index of each project's events, which shares the table of counters.

use roadstead_proto::rpc::state::{Counter, Presence};

use super::{Key, Prefix, Table, counter, join_prefix};

/// Returns the key of the sequence number from which the index is complete.
pub(crate) fn since() -> Key<Counter> {
    counter("project_events_since")
}

/// Returns the key that marks an event as one of a project. The newest sorts first.
pub(crate) fn event(project: &str, sequence: u64) -> Key<Presence> {
    let bytes = events(project).at(&format!("{:016x}", !sequence));
    Key::new(Table::Counters, bytes)
}

/// Returns the sequence number in an [`event`] key, or 0 if it has none.
pub(crate) fn sequence(key: &[u8]) -> u64 {
    u64::from_str_radix(&super::last_part(key), 16).map_or(0, |it| !it)
}

/// Returns the prefix of a project's events.
pub(crate) fn events(project: &str) -> Prefix<Presence> {
    Prefix::new(Table::Counters, join_prefix(["project_event", project]))
}

/// Returns the prefix of the whole index.
pub(crate) fn all() -> Prefix<Presence> {
    Prefix::new(Table::Counters, join_prefix(["project_event"]))
}
