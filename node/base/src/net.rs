//! Network building blocks that do not depend on a protocol handler.

pub mod admin_api;
pub mod agent;
pub mod egress;
mod listener;
pub mod outbound;
pub mod tls;
pub mod traffic;
pub mod withdrawal;

pub use listener::{Bound, ListenSocket, Listener};
