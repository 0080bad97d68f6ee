//! A loopback HTTP server that stands in for identity services.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use serde_json::Value;

pub(super) struct Mock {
    pub(super) address: String,
    pub(super) url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    /// `respond` gets the number and text of each request. It returns the status, optionally
    /// followed by header lines, and the body. The server runs until the process exits.
    pub(super) fn start(respond: impl Fn(usize, &str) -> (String, Value) + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("an address").to_string();
        let requests = Arc::<Mutex<Vec<String>>>::default();
        let log = Arc::clone(&requests);
        thread::spawn(move || {
            for (number, mut stream) in listener.incoming().flatten().enumerate() {
                let Ok(request) = read(&stream) else { continue };
                let (head, body) = respond(number, &request);
                log.lock().expect("no panic").push(request);
                let _ = write!(stream, "HTTP/1.1 {head}\r\nConnection: close\r\n\r\n{body}");
            }
        });
        Self {
            url: format!("http://{address}"),
            address,
            requests,
        }
    }

    /// Starts an OAuth server whose tokens, `token-0`, `token-1` and so on, expire immediately.
    pub(super) fn oauth() -> Self {
        Self::start(|number, _| {
            let token = format!("token-{number}");
            let body =
                serde_json::json!({ "access_token": token, "expires_in": 0, "expires_on": "0" });
            ("200 OK".to_owned(), body)
        })
    }

    /// Starts a storage service that returns 503 until the token is renewed, and then denies
    /// access.
    pub(super) fn awaiting_renewal() -> Self {
        Self::start(|_, request| {
            let status = if request.contains("Bearer token-1") {
                "403 Forbidden"
            } else {
                "503 Busy"
            };
            (status.to_owned(), Value::Null)
        })
    }

    pub(super) fn requests(&self) -> Vec<String> {
        self.requests.lock().expect("no panic").clone()
    }
}

fn read(stream: &TcpStream) -> io::Result<String> {
    let (mut reader, mut text) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut text)? > 2 {}
    let length = text
        .lines()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    reader.take(length.unwrap_or(0)).read_to_string(&mut text)?;
    Ok(text)
}
