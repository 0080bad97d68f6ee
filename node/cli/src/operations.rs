//! The commands that operate a cluster and its store.

pub(crate) mod audit;
pub(crate) mod cache;
pub(crate) mod cluster;
pub(crate) mod collection;
pub(crate) mod doctor;
pub(crate) mod garbage_collect;
pub(crate) mod store;
pub(crate) mod verify;
