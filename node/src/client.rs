//! Use cases that run in a command, as a client of a node. No server code imports them.

pub(crate) mod bundle;
mod channel;
pub(crate) mod connection;
pub(crate) mod error;
pub(crate) mod harbor;
pub(crate) mod limits;
pub(crate) mod node;
