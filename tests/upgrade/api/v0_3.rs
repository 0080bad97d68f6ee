//! What release 0.3.0 exported in addition to release 0.2.0.

mod cluster;
mod embedding;
mod node;
mod proto;
mod storage;
