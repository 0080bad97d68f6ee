//! The black-box suites of `make test`, in one binary so that they compile once and run
//! concurrently.

mod administration;
mod archive;
mod auth;
mod bad_input;
mod cluster;
mod compatibility;
mod endpoints;
mod events;
mod filesystem;
mod gate;
mod lifecycle;
mod migration;
mod mirror;
mod policies;
mod projects;
mod promotion;
mod restore;
mod scanning;
mod settings;
mod signatures;
mod store_move;
mod tidy;
mod transport;
mod upkeep;
mod web;
