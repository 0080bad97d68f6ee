//! The key of what awaits review after a restore, which shares the table of counters.

use roadstead_proto::rpc::state::RestoreReview;

use super::{Key, Table, join};

pub(crate) fn review() -> Key<RestoreReview> {
    Key::new(Table::Counters, join(["restore_review"]))
}
