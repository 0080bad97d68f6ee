//! The events that a later state has recorded since it last agreed with the restored one.

use roadstead_cluster::events;
use roadstead_cluster::metadata::recovery::carry;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_proto::rpc::state::Event;

use crate::limits::ROWS_PER_STEP;

/// Calls `visit` with each of those events that `later` still has, oldest first.
pub(crate) fn each_event(
    later: &dyn View,
    restored: &dyn View,
    mut visit: impl FnMut(Event),
) -> Result<(), Fault> {
    let (mut position, since_unix_ms) = match carry::fork_unix_ms(restored, later)? {
        Some(fork) => (0, fork),
        None => (events::bounds(restored)?.last, 0),
    };
    loop {
        let page = events::after(later, position, ROWS_PER_STEP)?;
        let Some(last) = page.last() else {
            return Ok(());
        };
        position = last.sequence;
        for event in page {
            // The last common event has the time of the fork.
            if event.at_unix_ms >= since_unix_ms
                && restored.row(&keys::event(event.sequence))?.as_ref() != Some(&event)
            {
                visit(event);
            }
        }
    }
}
