//! How clients connect: TLS, ACME, draining, Unix sockets and socket activation.

// Lets the helper functions unwrap, as tests may.
#![cfg(test)]

mod acme;
mod certificates;
mod drain;
mod handshake;
mod sockets;
