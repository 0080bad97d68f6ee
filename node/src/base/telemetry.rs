//! Observability for operators: the log, the access log and metrics.
//!
//! This module does not affect responses to clients or any other behaviour of the node. Invariant:
//! no request or actor ever blocks on a log or a scrape.

pub(crate) mod access_log;
pub(crate) mod cluster;
pub(crate) mod conditions;
pub(crate) mod limits;
pub(crate) mod logs;
pub(crate) mod metrics;
pub(crate) mod private;
mod spool;
pub(crate) mod traces;

pub(crate) use access_log::AccessLog;
pub(crate) use metrics::Metrics;
pub(crate) use spool::Dropped;
