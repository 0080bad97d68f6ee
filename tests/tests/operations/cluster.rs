//! Multi-process cluster tests: a write to one node is visible on all, and the cluster survives the
//! loss of a node.

mod backup;
mod failover;
mod formation;
mod members;
mod messages;
mod metrics;
mod outage;
mod release;
mod replacement;
mod requests;
mod rollback;
mod secret;
mod settings;
mod stopping;
mod tls;
mod upgrade;
