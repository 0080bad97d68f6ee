//! A connection to one LDAP server, which sends one request at a time.

use std::sync::Arc;
use std::{io, mem};

use futures::FutureExt;
use ldap3::{LdapError, LdapResult, SearchEntry};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, empty};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use url::Url;

use super::wire::{self, Response};
use crate::limits::LDAP_BYTES_MAX;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(super) struct Connection {
    stream: Box<dyn Stream>,
    /// The ID of the last request, from 1 to 127.
    id: u8,
    bytes_left: usize,
}

impl Connection {
    pub(super) async fn open(
        stream: TcpStream,
        url: &Url,
        starttls: bool,
        tls: Arc<ClientConfig>,
    ) -> Result<Self, LdapError> {
        let mut connection = Self {
            stream: Box::new(BufReader::new(stream)),
            id: 0,
            bytes_left: LDAP_BYTES_MAX,
        };
        if url.scheme() == "ldap" {
            if !starttls {
                return Ok(connection);
            }
            let request = wire::start_tls();
            let (result, _) = connection.call(&request, wire::EXTENDED_RESPONSE).await?;
            if result.rc != 0 {
                // Not even the unbind is sent without TLS.
                connection.stream = Box::new(empty());
                return Err(result.into());
            }
        }
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let plain = mem::replace(&mut connection.stream, Box::new(empty()));
        let handshake = Box::pin(TlsConnector::from(tls).connect(name, plain));
        connection.stream = Box::new(handshake.await?);
        Ok(connection)
    }

    pub(super) async fn bind(&mut self, dn: &str, password: &str) -> Result<LdapResult, LdapError> {
        let request = wire::bind(dn, password);
        Ok(self.call(&request, wire::BIND_RESPONSE).await?.0)
    }

    /// Sends an operation, and reads the responses up to the one that has the tag `last`.
    pub(super) async fn call(
        &mut self,
        operation: &[u8],
        last: u8,
    ) -> Result<(LdapResult, Vec<SearchEntry>), LdapError> {
        self.send(operation).await?;
        let mut entries = Vec::new();
        loop {
            let (id, response) = self.receive().await?;
            match response {
                // The server reports why it closes the connection.
                Response::Done(_, notice) if id == 0 => return Err(notice.into()),
                _ if id != usize::from(self.id) => return Err(malformed().into()),
                Response::Entry(entry) => entries.push(entry),
                Response::Reference => {}
                Response::Done(tag, result) if tag == last => return Ok((result, entries)),
                Response::Done(..) => return Err(malformed().into()),
            }
        }
    }

    async fn send(&mut self, operation: &[u8]) -> io::Result<()> {
        self.id = self.id % 127 + 1;
        let request = wire::request(self.id, operation);
        self.stream.write_all(&request).await?;
        self.stream.flush().await
    }

    async fn receive(&mut self) -> io::Result<(usize, Response)> {
        let mut message = vec![0; 2];
        self.stream.read_exact(&mut message).await?;
        let header = 2 + wire::length_digits(message[1]);
        message.resize(header, 0);
        self.stream.read_exact(&mut message[2..]).await?;
        let length = wire::length(&mut &message[1..]).ok_or_else(malformed)?;
        let left = self.bytes_left.checked_sub(length.saturating_add(header));
        self.bytes_left = left.ok_or_else(|| {
            io::Error::other(format!("the responses exceed {LDAP_BYTES_MAX} bytes"))
        })?;
        message.resize(header + length, 0);
        self.stream.read_exact(&mut message[header..]).await?;
        wire::response(&message).ok_or_else(malformed)
    }
}

/// Unbinds if that needs no wait. A server otherwise logs a lost connection.
impl Drop for Connection {
    fn drop(&mut self) {
        let _ = self.send(&wire::UNBIND_REQUEST).now_or_never();
        let _ = self.stream.shutdown().now_or_never();
    }
}

fn malformed() -> io::Error {
    io::Error::other("the response is not valid LDAP")
}
