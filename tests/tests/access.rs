//! Logins, projects and the resources that administrators declare.

pub(crate) mod auth;
pub(crate) mod projects;
mod settings;
