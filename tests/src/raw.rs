//! A raw HTTP client for malformed, slow or aborted requests that no client library would send.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use serde_json::Value;

use crate::wait::LONG;

/// A raw TCP connection.
#[derive(Debug)]
pub struct Raw {
    stream: BufReader<TcpStream>,
}

/// A response, as received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawResponse {
    /// The status code.
    pub status: u16,
    /// The header lines.
    pub headers: Vec<String>,
    /// The body.
    pub body: Vec<u8>,
}

impl Raw {
    /// Connects to `host:port`.
    #[track_caller]
    pub fn connect(address: &str) -> Self {
        match Self::try_connect(address) {
            Ok(raw) => raw,
            Err(error) => panic!("cannot connect to {address}: {error}"),
        }
    }

    /// Connects to `host:port`.
    ///
    /// # Errors
    /// If the connection fails, for example because nothing is listening.
    pub fn try_connect(address: &str) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(LONG))?;
        stream.set_write_timeout(Some(LONG))?;
        stream.set_nodelay(true)?;
        Ok(Self {
            stream: BufReader::new(stream),
        })
    }

    /// Sends one request on a new connection and reads the response.
    #[track_caller]
    pub fn round_trip(address: &str, request: impl AsRef<[u8]>) -> RawResponse {
        let mut raw = Self::connect(address);
        raw.send(request);
        raw.response()
    }

    /// Writes bytes and returns whether that succeeded. It fails if the peer has closed the
    /// connection.
    pub fn send(&mut self, bytes: impl AsRef<[u8]>) -> bool {
        let stream = self.stream.get_mut();
        stream
            .write_all(bytes.as_ref())
            .and_then(|()| stream.flush())
            .is_ok()
    }

    /// Shuts down the write half of the connection. Reading remains possible.
    pub fn shutdown_write(&mut self) {
        // This fails only if the peer has already closed the connection.
        let _ = self.stream.get_ref().shutdown(Shutdown::Write);
    }

    /// Closes the connection with a FIN, like a client that is stopped.
    pub fn close(self) {
        let _ = self.stream.get_ref().shutdown(Shutdown::Both);
    }

    /// Closes the connection with a reset, like a client that has crashed.
    #[track_caller]
    pub fn reset(self) {
        let no_linger = Some(Duration::ZERO);
        rustix::net::sockopt::set_socket_linger(self.stream.get_ref(), no_linger)
            .expect("a socket can be told to reset");
    }

    /// Reads a complete response.
    #[track_caller]
    pub fn response(&mut self) -> RawResponse {
        match self.try_response() {
            Ok(Some(response)) => response,
            Ok(None) => panic!("the connection was closed without an answer"),
            Err(error) => panic!("no whole answer: {error}"),
        }
    }

    /// Reads a complete response, or returns `None` if the connection is closed instead.
    ///
    /// # Errors
    /// If the response is truncated or the read times out.
    pub fn try_response(&mut self) -> io::Result<Option<RawResponse>> {
        let Some(mut response) = self.head()? else {
            return Ok(None);
        };
        let length = response.header("content-length").map(str::to_owned);
        if matches!(response.status, 204 | 304) {
            return Ok(Some(response));
        }
        if response.header("transfer-encoding") == Some("chunked") {
            response.body = self.chunked()?;
        } else if let Some(length) = length {
            let length = length.parse().map_err(io::Error::other)?;
            response.body = vec![0; length];
            self.stream.read_exact(&mut response.body)?;
        } else {
            self.stream.read_to_end(&mut response.body)?;
        }
        Ok(Some(response))
    }

    /// Reads a response head, or returns `None` if the connection is closed instead.
    ///
    /// # Errors
    /// If the head is truncated or is not HTTP.
    pub fn head(&mut self) -> io::Result<Option<RawResponse>> {
        let mut lines = Vec::new();
        loop {
            let mut line = String::new();
            let length = match self.stream.read_line(&mut line) {
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset => 0,
                other => other?,
            };
            if length == 0 {
                return if lines.is_empty() {
                    Ok(None)
                } else {
                    Err(io::ErrorKind::UnexpectedEof.into())
                };
            }
            let line = line.trim_end();
            if line.is_empty() {
                break;
            }
            lines.push(line.to_owned());
        }
        let first = lines.remove(0);
        let status = first
            .split(' ')
            .nth(1)
            .and_then(|status| status.parse().ok());
        let status = status.ok_or_else(|| io::Error::other(format!("not HTTP: {first}")))?;
        Ok(Some(RawResponse {
            status,
            headers: lines,
            body: Vec::new(),
        }))
    }

    /// Reads exactly `length` bytes.
    ///
    /// # Errors
    /// If the connection closes or times out first.
    pub fn read(&mut self, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.stream.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    /// Reads until the connection closes. Returns the bytes, and whether it closed cleanly before
    /// the timeout.
    pub fn read_to_end(&mut self) -> (Vec<u8>, bool) {
        let mut bytes = Vec::new();
        let ended = self.stream.read_to_end(&mut bytes);
        (bytes, ended.is_ok())
    }

    /// Sets the read timeout.
    ///
    /// # Panics
    /// If `limit` is zero.
    pub fn set_read_timeout(&self, limit: Duration) {
        let set = self.stream.get_ref().set_read_timeout(Some(limit));
        set.expect("a limit above zero can be set");
    }

    fn chunked(&mut self) -> io::Result<Vec<u8>> {
        let mut body = Vec::new();
        loop {
            let mut line = String::new();
            self.stream.read_line(&mut line)?;
            let length = usize::from_str_radix(line.trim_end(), 16).map_err(io::Error::other)?;
            body.extend(self.read(length)?);
            self.read(2)?;
            if length == 0 {
                return Ok(body);
            }
        }
    }
}

impl RawResponse {
    /// Returns the value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find_map(|line| {
            let (key, value) = line.split_once(':')?;
            key.eq_ignore_ascii_case(name).then(|| value.trim())
        })
    }

    /// Asserts that the response has this status and an OCI error body. Returns the error code and
    /// the body.
    #[track_caller]
    pub fn expect_error(&self, status: u16) -> (String, String) {
        let text = String::from_utf8_lossy(&self.body).into_owned();
        let what = format!("{} {:?} {text}", self.status, self.headers);
        assert_eq!(self.status, status, "{what}");
        let body: Value = match serde_json::from_slice(&self.body) {
            Ok(body) => body,
            Err(error) => panic!("not JSON ({error}): {what}"),
        };
        let code = body["errors"][0]["code"].as_str();
        let code = code.unwrap_or_else(|| panic!("no OCI error: {what}"));
        (code.to_owned(), text)
    }
}
