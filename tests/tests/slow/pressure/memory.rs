//! Memory bounds. 64 concurrent uploads of 100 MB, half in one request and half in two, fit in 256
//! MB. So do many clients that never read large responses. Uploads to a stalled disk buffer a
//! bounded amount of data.

use std::thread;
use std::time::{Duration, Instant};

use roadstead_proto::Digest;
use roadstead_tests::fixture::{self, digest, random};
use roadstead_tests::raw::{Raw, RawResponse};
use roadstead_tests::wait::{LONG, poll};
use roadstead_tests::{Mount, Registry, Setup, Upload};
use serde_json::json;

const UPLOADS: usize = 64;
const BYTES: usize = 100_000_000;
/// 256 MB.
const RESIDENT_KIB_MAX: u64 = 250_000;

/// Returns the first bytes of a blob, which are the only ones that differ between uploads.
fn head(number: usize) -> [u8; 8] {
    (number as u64).to_be_bytes()
}

/// Sends a request without copying its body.
fn send(address: &str, request: &str, body: &[&[u8]]) -> RawResponse {
    let mut connection = Raw::connect(address);
    // All uploads finish at the same time on the same disk, so allow extra time.
    connection.set_read_timeout(LONG * 5);
    let length: usize = body.iter().map(|part| part.len()).sum();
    connection.send(format!(
        "{request} HTTP/1.1\r\nHost: registry\r\nConnection: close\r\n\
         Content-Length: {length}\r\n\r\n"
    ));
    for part in body {
        connection.send(part);
    }
    connection.response()
}

/// Completes an upload with these final bytes.
fn put(address: &str, upload: &Upload, digest: &Digest, body: &[&[u8]]) {
    let path = upload.path();
    let separator = if path.contains('?') { '&' } else { '?' };
    let response = send(
        address,
        &format!("PUT {path}{separator}digest={digest}"),
        body,
    );
    assert_eq!(response.status, 201, "{response:?}");
}

/// Sends the whole body in a `PATCH`. The registry must write it to disk before it responds.
fn patch(address: &str, upload: &mut Upload, body: &[&[u8]]) {
    let response = send(address, &format!("PATCH {}", upload.path()), body);
    assert_eq!(response.status, 202, "{response:?}");
    let length: usize = body.iter().map(|part| part.len()).sum();
    let range = format!("0-{}", length - 1);
    assert_eq!(response.header("range"), Some(range.as_str()));
    let location = response.header("location").expect("where it goes on");
    location.clone_into(&mut upload.location);
}

#[test]
fn sixty_four_concurrent_uploads_fit_in_256_mb() {
    let registry = Registry::start(Setup::default());
    let (address, repository) = (registry.address(), registry.repository("team/app"));
    let rest = random(1, BYTES - 8);
    let uploads: Vec<_> = (0..UPLOADS)
        .map(|number| {
            let content: Vec<u8> = [&head(number), rest.as_slice()].concat();
            (digest(&content), repository.start_upload())
        })
        .collect();
    let digests: Vec<_> = uploads.iter().map(|(digest, _)| digest.clone()).collect();

    thread::scope(|scope| {
        let sent: Vec<_> = uploads
            .into_iter()
            .enumerate()
            .map(|(number, (digest, mut upload))| {
                let (address, rest) = (&address, &rest);
                scope.spawn(move || {
                    let head = head(number);
                    let body = [head.as_slice(), rest];
                    if number % 2 == 0 {
                        put(address, &upload, &digest, &body);
                    } else {
                        patch(address, &mut upload, &body);
                        put(address, &upload, &digest, &[]);
                    }
                })
            })
            .collect();
        for one in sent {
            one.join().unwrap();
        }
    });
    let peak = registry.peak_resident_kib();
    assert!(peak <= RESIDENT_KIB_MAX, "{peak} KiB were resident");
    for digest in digests.iter().step_by(15) {
        let response = repository.head_blob(digest).expect(200);
        assert_eq!(response.header("content-length"), BYTES.to_string());
    }
}

