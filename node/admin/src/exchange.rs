//! The services for upstreams, replication, a pair of sites and webhooks.

pub(crate) mod event_log;
pub(crate) mod remotes;
pub(crate) mod replication;
pub(crate) mod sites;
