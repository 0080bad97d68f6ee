//! Network building blocks that do not depend on a protocol handler.

pub(crate) mod egress;
mod listener;
pub(crate) mod outbound;
pub(crate) mod tls;
pub(crate) mod traffic;
pub(crate) mod withdrawal;

pub(crate) use listener::Bound;
pub(crate) use listener::{ListenSocket, Listener};
