//! Other registries: caches, replication, and data from Distribution or an earlier release.

mod compatibility;
mod migration;
pub(crate) mod mirror;
