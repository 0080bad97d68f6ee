//! The connection from a command to a node's admin API, and the errors that set an exit code.

pub mod backlogs;
mod channel;
pub mod connection;
pub mod error;
pub mod limits;
pub mod node;
