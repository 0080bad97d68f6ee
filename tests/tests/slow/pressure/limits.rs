//! Reaches and exceeds each count or size limit that a client can hit within seconds.
//!
//! Timeouts are tested in `times.rs`. Limits that are not externally visible have unit tests.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use roadstead_tests::fixture::{self, Document, digest};
use roadstead_tests::raw::{Raw, RawResponse};
use roadstead_tests::wait::{LONG, poll, until};
use roadstead_tests::{Client, Registry, Repository, Setup};
use serde_json::json;

/// The number of concurrent clients for bulk pushes.
const CLIENTS: usize = 8;

/// Builds a manifest that has a subject and no other references.
fn referrer(subject: &Document, number: usize, padding: usize) -> Document {
    let annotations = json!({ "number": number.to_string(), "padding": "x".repeat(padding) });
    fixture::index(&[])
        .with("artifactType", json!("application/vnd.many"))
        .with("subject", subject.descriptor())
        .with("annotations", annotations)
}

fn push_referrers(repository: &Repository, subject: &Document, numbers: std::ops::Range<usize>) {
    thread::scope(|scope| {
        for client in 0..CLIENTS {
            let numbers = numbers.clone();
            scope.spawn(move || {
                for number in numbers.skip(client).step_by(CLIENTS) {
                    let manifest = referrer(subject, number, 0);
                    let pushed = repository.put_manifest(manifest.digest(), &manifest);
                    pushed.expect(201);
                }
            });
        }
    });
}

/// Returns the log index of the latest metadata snapshot.
fn snapshot_index(registry: &Registry) -> u64 {
    let metrics = Client::new(&registry.debug_address()).get("/metrics");
    let text = String::from_utf8(metrics.expect(200).body.to_vec()).expect("metrics are text");
    let mut lines = text.lines();
    let line = lines.find_map(|line| line.strip_prefix("roadstead_raft_snapshot_index "));
    let index = line.and_then(|index| index.trim().parse::<f64>().ok());
    index.expect("the snapshot is measured") as u64
}

/// Tests `SNAPSHOT_AFTER_ENTRIES`, `REFERRERS_PER_PAGE` and `REFERRERS_SCANNED_MAX`.
#[test]
fn ten_thousand_referrers_are_paginated_and_trigger_a_snapshot() {
    const REFERRERS: usize = 10_050;
    let registry = Registry::start(Setup::default().with_debug());
    let repository = registry.repository("many/referrers");
    let subject = fixture::index(&[]);
    repository.put_manifest("subject", &subject).expect(201);
    push_referrers(&repository, &subject, 0..9_900);
    assert_eq!(snapshot_index(&registry), 0, "there are fewer entries yet");
    push_referrers(&repository, &subject, 9_900..REFERRERS);
    until("a snapshot is taken", LONG, || {
        (snapshot_index(&registry) >= 9_900).then_some(())
    });

    // A page holds 1,000 referrers.
    let (mut found, mut pages) = (BTreeSet::new(), Vec::new());
    let mut response = repository.referrers(&subject.digest(), "").expect(200);
    loop {
        let body = response.json();
        let list = body["manifests"].as_array().expect("a list");
        pages.push(list.len());
        found.extend(list.iter().map(|item| item["digest"].to_string()));
        let Some(next) = response.next_page() else {
            break;
        };
        let request = registry.client().request_to("GET", &next);
        response = request.send().expect(200);
    }
    assert_eq!(found.len(), REFERRERS);
    assert_eq!(pages, [[1_000; 10].as_slice(), &[50]].concat());

    // One request scans 10,000 referrers, give or take one batch.
    let none = repository.referrers(&subject.digest(), "?artifactType=application/vnd.none");
    let none = none.expect(200);
    assert_eq!(none.json()["manifests"], json!([]));
    let next = none.next_page().expect("it did not look at all of them");
    let rest = registry.client().request_to("GET", &next);
    let rest = rest.send().expect(200);
    assert_eq!(rest.json()["manifests"], json!([]));
    assert_eq!(rest.next_page(), None);
}

/// Tests `REFERRERS_BYTES_MAX` and `REFERRERS_PER_READ`.
#[test]
fn large_referrers_are_paginated_with_bounded_memory() {
    const REFERRERS: usize = 80;
    const BYTES: usize = 3_500_000;
    const RESIDENT_KIB_MAX: u64 = 400_000;
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("large/referrers");
    let subject = fixture::index(&[]);
    for number in 0..REFERRERS {
        let manifest = referrer(&subject, number, BYTES);
        let pushed = repository.put_manifest(manifest.digest(), &manifest);
        pushed.expect(201);
    }
    let page = repository.referrers(&subject.digest(), "").expect(200);
    let body = page.json();
    assert_eq!(body["manifests"].as_array().map(Vec::len), Some(1));
    assert!(page.body.len() <= 4 << 20);
    assert!(page.next_page().is_some());
    let peak = registry.peak_resident_kib();
    assert!(peak <= RESIDENT_KIB_MAX, "{peak} KiB were resident");
}

