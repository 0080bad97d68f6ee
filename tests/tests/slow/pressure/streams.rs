//! HTTP/2 limits. A connection is closed if its client does not read a response or opens too many
//! streams, and other clients are unaffected. Queued request bodies use bounded memory.

use std::time::{Duration, Instant};

use reqwest::{Client, Response};
use roadstead_tests::fixture::random;
use roadstead_tests::raw::Raw;
use roadstead_tests::wait::until;
use roadstead_tests::{Registry, Setup};
use tokio::runtime::Runtime;

/// Larger than the client library buffers of an unread response.
const BYTES: usize = 4 << 20;

/// The maximum number of open requests per connection.
const STREAMS: usize = 1_024;

/// Starts a registry with HTTP/2 enabled, and returns it with the URL of a blob.
fn start() -> (Registry, String) {
    let registry = Registry::start(Setup::default().with("http", "h2c:\n  enabled: true"));
    let blob = registry.repository("team/app").push_blob(&random(1, BYTES));
    let address = format!("http://{}/v2/team/app/blobs/{blob}", registry.address());
    (registry, address)
}

/// Builds a client that sends all requests over one connection.
fn client() -> Client {
    let client = Client::builder()
        .tls_certs_only([])
        .http2_prior_knowledge()
        .no_proxy();
    client.build().expect("a client can be made")
}

/// Sends `number` requests and reads only the response heads.
async fn unread(client: &Client, address: &str, number: usize) -> Vec<Response> {
    let mut responses = Vec::new();
    for _ in 0..number {
        let response = client.get(address).send().await.expect("it is answered");
        assert_eq!(response.status(), 200);
        responses.push(response);
    }
    responses
}

/// Tests `STREAMS_PER_CONNECTION_MAX`.
#[test]
fn connection_with_too_many_streams_is_closed() {
    let (registry, address) = start();
    let runtime = Runtime::new().expect("threads can be had");
    let first = runtime.block_on(async {
        let client = client();
        let mut responses = unread(&client, &address, STREAMS).await;
        // This request may get a response before the connection is closed.
        let _ = client.get(&address).send().await;
        responses.swap_remove(0).bytes().await
    });
    assert!(first.is_err());
    registry.assert_serving();
}

/// Tests `RESPONSE_IDLE`.
#[test]
fn connection_is_closed_if_the_client_stops_reading() {
    let (registry, address) = start();
    let runtime = Runtime::new().expect("threads can be had");
    let responses = runtime.block_on(unread(&client(), &address, 2));
    let began = Instant::now();
    let objects = registry.data().join("roadstead/v1/objects");
    let open = || {
        let files = registry.open_files().into_iter();
        files.filter(|path| path.starts_with(&objects)).count()
    };
    assert_eq!(open(), 2);
    until("the blobs are closed", Duration::from_secs(100), || {
        (open() == 0).then_some(())
    });
    let taken = began.elapsed().as_secs();
    assert!((55..90).contains(&taken), "after {taken} s");
    drop(responses);
    registry.assert_serving();
}

/// Tests `WINDOWS_OPEN_MAX`, `STREAM_WINDOW_BYTES` and `CONNECTION_WINDOW_BYTES`.
#[test]
fn queued_request_bodies_use_bounded_memory() {
    const OPEN: usize = 512;
    const FURTHER: usize = 88;
    const ADDED_KIB_MAX: u64 = 336 << 10;
    let (registry, _) = start();
    let idle = registry.resident_kib();
    let address = registry.address();
    // Incomplete manifest bodies use up the memory budget, so that other requests must wait.
    let begun = vec![b' '; 64 << 10];
    let slow = (0..8).map(|number| {
        let mut connection = Raw::connect(&address);
        connection.send(format!(
            "PUT /v2/team/app/manifests/{number} HTTP/1.1\r\nHost: r\r\n\
             Content-Length: {BYTES}\r\n\r\n"
        ));
        connection.send(&begun);
        connection
    });
    let slow: Vec<_> = slow.collect();
    let runtime = Runtime::new().expect("threads can be had");
    let refusals = runtime.block_on(async {
        let waiting = (0..OPEN + FURTHER).map(|number| {
            let address = format!("http://{address}/v2/team/app/manifests/by-http2-{number}");
            tokio::spawn(async move {
                let request = client().put(address).body(vec![b' '; 1 << 20]);
                let response = request.send().await.expect("it is answered");
                assert_eq!(response.status(), 429);
                response.text().await.expect("it says why")
            })
        });
        futures::future::join_all(waiting).await
    });
    let refusals = refusals
        .into_iter()
        .map(|refusal| refusal.expect("no panic"));
    let rejected_immediately = refusals
        .filter(|refusal| refusal.contains("over HTTP/2"))
        .count();
    assert!(
        (1..=FURTHER).contains(&rejected_immediately),
        "{rejected_immediately}"
    );
    let added = registry.peak_resident_kib() - idle;
    assert!(added <= ADDED_KIB_MAX, "{added} KiB were added");
    drop(slow);
    registry.assert_serving();
}
