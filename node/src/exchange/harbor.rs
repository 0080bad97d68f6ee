//! Leaving Harbor: reads its API, and translates its settings to resources. Harbor is only read.

pub(crate) mod api;
pub(crate) mod claims;
pub(crate) mod comparison;
pub(crate) mod hashes;
pub(crate) mod inventory;
pub(crate) mod limits;
pub(crate) mod plan;
pub(crate) mod settings;
pub(crate) mod source;
