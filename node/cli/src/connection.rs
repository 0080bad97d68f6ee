//! How a command finds a node and logs in to it.

pub(crate) mod contexts;
pub(crate) mod credential_provider;
pub(crate) mod login;
pub(crate) mod registry;
pub(crate) mod remote;
