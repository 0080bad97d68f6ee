//! The HTTP API. No code outside this module refers to actix-web.
//!
//! `routes` defines the endpoints, and `error` maps every error to its status.

mod agent;
mod api;
mod body;
mod debug;
mod error;
mod events;
mod guard;
mod importing;
mod in_use;
pub(crate) mod limits;
mod observed;
mod permits;
mod reason_phrase;
mod redact;
mod request;
mod response;
mod routes;
mod scanner;
mod server;
mod session;
mod startup;
mod state;
#[cfg(test)]
mod tests;
mod token;
mod trace;
mod transport;
mod ui;
mod usage;
mod v2;
mod web;

pub(crate) use events::EventSource;
pub(crate) use guard::Guard;
pub(crate) use server::Server;
pub(crate) use startup::StartupListener;
pub(crate) use state::Shared;
pub(crate) use web::Web;

#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing {
    pub(crate) use super::transport::fuzzing::{FIRST_REQUEST, FRAMES};
    pub(crate) use super::v2::fuzzing::{BLOB_RANGES, PATHS};
}
