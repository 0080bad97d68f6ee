//! A loopback server in front of a store, which can respond to a request itself or edit the
//! response.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use roadstead_tests::BucketRoot;

pub(super) struct Request {
    /// The request line and the header lines.
    pub(super) head: String,
    body: Vec<u8>,
    store: String,
}

impl Request {
    fn read(stream: &TcpStream, store: String) -> io::Result<Self> {
        let (mut reader, mut head) = (BufReader::new(stream), String::new());
        while reader.read_line(&mut head)? > 2 {}
        let (head, body) = (head.trim_end().to_owned(), Vec::new());
        let mut request = Self { head, body, store };
        let length = request.header("content-length");
        let length = length.map_or(0, |text| text.parse().expect("a length"));
        reader.take(length).read_to_end(&mut request.body)?;
        Ok(request)
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        let found = headers.find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value)
    }

    /// Returns a decoded query parameter.
    pub(super) fn query(&self, name: &str) -> Option<String> {
        let target = self.head.split(' ').nth(1)?;
        let url = reqwest::Url::parse(&format!("http://localhost{target}")).ok()?;
        let found = url.query_pairs().find(|(key, _)| key == name);
        found.map(|(_, value)| value.into_owned())
    }

    /// Forwards the request and returns the store's complete response.
    pub(super) fn forward(&self) -> Vec<u8> {
        let mut store = TcpStream::connect(&self.store).expect("a running store");
        let head = format!("{}\r\nConnection: close\r\n\r\n", self.head);
        let mut response = Vec::new();
        // The driver retries a request whose connection fails.
        let _ = store.write_all(&[head.as_bytes(), &self.body].concat());
        let _ = store.read_to_end(&mut response);
        response
    }
}

pub(super) fn response(status: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}")
        .into()
}

/// Returns the same bucket root, reached through a server that runs until the process exits.
pub(super) fn behind(
    bucket_root: &BucketRoot,
    respond: impl Fn(Request) -> Vec<u8> + Send + Sync + 'static,
) -> BucketRoot {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("an address").to_string();
    let (store, respond) = (bucket_root.bucket.address().to_owned(), Arc::new(respond));
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let (store, respond) = (store.clone(), Arc::clone(&respond));
            thread::spawn(move || {
                let request = Request::read(&stream, store)?;
                if request.head.is_empty() {
                    return Ok(());
                }
                stream.write_all(&respond(request))
            });
        }
    });
    BucketRoot {
        bucket: bucket_root.bucket.via(&address),
        root: bucket_root.root.clone(),
    }
}
