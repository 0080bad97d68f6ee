//! The commands that exchange images or events with other systems.

pub(crate) mod bundle;
pub(crate) mod export;
mod harbor;
pub(crate) mod import;
pub(crate) mod notifications;
pub(crate) mod replication;
pub(crate) mod site;
pub(crate) mod upstream;
