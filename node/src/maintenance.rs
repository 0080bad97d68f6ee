//! Background work on stored content: garbage collection, retention, the metadata archive,
//! verification and moves between stores.

pub(crate) mod archive;
pub(crate) mod gc;
pub(crate) mod repository_policy;
pub(crate) mod space;
pub(crate) mod store_move;
pub(crate) mod verify;
