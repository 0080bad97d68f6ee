//! How clients connect: TLS, ACME, draining, Unix sockets and socket activation.

mod acme;
mod certificates;
mod drain;
mod handshake;
mod sockets;
