//! Communication between nodes over gRPC, with a separate connection for each purpose.
//!
//! - `client` sends Raft's messages, and `server` receives them.
//! - `calls` sends all other requests, mostly to the leader.
//! - `place` identifies the sender and the recipient of every call.
//! - `tls` establishes connections, and `names` resolves their addresses.
//! - `transfer` streams snapshots as files.
//! - `wire` converts between openraft's types and protobuf messages.
//!
//! A standalone node runs no server, and its address is empty.

mod accepted;
pub(crate) mod calls;
mod client;
mod names;
mod place;
mod server;
mod tls;
mod transfer;
mod wire;

pub(crate) use client::Network;
pub(crate) use place::Place;
pub(crate) use server::{Served, Server};
pub use tls::{Connection, Connector, Tls, TlsError, TlsFiles};
pub(crate) use transfer::{Kept, received, sent};
