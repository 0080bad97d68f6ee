//! Webhooks, the audit log and tag history.

mod audit;
mod failover;
mod outbound;
mod scenario;
mod webhooks;
