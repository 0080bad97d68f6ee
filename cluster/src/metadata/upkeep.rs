//! Garbage collection, the scrub and moves between stores.

pub(super) mod collection;
pub mod forced;
pub mod garbage;
pub mod removed;
pub mod scrub;
pub mod store_move;
