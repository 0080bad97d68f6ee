//! TCP listeners, bound before the services behind them start.

use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};

use crate::config::Address;

/// A listener that is bound and not yet served.
#[derive(Debug)]
pub struct Bound {
    listener: TcpListener,
    /// Where it is bound.
    pub address: SocketAddr,
}

impl Bound {
    /// Binds the first of the addresses that can be bound.
    ///
    /// # Errors
    /// The error of the last one tried.
    pub fn bind(address: &Address) -> io::Result<Self> {
        let mut last = io::Error::new(
            io::ErrorKind::AddrNotAvailable,
            "the host resolves to no address",
        );
        for candidate in address.to_socket_addrs()? {
            match TcpListener::bind(candidate) {
                Ok(listener) => {
                    let address = listener.local_addr()?;
                    return Ok(Self { listener, address });
                }
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// The same listener once more, for a server that ends before this one begins.
    pub(crate) fn another(&self) -> io::Result<TcpListener> {
        self.listener.try_clone()
    }

    /// The listener alone, for a server that is not HTTP.
    pub fn into_listener(self) -> TcpListener {
        self.listener
    }
}