/// Tests `TAGS_PER_READ`.
#[test]
fn full_tag_list_is_streamed_in_chunks() {
    const TAGS: usize = 2_500;
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("streamed/tags");
    let manifest = fixture::index(&[]);
    let tags: Vec<_> = (0..TAGS).map(|n| format!("tag=t{n:05}")).collect();
    for tags in tags.chunks(50) {
        let path = format!("manifests/{}?{}", manifest.digest(), tags.join("&"));
        let put = repository.request("PUT", &path);
        let put = put.header("content-type", &manifest.media_type);
        put.body(manifest.bytes()).send().expect(201);
    }
    let mut raw = Raw::connect(&registry.address());
    raw.send("GET /v2/streamed/tags/tags/list HTTP/1.1\r\nHost: here\r\nConnection: close\r\n\r\n");
    let head = raw.head().expect("an answer").expect("is there");
    assert_eq!(head.header("transfer-encoding"), Some("chunked"));
    let (body, _) = raw.read_to_end();
    let mut rest = String::from_utf8(body).expect("a list is text");
    let mut parts = Vec::new();
    while let Some((length, after)) = rest.split_once("\r\n") {
        let length = usize::from_str_radix(length, 16).expect("the length of a chunk");
        if length == 0 {
            break;
        }
        parts.push(after[..length].matches("\"t0").count());
        rest = after[length + 2..].to_owned();
    }
    assert_eq!(parts, [250; 10]);
}

/// Tests `UPLOADS_OPEN_MAX` and `UPLOAD_YIELDS`.
#[test]
fn open_uploads_never_exceed_the_limit() {
    const UPLOADS: usize = 2_048;
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("many/uploads");
    // Send some data, so that the upload has an open file.
    let begin = || {
        let mut upload = repository.start_upload();
        upload.chunk(0, b"some").expect(202);
        upload
    };
    let mut first = begin();
    thread::scope(|scope| {
        for client in 1..=CLIENTS {
            let begin = &begin;
            scope.spawn(move || {
                for _ in (client..UPLOADS).step_by(CLIENTS) {
                    begin();
                }
            });
        }
    });
    let open = || {
        let files = registry.open_files().into_iter();
        let is_partial = |path: &PathBuf| path.extension().is_some_and(|end| end == "partial");
        files.filter(is_partial).count()
    };
    assert_eq!(open(), UPLOADS);
    // Idle uploads are evicted to make room, and resume on their next request. A further upload may
    // be evicted before the previous eviction is observed.
    for _ in 0..3 {
        begin();
        assert!((UPLOADS - 6..=UPLOADS).contains(&open()), "{}", open());
    }
    assert_eq!(first.offset(), 4);
}

/// Tests `FILE_DESCRIPTORS_MIN`, `FILES_RESERVED`, and the share of the remaining descriptors for
/// uploads.
#[test]
fn low_descriptor_limit_reduces_the_upload_limit() {
    let mut few = Registry::prepare(Setup::default().descriptors(1_023));
    few.run_until_exit()
        .expect_failure(&["1023", "1024", "ulimit"]);
    let registry = Registry::start(Setup::default().descriptors(1_024));
    let repository = registry.repository("few/files");
    let uploads = (1_024 - 640) / 6;
    let active = (0..uploads).map(|_| {
        let path = repository.start_upload().path();
        let mut raw = Raw::connect(&registry.address());
        raw.send(format!(
            "PATCH {path} HTTP/1.1\r\nHost: here\r\nContent-Length: 5\r\n\r\n"
        ));
        raw
    });
    let _active: Vec<_> = active.collect();
    let refused = repository.request("POST", "blobs/uploads/").send();
    // The value of `RETRY_AFTER_SECONDS`.
    assert_eq!(refused.header("retry-after"), "1");
    refused
        .expect_error(429, "TOOMANYREQUESTS")
        .mentions("uploads");
}

