//! Invalid input from clients, and invalid startup conditions from operators, with one test per
//! case.
//!
//! Each case must produce the right status and an error that names the problem. It must leave no
//! partial data, and a running node must keep serving.

mod chunks;
mod content;
mod manifests;
mod names;
mod refusal;
mod requests;
mod sessions;
mod slow;
mod start_config;
mod start_directory;
mod start_store;
mod start_system;
