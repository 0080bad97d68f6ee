//! Communication between nodes over gRPC.
//!
//! - `channel` opens connections. Log entries and snapshots have their own.
//! - `client` sends Raft's messages, and `server` receives them.
//! - `calls` sends all other requests, mostly to the leader.
//! - `local` identifies the sender and the recipient of every call.
//! - `tls` establishes connections, and `names` resolves their addresses.
//! - `renewal` decides whether changed certificates take effect.
//! - `transfer` streams snapshots as files.
//! - `wire` converts between openraft's types and protobuf messages.
//!
//! A standalone node runs no server, and its address is empty.

mod accepted;
pub(crate) mod calls;
mod channel;
mod client;
mod local;
mod names;
mod renewal;
mod server;
mod tls;
mod transfer;
mod wire;

pub(crate) use channel::connection;
pub(crate) use client::Network;
pub(crate) use local::LocalNode;
pub(crate) use server::{Server, ServerHandle};
pub use tls::{Connection, Connector, Tls, TlsError, TlsFiles};
pub(crate) use transfer::{TempSnapshot, received, sent};
