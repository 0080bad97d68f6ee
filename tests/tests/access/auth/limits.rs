//! Login back-off, rate limits and trusted proxies.

use std::io::{Read, Write};
use std::net::TcpStream;

use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Client, Registry, Response, Setup};

use super::fixture::{RULES, basic, client, start, user};

const PROXY: &str = "trustedproxies: [127.0.0.0/8]";
const LIMIT: &str = "ratelimit: {rate: 1, burst: 3}";

fn forwarded(client: &Client, hops: &str) -> Response {
    client
        .request("GET", "/v2/")
        .header("x-forwarded-for", hops)
        .send()
}

/// Sends requests until one gets 429, and returns how many came before it.
#[track_caller]
fn exhaust(send: impl Fn(u8) -> Response) -> usize {
    let (count, response) = (0..200)
        .map(send)
        .enumerate()
        .find(|(_, response)| response.status == 429)
        .expect("a 429 response");
    assert!(
        response
            .header("retry-after")
            .parse::<u64>()
            .is_ok_and(|seconds| seconds > 0)
    );
    response.expect_error(429, "TOOMANYREQUESTS");
    count
}

#[test]
fn wrong_passwords_delay_only_that_user_at_that_address() {
    let registry = start(Setup::default().with("http", PROXY));
    let root = user(&registry, "root");
    forwarded(&root, "192.0.2.1").expect(200);
    let guesses = exhaust(|number| {
        forwarded(
            &client(&registry, &basic("root", &number.to_string())),
            "192.0.2.1",
        );
        forwarded(&root, "192.0.2.1")
    });
    assert!(guesses >= 4);
    forwarded(&root, "192.0.2.2").expect(200);
    forwarded(&user(&registry, "reader"), "192.0.2.1").expect(200);
    until("the back-off ends", LONG, || {
        (forwarded(&root, "192.0.2.1").status == 200).then_some(())
    });
}

#[test]
fn guesses_from_many_addresses_are_slowed_but_the_owner_logs_in() {
    let registry = start(Setup::default().with("http", PROXY));
    let root = user(&registry, "root");
    let guess = |password: u8, host: u8| {
        let guesser = client(&registry, &basic("root", &password.to_string()));
        forwarded(&guesser, &format!("192.0.2.{host}"))
    };
    forwarded(&root, "203.0.113.1").expect(200);
    for number in 0..21 {
        guess(number, number).expect(401);
    }
    guess(99, 20).expect(429);
    // The refusal does not reveal whether a guess is correct.
    forwarded(&root, "192.0.2.20").expect(429);
    forwarded(&user(&registry, "reader"), "192.0.2.20").expect(200);
    forwarded(&root, "203.0.113.1").expect(200);
    forwarded(&root, "203.0.113.2").expect(200);
}

#[test]
fn one_outdated_password_causes_no_backoff() {
    let registry = start(Setup::default());
    let outdated = client(&registry, &basic("root", "old"));
    for _ in 0..20 {
        outdated.get("/v2/").expect(401);
    }
    user(&registry, "root").get("/v2/").expect(200);
}

#[test]
fn failures_for_many_users_delay_new_logins_from_the_address() {
    let registry = start(Setup::default());
    user(&registry, "root").get("/v2/").expect(200);
    assert!(exhaust(|number| user(&registry, &format!("user{number}")).get("/v2/")) >= 100);
    user(&registry, "root").get("/v2/").expect(200);
}

#[test]
fn users_have_separate_rate_limits_and_probes_have_none() {
    let registry = start(Setup::default().with("http", LIMIT));
    for client in [
        registry.client(),
        user(&registry, "root"),
        user(&registry, "reader"),
    ] {
        assert!(exhaust(|_| client.get("/v2/")) >= 3);
        client.get("/readyz").expect(200);
    }
}

#[test]
fn forwarded_addresses_count_only_from_trusted_proxies() {
    let direct = Registry::start(Setup::default().with("http", LIMIT));
    exhaust(|number| forwarded(&direct.client(), &format!("192.0.2.{number}")));

    let proxied = Registry::start(Setup::default().with("http", LIMIT).with("http", PROXY));
    let client = proxied.client();
    exhaust(|number| {
        forwarded(
            &client,
            &format!("192.0.2.{number}, 203.0.113.1, 127.0.0.2"),
        )
    });
    forwarded(&client, "203.0.113.2:4711").expect(200);
    proxied.wait_for_log(&["203.0.113.2 - - ["]);
    exhaust(|number| forwarded(&client, &format!("2001:db8::{number}")));
}

#[test]
fn stalled_token_requests_do_not_use_up_http2_upload_slots() {
    const SLOTS: u32 = 512;
    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const END_STREAM: u8 = 1;
    const END_HEADERS: u8 = 4;
    let setup = Setup::default().with("http", "h2c: {enabled: true}");
    let registry = start(setup.with("access", RULES));
    let post = |stream: u32, flags: u8, path: &str| {
        let length = u8::try_from(path.len()).unwrap();
        let mut frame = vec![0, 0, length + 7, HEADERS, flags];
        frame.extend(stream.to_be_bytes());
        // HPACK for `POST http://r`, followed by the path.
        frame.extend([0x83, 0x86, 1, 1, b'r', 4, length]);
        frame.extend(path.bytes());
        frame
    };
    let mut frames = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".to_vec();
    frames.extend((0..SLOTS).flat_map(|slot| post(2 * slot + 1, END_HEADERS, "/v2/token")));
    let upload = 2 * SLOTS + 1;
    frames.extend(post(
        upload,
        END_HEADERS | END_STREAM,
        "/v2/team/app/blobs/uploads/",
    ));
    let mut connection = TcpStream::connect(registry.address()).unwrap();
    connection.set_read_timeout(Some(LONG)).unwrap();
    connection.write_all(&frames).unwrap();
    let body = loop {
        let mut head = [0_u8; 9];
        connection.read_exact(&mut head).unwrap();
        let mut payload = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
        connection.read_exact(&mut payload).unwrap();
        if head[3] == DATA && head[5..] == upload.to_be_bytes() {
            break String::from_utf8(payload).unwrap();
        }
    };
    // Only a request that has a slot reaches the access check.
    assert!(body.contains("UNAUTHORIZED"), "{body}");
}
