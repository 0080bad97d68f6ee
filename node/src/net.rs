//! Network building blocks that do not depend on a protocol handler.

mod listener;

pub use listener::Bound;
