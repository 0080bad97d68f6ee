//! Connection handling below the handlers: timeouts, HTTP/2 limits and `sendfile`.

pub(super) mod connection;
pub(super) mod file_body;
mod frames;
pub(super) mod idle;
mod stall;
pub(super) mod streams;
