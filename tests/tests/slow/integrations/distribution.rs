//! The same requests produce the same events as in Distribution.

use roadstead_tests::receiver::Receiver;
use roadstead_tests::{Registry, Setup, fixture};
use serde_json::{Value, json};

use super::service::Service;

fn notifications(receiver: &Receiver) -> String {
    let endpoints = json!([{ "name": "test", "url": receiver.url() }]);
    format!("events: {{includereferences: true}}\nendpoints: {endpoints}")
}

/// Makes one request of each kind, and returns the events.
fn exercise(address: &str, receiver: &Receiver) -> Vec<Value> {
    let http = reqwest::blocking::Client::builder()
        .no_proxy()
        .user_agent("test/1")
        .build();
    let (http, mut count) = (http.expect("an HTTP client"), 0);
    let mut send = |method: &str, url: &str, media_type: &str, body: &[u8], events| {
        let url = if url.starts_with("http") {
            url.to_owned()
        } else {
            format!("http://{address}/v2/{url}")
        };
        let request = http
            .request(method.parse().expect("a method"), url)
            .body(body.to_vec());
        let response = request
            .header("content-type", media_type)
            .header("accept", media_type)
            .send();
        let response = response
            .and_then(|it| it.error_for_status())
            .expect("a successful request");
        count += events;
        receiver.wait_for(count);
        let location = response
            .headers()
            .get("location")
            .and_then(|it| it.to_str().ok());
        location.unwrap_or_default().to_owned()
    };
    let binary = "application/octet-stream";
    for content in [b"{}".as_slice(), b"layer"] {
        let upload = send("POST", "a/b/blobs/uploads/", binary, b"", 0);
        let separator = if upload.contains('?') { '&' } else { '?' };
        send(
            "PUT",
            &format!("{upload}{separator}digest={}", fixture::digest(content)),
            binary,
            content,
            1,
        );
    }
    let layer = fixture::digest(b"layer");
    let image = fixture::image(
        &fixture::descriptor(fixture::CONFIG, b"{}"),
        &[fixture::descriptor(fixture::LAYER, b"layer")],
    );
    let index = fixture::index(&[image.descriptor()]);
    for (reference, manifest) in [(image.digest().as_str(), &image), ("v1", &index)] {
        let path = format!("a/b/manifests/{reference}");
        send("PUT", &path, &manifest.media_type, &manifest.bytes(), 1);
        send("GET", &path, &manifest.media_type, b"", 1);
        send("HEAD", &path, &manifest.media_type, b"", 1);
    }
    send(
        "POST",
        &format!("c/blobs/uploads/?mount={layer}&from=a/b"),
        binary,
        b"",
        1,
    );
    for method in ["GET", "HEAD", "DELETE"] {
        send(method, &format!("c/blobs/{layer}"), binary, b"", 1);
    }
    send(
        "DELETE",
        &format!("a/b/manifests/{}", index.digest()),
        binary,
        b"",
        2,
    );
    receiver
        .events()
        .iter()
        .map(|event| normalize(event, address))
        .collect()
}

/// Replaces the values that differ between any two runs with their shape.
fn normalize(event: &Value, address: &str) -> Value {
    let text = event.to_string().replace(address, "registry");
    let mut event: Value = serde_json::from_str(&text).expect("JSON");
    let mut replace = |pointer, shape: fn(&str) -> String| {
        let value = event.pointer_mut(pointer).expect(pointer);
        *value = shape(value.as_str().expect(pointer)).into();
    };
    for pointer in ["/id", "/request/id", "/source/instanceID"] {
        replace(pointer, |uuid| {
            uuid.replace(|it: char| it.is_ascii_hexdigit(), "x")
        });
    }
    for pointer in ["/request/addr", "/source/addr"] {
        replace(pointer, |address| {
            address.trim_end_matches(char::is_numeric).to_owned()
        });
    }
    replace("/timestamp", |time| time.replace(char::is_numeric, ""));
    event
}

#[test]
fn events_equal_those_of_distribution() {
    let (theirs, ours) = (Receiver::start(200), Receiver::start(200));
    let section = format!("notifications:\n{}", notifications(&theirs)).replace('\n', "\n  ");
    let (_distribution, address) = Service::distribution("", &section);
    let registry = Registry::start(Setup::default().with("notifications", &notifications(&ours)));

    let (expected, actual) = (
        exercise(&address, &theirs),
        exercise(&registry.address(), &ours),
    );
    assert_eq!((expected.len(), actual.len()), (14, 14));
    for (expected, actual) in expected.iter().zip(&actual) {
        assert_eq!(actual, expected);
    }
}
