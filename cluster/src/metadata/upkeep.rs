//! The cluster's members and settings, garbage collection, the scrub and moves between stores.

pub(super) mod collection;
pub mod forced;
pub mod garbage;
pub(super) mod membership;
pub mod removed;
pub mod scrub;
pub mod store_move;
