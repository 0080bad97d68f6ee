//! Authentication, access rules, robot accounts and rate limits.

mod active_directory;
mod audit;
mod auditor;
mod ber;
mod caching;
mod domain_controller;
mod external;
pub(crate) mod fixture;
mod leavers;
mod lifecycle;
mod limits;
pub(crate) mod members;
mod ollama;
mod passwords;
mod personal_tokens;
mod provider;
mod reloads;
pub(crate) mod required;
mod robots;
mod routes;
mod rules;
mod sessions;
mod token_server;
mod web_login;
mod workloads;
