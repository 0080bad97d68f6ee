//! Observability for operators: the log, the access log and metrics.
//!
//! This module does not affect responses to clients or any other behaviour of the node. Invariant:
//! no request or actor ever blocks on a log or a scrape.

pub mod access_log;
pub mod cluster;
pub mod conditions;
pub mod limits;
pub mod logs;
pub mod metrics;
pub mod private;
mod spool;
pub mod traces;

pub use access_log::AccessLog;
pub use metrics::Metrics;
pub use spool::Dropped;
