//! When the marker changes under a running node, GC stops and raises an alarm. It resumes when the
//! marker is restored.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use roadstead_tests::wait::{LONG, poll, until};
use roadstead_tests::{Registry, Setup, directory, fixture};

use super::copied::{heartbeats, next_heartbeat};
use super::measured::wait_for_alarm;

/// Several times as long as the collector would need to delete something.
const WAIT: Duration = Duration::from_secs(6);

/// A change to the marker.
#[derive(Debug, Clone, Copy)]
enum Change {
    /// It names another cluster.
    Foreign,
    /// It is malformed.
    Broken,
    /// The registry has no permission to read it.
    Unreadable,
    /// It is deleted.
    Gone,
}

fn setup() -> Setup {
    let gc = "grace: 1s\nreadingdelay: 0s\nrate: 100000\nsweep: 2s";
    Setup::default().with_debug().with("gc", gc)
}

fn change(registry: &Registry, change: Change) -> String {
    let path = registry.data().join(directory::MARKER);
    let text = fs::read_to_string(&path).expect("the marker can be read");
    let write = |text: &str| fs::write(&path, text).expect("the marker can be written");
    match change {
        Change::Foreign => {
            // Produce a well-formed ID in which every digit differs.
            let other = |line: &str| match line.split_once(' ') {
                Some(("cluster", id)) => format!("cluster {}", shift(id)),
                _ => line.to_owned(),
            };
            let lines: Vec<_> = text.lines().map(other).collect();
            let foreign = lines.join("\n") + "\n";
            assert_ne!(foreign, text);
            write(&foreign);
        }
        Change::Broken => write("nonsense"),
        Change::Unreadable => {
            let no_access = fs::Permissions::from_mode(0o000);
            fs::set_permissions(&path, no_access).expect("the marker can be closed");
        }
        Change::Gone => fs::remove_file(&path).expect("the marker can be removed"),
    }
    text
}

fn shift(id: &str) -> String {
    let other = |c: char| match c.to_digit(16) {
        Some(digit) => char::from_digit(digit ^ 1, 16).unwrap_or(c),
        None => c,
    };
    id.chars().map(other).collect()
}

fn restore(registry: &Registry, text: &str) {
    let path = registry.data().join(directory::MARKER);
    // The marker may have been deleted.
    let _ = fs::remove_file(&path);
    fs::write(path, text).expect("the marker can be written");
}

/// Runs the scenario with garbage pending, so that the marker is checked before a deletion.
fn assert_gc_stops_and_resumes(kind: Change) {
    let registry = Registry::start_unprivileged(setup());
    let repository = registry.repository("marker/app");
    let image = repository.push_image("kept", 1);
    let alone = repository.push_blob(&fixture::random(2, 3000));
    let mut upload = repository.start_upload();
    // Without a range, these bytes would be stored as a complete object.
    upload.chunk(0, b"half of it").expect(202);
    let marker = change(&registry, kind);
    let before = directory::digests(&registry.data());
    assert_eq!(before.len(), 3);
    wait_for_alarm(&registry, true);
    registry.wait_for_log(&["pushes and garbage collection are suspended"]);

    // Pushes are rejected with the reason.
    let begun = repository.request("POST", "blobs/uploads/").send();
    let refusal = begun.expect_any_error(503);
    assert!(refusal.message.contains("store"), "{refusal}");
    upload
        .request("PATCH")
        .body(b"more".to_vec())
        .send()
        .expect_any_error(503);
    repository
        .put_manifest("other", &image.manifest)
        .expect_any_error(503);
    // Pulls still work.
    assert_eq!(
        repository.get_manifest("kept").expect(200).body,
        image.manifest.bytes()
    );
    let layer = fixture::digest(&image.layers[0]);
    assert_eq!(
        repository.get_blob(&layer).expect(200).body,
        image.layers[0]
    );
    // Nothing is deleted, although the hold has expired.
    let changed = poll(WAIT, || {
        let found = directory::digests(&registry.data());
        (found != before).then_some(found)
    });
    assert!(changed.is_none(), "{before:?} became {changed:?}");

    restore(&registry, &marker);
    wait_for_alarm(&registry, false);
    until("what was due is collected", LONG, || {
        (registry.objects().finished == 2).then_some(())
    });
    repository.get_blob(&alone).expect(404);
    upload.patch(b" and more").expect(202);
    repository.push_image("other", 3);
}

#[test]
fn a_foreign_marker_stops_collection() {
    assert_gc_stops_and_resumes(Change::Foreign);
}

#[test]
fn a_broken_marker_stops_collection() {
    assert_gc_stops_and_resumes(Change::Broken);
}

#[test]
fn a_marker_that_cannot_be_read_stops_collection() {
    assert_gc_stops_and_resumes(Change::Unreadable);
}

#[test]
fn a_missing_marker_stops_collection() {
    assert_gc_stops_and_resumes(Change::Gone);
}

/// The marker is also checked periodically when there is nothing to delete.
#[test]
fn a_missing_marker_is_detected_while_gc_is_idle() {
    let gc = "grace: 1h\nsweep: 24h";
    let registry = Registry::start(Setup::default().with_debug().with("gc", gc));
    let marker = change(&registry, Change::Gone);
    wait_for_alarm(&registry, true);
    let repository = registry.repository("marker/quiet");
    repository
        .request("POST", "blobs/uploads/")
        .send()
        .expect_any_error(503);
    restore(&registry, &marker);
    wait_for_alarm(&registry, false);
    repository.push_image("latest", 1);
}

/// An unmounted store reports every object as missing, which must not count as a successful
/// deletion. No sweep runs here that could clean up the data instead.
#[test]
fn upload_canceled_during_a_store_outage_is_deleted_afterwards() {
    let gc = "grace: 1s\nreadingdelay: 0s\nsweep: 24h";
    let registry = Registry::start(Setup::default().with("gc", gc));
    // Wait for the first heartbeat, so that the node has confirmed its store.
    next_heartbeat(&registry, &[]);
    let repository = registry.repository("marker/away");
    let mut upload = repository.start_upload();
    upload.chunk(0, b"half of it").expect(202);
    assert_eq!(registry.objects().partial, 1);
    directory::while_emptied(&registry.data(), || {
        upload.cancel().expect(204);
    });
    until("its bytes are gone", LONG, || {
        (registry.objects().partial == 0).then_some(())
    });
}

/// The same applies when a client resumes an upload that has no active session. Querying the offset
/// does not need the store.
#[test]
fn upload_resumed_during_a_store_outage_continues_afterwards() {
    let mut registry = Registry::start(Setup::default().with_debug());
    let repository = registry.repository("marker/asked");
    let mut upload = repository.start_upload();
    upload.patch(b"half of it").expect(202);
    next_heartbeat(&registry, &[]);
    let last = heartbeats(&registry);
    registry.restart();
    next_heartbeat(&registry, &last);
    directory::while_emptied(&registry.data(), || {
        assert_eq!(upload.offset(), 10);
        upload.patch(b" and more").expect_any_error(503);
    });
    wait_for_alarm(&registry, false);
    upload.patch(b" and more").expect(202);
}
