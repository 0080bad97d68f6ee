//! What release 0.4.0 exported in addition to release 0.3.0. Only `roadstead_cluster` and
//! `roadstead_storage` gained items.

mod cluster;
mod embedding;
mod storage;
