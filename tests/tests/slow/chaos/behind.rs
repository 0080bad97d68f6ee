//! A node that lags far behind the retained log catches up by snapshot while writes continue. The
//! transfer is interrupted twice: by killing the receiver, then by killing the sender.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use std::{fs, thread};

use roadstead_tests::fixture::{self, Document};
use roadstead_tests::wait::{LONG, SetOnDrop, poll, until};
use roadstead_tests::{Client, Group, directory};
use serde_json::json;

/// The number of log entries that the node misses.
const ENTRIES: usize = 100_000;
/// Entries between snapshots. It is low enough that many snapshots are taken while one is being
/// sent.
const SNAPSHOT_AFTER: &str = "300";
const WRITERS: usize = 16;

/// The number and size of poorly compressible manifests that slow down the snapshot transfer.
const PADDING: u64 = 40;
const PADDING_BYTES: usize = 1 << 20;
/// The number of snapshot bytes to receive before the transfer is interrupted.
const RECEIVED_BYTES: u64 = 4 << 20;

/// A node's memory limit. It allows for the databases and in-flight data, but not for a whole
/// snapshot or log.
const RESIDENT_KIB_MAX: u64 = 256 << 10;

/// A generous timeout for writing `ENTRIES` entries.
const WRITE_TIMEOUT: Duration = Duration::from_secs(900);

/// Returns the manifest that all writers push, each time under a new tag.
fn manifest() -> Document {
    fixture::index(&[])
}

fn pad(client: &Client) {
    for number in 0..PADDING {
        let bytes = fixture::random(number, PADDING_BYTES);
        let text: String = bytes
            .iter()
            .map(|byte| char::from(b'0' + byte % 64))
            .collect();
        let text = text.replace('\\', "/");
        let padding = fixture::index(&[]).with("annotations", json!({ "padding": text }));
        let put = client.repository("padding").put_manifest(number, &padding);
        put.expect(201);
    }
}

/// Tags that were acknowledged to one writer.
struct Written {
    repository: String,
    tags: BTreeSet<String>,
}

/// Pushes tags through the given nodes until `is_over` is set.
fn write(group: &[Client], writer: usize, count: &AtomicUsize, is_over: &AtomicBool) -> Written {
    let repository = format!("written/{writer}");
    let mut tags = BTreeSet::new();
    let manifest = manifest();
    let body = manifest.bytes();
    for number in 0_usize.. {
        if is_over.load(Ordering::Acquire) {
            break;
        }
        let client = &group[(writer + number) % group.len()];
        let tag = format!("t{number}");
        let request = client
            .repository(&repository)
            .request("PUT", &format!("manifests/{tag}"));
        let request = request.header("content-type", &manifest.media_type);
        // A killed node does not respond, and a node without quorum returns 502 to 504.
        if let Ok(response) = request.body(body.clone()).try_send() {
            if response.status == 201 {
                tags.insert(tag);
                count.fetch_add(1, Ordering::Relaxed);
            } else {
                assert!(matches!(response.status, 502..=504), "{response}");
            }
        }
    }
    Written { repository, tags }
}

/// Returns the directories of the snapshots that a node is receiving.
fn incoming_snapshots(group: &Group, node: usize) -> Vec<PathBuf> {
    let receiving = group.nodes[node].directory().join("metadata/receiving");
    let entries = fs::read_dir(receiving).into_iter().flatten();
    let directories = entries.filter_map(Result::ok).map(|entry| entry.path());
    directories.collect()
}

/// Returns the number of bytes received for a snapshot.
fn received_bytes(directory: &Path) -> u64 {
    let files = directory::files(directory);
    let sizes = files.iter().filter_map(|file| file.metadata().ok());
    sizes.map(|data| data.len()).sum()
}

/// Waits until a snapshot that is not in `excluded` has been partially received.
#[track_caller]
fn wait_for_partial_snapshot(group: &Group, node: usize, excluded: &[PathBuf]) {
    let client = group.client(node);
    let seen = poll(LONG, || {
        let incoming_snapshots = incoming_snapshots(group, node);
        let mut others = incoming_snapshots
            .iter()
            .filter(|directory| !excluded.contains(directory));
        let is_part = others.any(|directory| received_bytes(directory) > RECEIVED_BYTES);
        (is_part || client.is_ready()).then_some(is_part)
    });
    assert_eq!(seen, Some(true), "no transfer was seen to be cut off");
}

#[test]
fn lagging_node_catches_up_by_snapshot_under_write_load() {
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        node.variable("ROADSTEAD_SNAPSHOT_AFTER", SNAPSHOT_AFTER);
        node.spawn();
    }
    group.wait_until_ready();
    pad(&group.client(0));
    let leader = group.leader();
    let [behind, other] = [(leader + 1) % 3, (leader + 2) % 3];
    group.nodes[behind].kill();
    let count = AtomicUsize::new(0);
    let is_over = AtomicBool::new(false);
    let clients = [leader, other].map(|node| group.client(node).with_keep_alive());
    let written = thread::scope(|scope| {
        let _over = SetOnDrop(&is_over);
        let writers = (0..WRITERS).map(|writer| {
            let (clients, count, is_over) = (&clients, &count, &is_over);
            scope.spawn(move || write(clients, writer, count, is_over))
        });
        let writers: Vec<_> = writers.collect();
        let wait_for_writes = |more: usize| {
            let so_far = count.load(Ordering::Relaxed);
            until("more is written", WRITE_TIMEOUT, || {
                (count.load(Ordering::Relaxed) >= so_far + more).then_some(())
            });
        };
        wait_for_writes(ENTRIES);

        group.nodes[behind].spawn();
        wait_for_partial_snapshot(&group, behind, &[]);
        group.nodes[behind].kill();
        let cut_off = incoming_snapshots(&group, behind);
        group.nodes[behind].spawn();
        wait_for_partial_snapshot(&group, behind, &cut_off);
        let sender = group.leader();
        group.nodes[sender].kill();
        group.nodes[sender].spawn();
        group.wait_until_ready();
        wait_for_writes(500);

        is_over.store(true, Ordering::Release);
        let joined = writers.into_iter().map(|writer| writer.join());
        joined
            .map(|written| written.expect("no answer is wrong"))
            .collect::<Vec<_>>()
    });

    // Every acknowledged tag is visible through the node that lagged.
    let late = group.client(behind);
    for Written { repository, tags } in &written {
        let mut found = BTreeSet::new();
        let mut next = Some(format!("/v2/{repository}/tags/list?n=1000"));
        while let Some(page) = next {
            let response = late.request_to("GET", &page).send().expect(200);
            let listed = response.json()["tags"].clone();
            let listed = listed.as_array().into_iter().flatten();
            found.extend(listed.filter_map(|tag| tag.as_str()).map(str::to_owned));
            next = response.next_page();
        }
        let lost: Vec<_> = tags.difference(&found).take(5).collect();
        assert!(lost.is_empty(), "{repository} is without {lost:?}");
    }
    group.check_convergence(LONG).expect("one state");
    let left = incoming_snapshots(&group, behind);
    assert!(left.is_empty(), "transfers have left {left:?}");
    for node in &group.nodes {
        let taken = node.peak_resident_kib();
        assert!(taken < RESIDENT_KIB_MAX, "{taken} KiB");
    }
}
