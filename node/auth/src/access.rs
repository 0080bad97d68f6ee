//! What a client may do: access rules, projects and the grants of robots.

pub mod explanation;
pub(crate) mod principal;
pub mod projects;
mod reach;
pub mod rules;
mod sieve;
pub mod sources;
