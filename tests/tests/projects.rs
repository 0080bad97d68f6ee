//! Projects, local users, groups and robots as replicated resources.

mod cluster;
mod files;
pub(crate) mod fixture;
mod isolation;
mod policy;
mod roles;
mod users;
