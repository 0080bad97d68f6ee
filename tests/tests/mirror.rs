//! The pull-through cache and replication, between real nodes and with scripted upstreams.

mod cache;
mod check;
mod clean_ups;
mod config;
mod credentials;
mod deletions;
mod diagnosis;
mod distribution;
mod eviction;
mod faults;
mod harbor_proxy;
mod interoperability;
mod lockout;
mod offline;
mod profiles;
mod pull;
mod push;
mod reconciliation;
mod retention;
mod revocations;
pub(crate) mod scenario;
mod scripted;
mod signature_lists;
mod transfers;
mod trash;
mod unreferenced;
mod withdrawn;
