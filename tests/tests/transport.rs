//! How clients connect: TLS, ACME, draining, Unix sockets and socket activation.

#[cfg(test)]
mod transport {
    mod acme;
    mod certificates;
    mod drain;
    mod handshake;
    mod sockets;
}
