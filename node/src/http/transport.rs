//! Connection handling below the handlers: TLS, timeouts, HTTP/2 limits and `sendfile`.

pub(super) mod accept;
mod batch;
mod connection;
pub(super) mod file_body;
mod frames;
#[cfg(any(test, fuzzing))]
pub(super) mod fuzzing;
mod goaway;
mod http10;
pub(super) mod idle;
pub(super) mod lane;
mod socket;
mod stall;
pub(super) mod streams;
