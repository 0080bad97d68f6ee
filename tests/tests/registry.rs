//! The registry API, the web UI and the JSON API, as clients use them.

mod answers;
mod bad_input;
mod endpoints;
mod events;
mod promotion;
mod transport;
pub(crate) mod web;
