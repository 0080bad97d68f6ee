//! The services for users, robots, projects and their credentials.

pub(crate) mod credentials;
pub(crate) mod resources;
pub(crate) mod robots;
pub(crate) mod sessions;
pub(crate) mod users;
pub(crate) mod web_login;
