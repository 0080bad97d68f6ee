//! Keys of the times at which manifests were first seen, which share the table of counters.

use roadstead_proto::rpc::policy::{Sighting, SightingSlot};
use roadstead_proto::rpc::state::Counter;

use super::{Key, Table, counter, join};

/// Returns the key of a digest's sighting.
pub(crate) fn sighting(digest: &str) -> Key<Sighting> {
    Key::new(Table::Counters, join(["sighting", digest]))
}

/// Returns the key of a position in the ring that bounds the number of sightings.
pub(crate) fn slot(position: u64) -> Key<SightingSlot> {
    let position = position.to_string();
    Key::new(Table::Counters, join(["sighting_slot", &position]))
}

/// Returns the key of the number of sightings ever recorded.
pub(crate) fn total() -> Key<Counter> {
    counter("sightings")
}
