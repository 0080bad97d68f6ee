//! The services for stored bytes: collection, verification, caches, uploads and moves.

pub(crate) mod cache;
pub(crate) mod collection;
pub(crate) mod diagnostics;
pub(crate) mod migration;
pub(crate) mod space;
pub(crate) mod store_move;
pub(crate) mod uploads;
pub(crate) mod verify;
