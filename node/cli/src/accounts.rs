//! The commands for projects, users, robots and access.

pub(crate) mod access;
pub(crate) mod resources;
pub(crate) mod robots;
pub(crate) mod tokens;
pub(crate) mod users;