/// Tests `RESPONSE_BYTES_IN_FLIGHT` and `RESPONSE_PIECE_BYTES`.
#[test]
fn unread_large_manifest_responses_fit_in_256_mb() {
    const CLIENTS: usize = 200;
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("team/app");
    let filling = json!({ "filling": "x".repeat(4_000_000) });
    let manifest = fixture::index(&[]).with("annotations", filling);
    repository.put_manifest("large", &manifest).expect(201);
    let address = registry.address();
    let mut connections: Vec<_> = (0..CLIENTS)
        .map(|_| {
            let mut raw = Raw::connect(&address);
            raw.send("GET /v2/team/app/manifests/large HTTP/1.1\r\nHost: here\r\n\r\n");
            raw
        })
        .collect();
    let begun = |raw: &mut Raw| raw.head().expect("an answer").expect("an answer").status;
    let responses: Vec<_> = connections.iter_mut().map(begun).collect();
    let count = |status| responses.iter().filter(|found| **found == status).count();
    assert_eq!(count(200) + count(429), CLIENTS, "{responses:?}");
    // The number of rejections depends on how much the kernel buffers for a client that does not
    // read.
    assert!(count(200) >= 16, "{responses:?}");
    let peak = registry.peak_resident_kib();
    assert!(peak <= RESIDENT_KIB_MAX, "{peak} KiB were resident");

    for raw in connections {
        raw.close();
    }
    let pulled = repository.get_manifest("large").expect(200);
    assert_eq!(pulled.body, manifest.bytes());
}

/// Tests `BODIES_AHEAD_MAX`, and `BATCHES_MAX` of the filesystem store.
#[test]
fn uploads_to_a_stalled_disk_use_bounded_memory() {
    // With more uploads, the kernel's socket buffers grow so large that it drops packets.
    const UPLOADS: usize = 500;
    const KIB_MAX: u64 = 500 << 10;
    // Larger than an upload may buffer while it waits for the disk.
    let body = random(1, 2 << 20);
    let disk = Mount::ext4(4 << 30);
    let setup = Setup::empty().with("http", "addr: 127.0.0.1:{port}");
    let data = disk.path().join("data");
    let registry = Registry::start(setup.with_data_in(&data.display().to_string()));
    let (address, repository) = (registry.address(), registry.repository("team/app"));
    let kept = repository.push_blob(b"kept");
    let uploads: Vec<_> = (0..UPLOADS).map(|_| repository.start_upload()).collect();

    thread::scope(|scope| {
        // Declared last, so that a panic thaws the disk before the scope joins the clients.
        let frozen = disk.freeze();
        for mut upload in uploads {
            let (address, body) = (&address, &body);
            scope.spawn(move || patch(address, &mut upload, &[body]));
        }
        let (mut peak, mut grown) = (0, Instant::now());
        // Wait until memory stops growing, or for the timeout: a busy kernel drops packets, and
        // their retransmissions arrive slowly.
        let _ = poll(LONG, || {
            let now = registry.peak_resident_kib();
            if now != peak {
                (peak, grown) = (now, Instant::now());
            }
            (grown.elapsed() > Duration::from_secs(3)).then_some(())
        });
        assert!(peak <= KIB_MAX, "{peak} KiB were resident");
        assert_eq!(repository.get_blob(&kept).expect(200).body, b"kept"[..]);
        frozen.thaw();
    });
}

/// Tests `LARGE_BUFFER_BYTES` and `FREED_BYTES_KEPT`.
#[test]
fn memory_for_large_manifests_is_released() {
    const CLIENTS: u64 = 8;
    const ADDED_KIB_MAX: u64 = 64 << 10;
    let registry = Registry::start(Setup::default());
    // Most of this is code, whose size depends on the build.
    let idle = registry.resident_kib();
    thread::scope(|scope| {
        for client in 0..CLIENTS {
            let repository = registry.repository(&format!("large/{client}"));
            scope.spawn(move || {
                for number in 0..6 {
                    let filling = random(client * 10 + number, 1_900_000);
                    let filling: String =
                        filling.iter().map(|byte| format!("{byte:02x}")).collect();
                    let filling = json!({ "filling": filling });
                    let manifest = fixture::index(&[]).with("annotations", filling);
                    repository.put_manifest(number, &manifest).expect(201);
                }
            });
        }
    });
    let added = || registry.resident_kib().saturating_sub(idle);
    let settled = poll(LONG, || (added() <= ADDED_KIB_MAX).then_some(()));
    assert!(settled.is_some(), "{} KiB stay", added());
}
