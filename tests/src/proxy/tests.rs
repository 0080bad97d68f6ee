//! Tests the proxy against a stub store that returns an empty body for `PUT` and 1,000 bytes for
//! `GET`.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::{Fault, FaultPlan, Kind, Proxy, RecordedRequest};
use crate::raw::{Raw, RawResponse};
use crate::{Rng, wait};

const BODY: usize = 1000;

/// A stub store that counts the requests that it has read completely.
struct Stub {
    address: String,
    received: Arc<AtomicUsize>,
}

impl Stub {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let received = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&received);
        // The thread runs until the process exits.
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let counter = Arc::clone(&counter);
                thread::spawn(move || serve(stream, &counter));
            }
        });
        Self { address, received }
    }

    fn received(&self) -> usize {
        self.received.load(Ordering::Acquire)
    }
}

fn serve(stream: TcpStream, received: &AtomicUsize) -> Option<()> {
    let mut stream = BufReader::new(stream);
    let (mut length, mut is_get) = (0, false);
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).ok()?;
        let line = line.trim_end();
        is_get |= line.starts_with("GET ");
        if let Some(text) = line.strip_prefix("Content-Length: ") {
            length = text.parse().ok()?;
        }
        if line.is_empty() {
            break;
        }
    }
    stream.read_exact(&mut vec![0; length]).ok()?;
    received.fetch_add(1, Ordering::AcqRel);
    let body = if is_get { vec![b'x'; BODY] } else { Vec::new() };
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.get_mut().write_all(head.as_bytes()).ok()?;
    stream.get_mut().write_all(&body).ok()
}

fn put(raw: &mut Raw, body: usize) {
    raw.send(format!(
        "PUT /b/key HTTP/1.1\r\nHost: h\r\nContent-Length: {body}\r\n\r\n"
    ));
    raw.send(vec![b'y'; body]);
}

fn get(raw: &mut Raw) {
    raw.send("GET /b/key HTTP/1.1\r\nHost: h\r\n\r\n");
}

/// Sends a `PUT` or `GET` with a fault injected. Returns the response, if any, and the number of
/// requests that reached the store.
fn send_with_fault(fault: Fault, is_get: bool) -> (Option<RawResponse>, usize) {
    let stub = Stub::start();
    let proxy = Proxy::in_front_of(&stub.address);
    proxy.inject(move |_| Some(fault));
    let mut raw = Raw::connect(&proxy.address());
    raw.set_read_timeout(Duration::from_millis(500));
    if is_get {
        get(&mut raw)
    } else {
        put(&mut raw, 100_000)
    };
    let response = raw.try_response().ok().flatten();
    (response, stub.received())
}

#[test]
fn forwards_and_records_requests() {
    let stub = Stub::start();
    let proxy = Proxy::in_front_of(&stub.address);
    let mut raw = Raw::connect(&proxy.address());
    for _ in 0..3 {
        put(&mut raw, 100_000);
        assert_eq!(raw.response().status, 200);
        get(&mut raw);
        assert_eq!(raw.response().body.len(), BODY);
    }
    let seen = proxy.requests();
    assert_eq!(seen.len(), 6);
    assert_eq!(proxy.count(|one| one.kind == Kind::Put), 3);
    let RecordedRequest {
        method,
        path,
        length,
        status,
        ..
    } = &seen[0];
    assert_eq!((method.as_str(), path.as_str()), ("PUT", "/b/key"));
    assert_eq!((*length, *status), (Some(100_000), Some(200)));
    proxy.clear_requests();
    assert_eq!(proxy.requests(), []);
    // A chunked body.
    let body = "5\r\nhello\r\n0\r\n\r\n";
    let head = "PUT /b/key HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n";
    raw.send(format!("{head}{body}"));
    // The stub does not parse chunks, so it responds immediately.
    assert_eq!(raw.response().status, 200);
}

#[test]
fn each_fault_has_its_documented_effect() {
    let status = |fault, is_get| {
        let (response, received) = send_with_fault(fault, is_get);
        (response.map(|response| response.status), received)
    };
    assert_eq!(status(Fault::Error, false), (Some(500), 0));
    assert_eq!(status(Fault::SlowDown, false), (Some(503), 0));
    assert_eq!(status(Fault::Reset, false), (None, 0));
    assert_eq!(status(Fault::ResetInBody, false), (None, 0));
    assert_eq!(status(Fault::Hang, false), (None, 0));
    assert_eq!(status(Fault::ResponseLost, false), (None, 1));
    assert_eq!(status(Fault::ResponseError, false), (Some(500), 1));
    assert_eq!(status(Fault::ResponseTruncated, true), (None, 1));
    assert_eq!(status(Fault::ResponseHangs, true), (None, 1));
    let (response, _) = send_with_fault(Fault::ResponseShort, true);
    assert_eq!(response.map(|response| response.body.len()), Some(BODY / 2));
}

#[test]
fn stalled_request_completes_after_the_delay() {
    let stall = Duration::from_millis(100);
    let began = Instant::now();
    let (response, received) = send_with_fault(Fault::Stall(stall), false);
    assert_eq!(
        (response.map(|response| response.status), received),
        (Some(200), 1)
    );
    assert!(began.elapsed() >= stall);
}

#[test]
fn healed_proxy_injects_no_faults() {
    let stub = Stub::start();
    let proxy = Proxy::in_front_of(&stub.address);
    proxy.inject(|_| Some(Fault::Error));
    let mut raw = Raw::connect(&proxy.address());
    get(&mut raw);
    assert_eq!(raw.response().status, 500);
    proxy.heal();
    get(&mut raw);
    assert_eq!(raw.response().status, 200);
}

#[test]
fn dropping_the_proxy_closes_its_connections() {
    let stub = Stub::start();
    let proxy = Proxy::in_front_of(&stub.address);
    proxy.inject(|_| Some(Fault::Hang));
    let mut raw = Raw::connect(&proxy.address());
    get(&mut raw);
    let seen = wait::poll(wait::LONG, || (proxy.requests().len() == 1).then_some(()));
    assert!(seen.is_some());
    drop(proxy);
    assert!(!matches!(raw.try_response(), Ok(Some(_))));
}

#[test]
fn plan_respects_its_seed_and_percentage() {
    let one = RecordedRequest {
        method: "PUT".to_owned(),
        path: "/b/key".to_owned(),
        query: String::new(),
        kind: Kind::Put,
        length: Some(10),
        range: None,
        fault: None,
        status: None,
    };
    let choices = |seed| -> Vec<_> {
        let mut plan = FaultPlan::transient(Rng::new(seed), 30, Duration::ZERO);
        (0..1000).map(|_| plan.choose(&one)).collect()
    };
    assert_eq!(choices(1), choices(1));
    assert_ne!(choices(1), choices(2));
    let injected = choices(1).iter().flatten().count();
    assert!((200..400).contains(&injected), "{injected}");
    assert!(!choices(1).contains(&Some(Fault::ResponseShort)));
}
