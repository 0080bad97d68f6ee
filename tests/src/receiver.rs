//! A webhook endpoint that records the requests it receives.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Instant;

use serde_json::Value;

use crate::wait::{LONG, until};

/// One request, and the status of the response.
#[derive(Debug, Clone)]
pub struct Delivery {
    /// The path and the query.
    pub target: String,
    /// The headers, with lowercase names.
    pub headers: BTreeMap<String, String>,
    /// The exact body.
    pub body: Vec<u8>,
    /// The first event in the body.
    pub event: Value,
    /// The status that the receiver returned.
    pub status: u16,
    /// When the request arrived.
    pub at: Instant,
}

impl Delivery {
    /// Returns the body as JSON, or null if it is not JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

/// Decides whether a request is valid. The error is the body of a response with status 400.
pub type Check = fn(&Delivery) -> Result<(), String>;

#[derive(Debug)]
struct State {
    status: u16,
    check: Check,
    location: String,
    retry_after: String,
    deliveries: Vec<Delivery>,
    is_stopped: bool,
}

/// An HTTP server on loopback. It stops when it is dropped.
#[derive(Debug)]
pub struct Receiver {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().expect("the receiver has not panicked")
}

impl Receiver {
    /// Starts a receiver that responds with `status`.
    pub fn start(status: u16) -> Self {
        Self::start_with(status, |stream| stream)
    }

    /// Starts a receiver that accepts the requests that pass `check`.
    pub fn checking(check: Check) -> Self {
        let receiver = Self::start(200);
        lock(&receiver.state).check = check;
        receiver
    }

    /// Starts a receiver that wraps each connection, for example in TLS.
    pub fn start_with<S: Read + Write + Send + 'static>(
        status: u16,
        wrap: impl Fn(TcpStream) -> S + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("a bound listener");
        let state = Arc::new(Mutex::new(State {
            status,
            check: |_| Ok(()),
            location: "/".to_owned(),
            deliveries: Vec::new(),
            retry_after: String::new(),
            is_stopped: false,
        }));
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            let streams = listener.incoming().map_while(Result::ok);
            for stream in streams.take_while(|_| !lock(&shared).is_stopped) {
                let (stream, state) = (wrap(stream), Arc::clone(&shared));
                thread::spawn(move || serve(stream, &state));
            }
        });
        Self { address, state }
    }

    /// Returns the receiver's plain HTTP URL.
    pub fn url(&self) -> String {
        format!("http://{}/events", self.address)
    }

    /// Changes the status of later responses.
    pub fn respond_with(&self, status: u16) {
        lock(&self.state).status = status;
    }

    /// Changes the `Location` header of later responses.
    pub fn redirect_to(&self, url: String) {
        lock(&self.state).location = url;
    }

    /// Changes the `Retry-After` header of later responses.
    pub fn ask_to_wait(&self, seconds: u64) {
        lock(&self.state).retry_after = seconds.to_string();
    }

    /// Returns all requests received so far.
    pub fn deliveries(&self) -> Vec<Delivery> {
        lock(&self.state).deliveries.clone()
    }

    /// Returns the accepted events, in order and without redeliveries.
    pub fn events(&self) -> Vec<Value> {
        let mut events = Vec::new();
        for delivery in self.deliveries() {
            if delivery.status == 200 && !events.contains(&delivery.event) {
                events.push(delivery.event);
            }
        }
        events
    }

    /// Waits for at least `count` accepted events.
    #[track_caller]
    pub fn wait_for(&self, count: usize) -> Vec<Value> {
        until(&format!("{count} events arrive"), LONG, || {
            Some(self.events()).filter(|events| events.len() >= count)
        })
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        lock(&self.state).is_stopped = true;
        // Wakes the accepting thread.
        let _ = TcpStream::connect(self.address);
    }
}

fn serve(stream: impl Read + Write, state: &Mutex<State>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut first_line = String::new();
    while stream.read_line(&mut first_line)? > 0 {
        let target = first_line.split(' ').nth(1).unwrap_or_default().to_owned();
        first_line.clear();
        let mut headers = BTreeMap::new();
        for line in stream.by_ref().lines() {
            match line?.split_once(": ") {
                Some((name, value)) => headers.insert(name.to_lowercase(), value.to_owned()),
                None => break,
            };
        }
        let length = headers.get("content-length").and_then(|it| it.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        stream.read_exact(&mut body)?;
        let event = serde_json::from_slice::<Value>(&body).unwrap_or_default()["events"][0].clone();
        let mut state = lock(state);
        let mut delivery = Delivery {
            target,
            headers,
            body,
            event,
            status: state.status,
            at: Instant::now(),
        };
        let answer = (state.check)(&delivery).inspect_err(|_| delivery.status = 400);
        let answer = answer.err().unwrap_or_default();
        let (status, location, length) = (delivery.status, &state.location, answer.len());
        let response = format!(
            "HTTP/1.1 {status} \r\nlocation: {location}\r\nretry-after: {}\r\n\
             content-length: {length}\r\n\r\n{answer}",
            state.retry_after
        );
        state.deliveries.push(delivery);
        stream.get_mut().write_all(response.as_bytes())?;
        stream.get_mut().flush()?;
    }
    Ok(())
}
