//! Projects, local users, groups and robots as replicated resources.

mod cluster;
mod credentials;
mod delegation;
mod delegation_model;
mod files;
pub(crate) mod fixture;
mod interfaces;
mod isolation;
mod ownership;
pub(crate) mod pair;
mod policy;
mod roles;
mod second_site;
mod small_changes;
mod usage;
mod users;
mod verbs;
mod webhooks;
