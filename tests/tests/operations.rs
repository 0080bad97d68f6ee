//! Running nodes and clusters.

pub(crate) mod administration;
mod cluster;
mod lifecycle;
pub(crate) mod upkeep;
