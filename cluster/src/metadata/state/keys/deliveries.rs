//! Keys of webhook deliveries, which share the table of counters.

use roadstead_proto::rpc::state::Deliveries;

use super::{Key, Table, join};

/// Returns the key of the recent deliveries of the webhook with this cursor.
pub(crate) fn of(cursor: &str) -> Key<Deliveries> {
    Key::new(Table::Counters, join(["deliveries", cursor]))
}
