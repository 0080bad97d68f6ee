//! Keys of usage over time, which share the table of counters.

use roadstead_proto::rpc::state::{SizeHistory, SizedDays, Traffic, TrafficBatch, TrafficTotal};

use super::{Key, Prefix, Table, join, join_prefix};

const TABLE: Table = Table::Counters;

fn number(value: u64) -> String {
    format!("{value:06}")
}

/// Returns the key of a repository's traffic in the period of `days` that begins on `start`.
pub(crate) fn row(days: u64, start: u64, repository: &str) -> Key<Traffic> {
    Key::new(TABLE, period(days, start).at(repository))
}

/// Returns the prefix of a period's rows, which are ordered by repository.
pub(crate) fn period(days: u64, start: u64) -> Prefix<Traffic> {
    let parts = ["traffic", &days.to_string(), &number(start)];
    Prefix::new(TABLE, join_prefix(parts))
}

/// Returns the key of a day's total.
pub(crate) fn total(day: u64) -> Key<TrafficTotal> {
    Key::new(TABLE, join(["traffic_total", &number(day)]))
}

/// Returns the key of the last batch that was applied for a node.
pub(crate) fn batch(node: u64) -> Key<TrafficBatch> {
    Key::new(TABLE, join(["traffic_batch", &node.to_string()]))
}

/// Returns the key of the sizes of a repository, or of a prefix that ends with a slash.
pub(crate) fn sizes(name: &str) -> Key<SizeHistory> {
    Key::new(TABLE, join(["sizes", name]))
}

/// Returns the prefix of all sizes, which are ordered by name.
pub(crate) fn all_sizes() -> Prefix<SizeHistory> {
    Prefix::new(TABLE, join_prefix(["sizes"]))
}

/// Returns the key of the days whose sizes are recorded.
pub(crate) fn sized_days() -> Key<SizedDays> {
    Key::new(TABLE, join(["sized_days"]))
}
