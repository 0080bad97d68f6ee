//! Content and events that pass between this registry and other systems: upstream registries,
//! replicas, Distribution's storage layout and webhook receivers.

mod event_feed;
pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod notifications;
pub(crate) mod pull_through;
pub(crate) mod remote_test;
pub(crate) mod replication;
