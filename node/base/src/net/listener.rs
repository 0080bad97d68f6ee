//! Listeners, bound before the services behind them start.

use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::{fmt, fs, io};

use listenfd::ListenFd;
use roadstead_config::Address;
use rustix::net::sockopt::socket_acceptconn;

use super::tls::Acceptor;

/// A TCP listener that is bound but not yet served.
#[derive(Debug)]
pub struct Bound {
    listener: TcpListener,
    /// The local address of the listener.
    pub address: SocketAddr,
}

impl Bound {
    fn new(listener: TcpListener) -> io::Result<Self> {
        let address = listener.local_addr()?;
        Ok(Self { listener, address })
    }

    /// Resolves `address` and binds the first result that can be bound.
    ///
    /// # Errors
    /// Returns the error of the last attempt.
    pub fn bind(address: &Address) -> io::Result<Self> {
        let mut last = io::Error::new(
            io::ErrorKind::AddrNotAvailable,
            "the host resolves to no address",
        );
        for candidate in address.to_socket_addrs()? {
            match TcpListener::bind(candidate) {
                Ok(listener) => return Self::new(listener),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Duplicates the listener, for a temporary server that stops before the main one starts.
    pub fn clone_listener(&self) -> io::Result<TcpListener> {
        self.listener.try_clone()
    }

    /// Returns the underlying listener, for use by another server.
    pub fn into_listener(self) -> TcpListener {
        self.listener
    }
}

/// A listening stream socket.
#[derive(Debug)]
pub enum ListenSocket {
    Tcp(Bound),
    Unix(UnixListener),
}

impl ListenSocket {
    /// Takes the socket passed by systemd socket activation, if any.
    ///
    /// This removes environment variables, so call it before starting threads.
    pub fn inherited() -> io::Result<Option<Self>> {
        let mut sockets = ListenFd::from_env();
        if sockets.len() > 1 {
            let message = format!("received {} sockets, expected one", sockets.len());
            return Err(io::Error::other(message));
        }
        let socket = match sockets.take_tcp_listener(0) {
            Ok(listener) => listener.map(Bound::new).transpose()?.map(Self::Tcp),
            Err(_) => sockets.take_unix_listener(0)?.map(Self::Unix),
        };
        let is_listening = match &socket {
            Some(Self::Tcp(bound)) => socket_acceptconn(&bound.listener)?,
            Some(Self::Unix(listener)) => socket_acceptconn(listener)?,
            None => return Ok(None),
        };
        if !is_listening {
            return Err(io::Error::other("it is not listening; set Accept=no"));
        }
        Ok(socket)
    }

    /// Binds a Unix socket. Replaces a stale socket, but never a live one or another kind of file.
    pub fn bind_unix(path: &Path) -> io::Result<Self> {
        if let Ok(existing) = fs::symlink_metadata(path) {
            if !existing.file_type().is_socket() {
                return Err(io::Error::other("the file exists and is not a socket"));
            }
            let probe = UnixStream::connect(path);
            if probe.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
                fs::remove_file(path)?;
            }
        }
        UnixListener::bind(path).map(Self::Unix)
    }
}

/// A socket that serves HTTP, and its TLS configuration.
#[derive(Debug)]
pub struct Listener {
    pub socket: ListenSocket,
    pub tls: Option<Acceptor>,
}

impl Listener {
    /// Creates an unencrypted listener that shares the socket of `bound`.
    pub fn plain(bound: &Bound) -> io::Result<Self> {
        let socket = ListenSocket::Tcp(Bound::new(bound.clone_listener()?)?);
        Ok(Self { socket, tls: None })
    }

    pub fn try_clone(&self) -> io::Result<Self> {
        let socket = match &self.socket {
            ListenSocket::Tcp(bound) => Self::plain(bound)?.socket,
            ListenSocket::Unix(listener) => ListenSocket::Unix(listener.try_clone()?),
        };
        Ok(Self {
            socket,
            tls: self.tls.clone(),
        })
    }

    /// Returns the TCP address, or `None` for a Unix socket.
    pub fn address(&self) -> Option<SocketAddr> {
        match &self.socket {
            ListenSocket::Tcp(bound) => Some(bound.address),
            ListenSocket::Unix(_) => None,
        }
    }
}

impl fmt::Display for Listener {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        match &self.socket {
            ListenSocket::Tcp(bound) => write!(formatter, "{scheme}://{}", bound.address),
            ListenSocket::Unix(listener) => {
                let address = listener.local_addr().ok();
                let path = address.as_ref().and_then(|address| address.as_pathname());
                let path = path.unwrap_or(Path::new("(abstract)"));
                write!(formatter, "{scheme}+unix://{}", path.display())
            }
        }
    }
}
