//! Connection handling below the handlers: TLS, timeouts, HTTP/2 limits and `sendfile`.

pub(crate) mod accept;
mod batch;
mod connection;
pub(crate) mod file_body;
mod frames;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzing;
mod goaway;
mod http10;
pub(crate) mod idle;
pub(crate) mod lane;
mod socket;
mod stall;
pub(crate) mod streams;