/// Tests `CONNECTIONS_MAX`, as reduced by the descriptor limit. Excess connections wait and are
/// served later.
#[test]
fn connections_over_the_limit_wait() {
    const CONNECTIONS: usize = 300;
    const SERVED_MAX: usize = (1_024 - 640) / 3;
    let registry = Registry::start(Setup::default().descriptors(1_024));
    let (served, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
    thread::scope(|scope| {
        for _ in 0..CONNECTIONS {
            scope.spawn(|| {
                let mut raw = Raw::connect(&registry.address());
                raw.send("GET /v2/ HTTP/1.1\r\nHost: here\r\n\r\n");
                assert_eq!(raw.response().status, 200);
                served.fetch_add(1, Ordering::SeqCst);
                // Keep the connection open until the limit has been checked.
                until("the others have waited", LONG, || {
                    is_over.load(Ordering::SeqCst).then_some(())
                });
            });
        }
        until("as many as may be are served", LONG, || {
            (served.load(Ordering::SeqCst) > SERVED_MAX / 2).then_some(())
        });
        let too_many = poll(Duration::from_secs(3), || {
            let served = served.load(Ordering::SeqCst);
            (served > SERVED_MAX).then_some(served)
        });
        is_over.store(true, Ordering::SeqCst);
        assert_eq!(too_many, None, "more than {SERVED_MAX} were served at once");
    });
    assert_eq!(served.load(Ordering::SeqCst), CONNECTIONS);
}

/// Tests `UPLOAD_MAILBOX`: one request is in progress and seven are queued.
#[test]
fn requests_over_an_uploads_queue_limit_get_429() {
    const WAITING: usize = 8;
    const REQUESTS: usize = 20;
    let registry = Registry::start(Setup::default());
    let host = registry.address();
    let path = registry.repository("busy/upload").start_upload().path();
    let mut stuck = Raw::connect(&host);
    stuck.send(format!(
        "PATCH {path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: 1000\r\n\r\nbytes"
    ));
    until("the chunk is at work", LONG, || {
        (registry.objects().partial == 1).then_some(())
    });
    let (refused, answered) = (AtomicUsize::new(0), AtomicUsize::new(0));
    thread::scope(|scope| {
        for _ in 0..REQUESTS {
            scope.spawn(|| {
                let text = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n");
                let response: RawResponse = Raw::round_trip(&host, text);
                match response.status {
                    429 => refused.fetch_add(1, Ordering::SeqCst),
                    204 => answered.fetch_add(1, Ordering::SeqCst),
                    status => panic!("{status} {response:?}"),
                };
            });
        }
        until("the others are refused", LONG, || {
            (refused.load(Ordering::SeqCst) == REQUESTS - (WAITING - 1)).then_some(())
        });
        assert_eq!(answered.load(Ordering::SeqCst), 0);
        stuck.close();
    });
    assert_eq!(answered.load(Ordering::SeqCst), WAITING - 1);
}

/// Tests `QUOTED_MAX`, `QUOTED_PATH_MAX`, `QUOTED_METHOD_MAX` and `REQUEST_ID_BYTES_MAX`.
#[test]
fn errors_truncate_the_invalid_input_that_they_quote() {
    let registry = Registry::start(Setup::default());
    let client = registry.client();
    let long = "q".repeat(3_000);
    let digest = registry.repository("quoted").push_blob(b"content");
    let quoted_with = |method: &str, path: &str, range: &str| {
        let request = client.request(method, path).header("range", range);
        let response = request.send();
        assert!(response.status >= 400, "{response}");
        let text = String::from_utf8_lossy(&response.body).into_owned();
        let words = text.split(|c: char| !"qQ9".contains(c));
        words.map(str::len).max().unwrap_or_default()
    };
    let quoted = |method: &str, path: &str| quoted_with(method, path, "bytes=0-");
    // The quoted path includes its `/v2/` prefix, which counts toward the limit.
    let path = quoted("GET", &format!("/v2/{long}/what"));
    assert!((150..=200).contains(&path), "{path} of a path");
    assert_eq!(quoted("GET", &format!("/v2/a/blobs/uploads/{long}")), 80);
    assert_eq!(quoted("GET", &format!("/v2/a/tags/list?n={long}")), 80);
    assert_eq!(quoted(&"Q".repeat(50), "/v2/"), 20);
    let blob = format!("/v2/quoted/blobs/{digest}");
    let range = quoted_with("GET", &blob, &format!("bytes={}-", "9".repeat(3_000)));
    assert!((60..=80).contains(&range), "{range} of a range");

    for (length, is_kept) in [(128, true), (129, false)] {
        let id = "i".repeat(length);
        let response = client.request("GET", "/v2/").header("x-request-id", &id);
        let response = response.send().expect(200);
        assert_eq!(response.header("x-request-id") == id, is_kept, "{length}");
    }
}

/// Tests `MOUNT_SOURCES_MAX`: more repositories contain the blob than a mount examines.
#[test]
fn blob_in_many_repositories_is_mounted_without_from() {
    let registry = Registry::start(Setup::default());
    let blob = digest(b"held by many");
    for number in 0..12 {
        let repository = registry.repository(&format!("holders/r{number}"));
        repository.push_blob(b"held by many");
    }
    let target = registry.repository("holders/another");
    let mount = format!("blobs/uploads/?mount={blob}");
    target.request("POST", &mount).send().expect(201);
    target.get_blob(&blob).expect(200);
}
