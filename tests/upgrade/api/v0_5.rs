//! What release 0.5.0 exported in addition to release 0.4.0. The crate `roadstead` gained no items.

mod cluster;
mod embedding;
mod proto;
mod storage;
