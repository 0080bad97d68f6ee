//! Full and nearly full disks.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use roadstead_tests::archive::assert_pulls;
use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::{digest, index, random};
use roadstead_tests::wait::{LONG, sleep_unless, until};
use roadstead_tests::{Mount, Registry, Repository, Setup};
use serde_json::json;

/// Returns a setup that stores blobs and metadata on the given mounts.
fn setup_on(blobs: &Mount, metadata: &Mount, reserve: &str) -> Setup {
    let storage = format!(
        "filesystem:\n  rootdirectory: {}\ndelete:\n  enabled: true\nreserve: {reserve}",
        blobs.path().join("data").display()
    );
    let cluster = format!("datadir: {}", metadata.path().join("metadata").display());
    Setup::empty()
        .with("storage", &storage)
        .with("cluster", &cluster)
        .with("http", "addr: 127.0.0.1:{port}")
}

/// Writes a file that leaves `free` bytes on the disk, and returns its path.
fn fill_until(disk: &Mount, free: u64) -> PathBuf {
    let space = rustix::fs::statvfs(disk.path()).expect("the disk is mounted");
    let size = usize::try_from(space.f_bavail * space.f_frsize - free).expect("a small disk");
    let filler = disk.path().join("filler");
    fs::write(&filler, vec![0; size]).expect("the filler fits");
    filler
}

fn accepts_a_blob(repository: &Repository) -> bool {
    let begun = repository.request("POST", "blobs/uploads/").send();
    if begun.status != 202 {
        return false;
    }
    let upload = repository.upload(&begun);
    upload.put(digest(b"probe").as_str(), b"probe").status == 201
}

#[test]
fn below_the_reserve_pushes_fail_but_pulls_and_deletes_work() {
    let disk = Mount::memory(128 << 20);
    let registry = Registry::start(setup_on(&disk, &disk, "32MiB"));
    let repository = registry.repository("team/app");
    let image = repository.push_image("kept", 1);
    let other = repository.push_image("doomed", 2);

    let filler = fill_until(&disk, 16 << 20);
    let refused = until("a push is refused", LONG, || {
        let response = repository.request("POST", "blobs/uploads/").send();
        (response.status == 503).then_some(response)
    });
    refused
        .expect_error(503, "UNAVAILABLE")
        .mentions("low disk space")
        .mentions("pulls and deletes still work");
    let manifest = repository.put_manifest("another", &image.manifest);
    manifest
        .expect_error(503, "UNAVAILABLE")
        .mentions("low disk space");

    repository.get_manifest("kept").expect(200);
    for layer in &image.layers {
        let digest = digest(layer);
        assert_eq!(
            repository.get_blob(&digest).expect(200).body,
            layer.as_slice()
        );
    }
    repository.delete_manifest("doomed").expect(202);
    repository
        .delete_manifest(other.manifest.digest())
        .expect(202);

    fs::remove_file(filler).unwrap();
    until("a push is taken again", LONG, || {
        let response = repository.request("POST", "blobs/uploads/").send();
        (response.status == 202).then_some(())
    });
    repository.push_image("later", 3);
}

#[test]
fn a_forced_collection_frees_a_full_disk() {
    let (blobs, metadata) = (Mount::memory(64 << 20), Mount::memory(256 << 20));
    let registry = Registry::start(setup_on(&blobs, &metadata, "2MiB"));
    let repository = registry.repository("team/app");
    let kept = repository.push_image("kept", 1);
    repository.push_blob(&random(2, 8 << 20));
    let _filler = blobs.fill();
    let refused = until("a push is refused", LONG, || {
        Some(repository.put_manifest("again", &kept.manifest))
            .filter(|response| response.status == 503)
    });
    refused
        .expect_error(503, "UNAVAILABLE")
        .mentions("roadstead gc run --older-than");
    run_cli(&registry, &["gc", "run", "--older-than", "0s", "--yes"]).expect_exit(0);
    until("there is free space", LONG, || {
        accepts_a_blob(&repository).then_some(())
    });
    repository.get_blob(&digest(&kept.config)).expect(200);
}

#[test]
fn upload_stops_at_the_reserve_and_resumes_from_its_offset() {
    const CHUNK: usize = 1 << 20;
    let disk = Mount::memory(640 << 20);
    let registry = Registry::start(setup_on(&disk, &disk, "256MiB"));
    let repository = registry.repository("team/app");
    let content = random(7, 200 << 20);
    let mut upload = repository.start_upload();
    let filler = fill_until(&disk, 300 << 20);
    // The blob fits on the disk, but not without using the reserve.
    let refused = content
        .chunks(CHUNK)
        .enumerate()
        .map(|(number, chunk)| upload.chunk(number * CHUNK, chunk))
        .find(|response| response.status != 202);
    let refused = refused.expect("the disk was never short");
    refused
        .expect_error(503, "UNAVAILABLE")
        .mentions("low disk space");

    fs::remove_file(filler).unwrap();
    until("there is room", LONG, || {
        accepts_a_blob(&repository).then_some(())
    });
    let offset = upload.offset();
    assert!(0 < offset && offset < content.len(), "at {offset}");
    upload.chunk(offset, &content[offset..]).expect(202);
    let digest = digest(&content);
    upload.put(digest.as_str(), &[]).expect(201);
    assert!(repository.get_blob(&digest).expect(200).body == content);
}

#[test]
fn full_blob_disk_fails_only_pushes() {
    let blobs = Mount::memory(64 << 20);
    let metadata = Mount::memory(256 << 20);
    let mut registry = Registry::start(setup_on(&blobs, &metadata, "0"));
    let repository = registry.repository("team/app");
    let image = repository.push_image("kept", 1);

    let content = random(9, 100 << 20);
    let mut upload = repository.start_upload();
    let response = upload.request("PATCH").body(content.clone()).send();
    response
        .expect_error(503, "UNAVAILABLE")
        .mentions("out of space");
    // The upload still exists with its acknowledged data, and can be canceled.
    assert!(upload.offset() < content.len());
    upload.cancel().expect(204);
    repository.get_manifest("kept").expect(200);
    until("its bytes are gone", LONG, || {
        accepts_a_blob(&repository).then_some(())
    });
    repository.push_image("later", 2);

    let filler = blobs.fill();
    // The upload can be started in the metadata, but none of its data fits on the blob disk.
    let content = random(10, 1 << 20);
    let upload = repository.start_upload();
    let response = upload.put(digest(&content).as_str(), &content);
    response
        .expect_error(503, "UNAVAILABLE")
        .mentions("out of space");
    repository.get_blob(&digest(&content)).expect(404);
    repository.get_manifest("later").expect(200);
    // The node must start on a full disk, so that an operator can delete content.
    registry.restart();
    let repository = registry.repository("team/app");
    repository.get_manifest("later").expect(200);
    repository.delete_manifest("later").expect(202);
    fs::remove_file(filler).unwrap();
    repository.push_blob(&content);
    repository.push_image("latest", 3);
    registry.restart();
    let repository = registry.repository("team/app");
    assert_eq!(
        repository.get_manifest("kept").expect(200).body,
        image.manifest.bytes()
    );
    repository.get_manifest("latest").expect(200);
}

/// The final bytes are still being written when the client finishes sending.
#[test]
fn push_that_barely_exceeds_the_disk_leaves_no_data() {
    let blobs = Mount::memory(16 << 20);
    let metadata = Mount::memory(256 << 20);
    let registry = Registry::start(setup_on(&blobs, &metadata, "0"));
    let repository = registry.repository("team/app");
    let content = random(11, (16 << 20) + 20_000);
    for method in ["PATCH", "PUT"] {
        let upload = repository.start_upload();
        let response = match method {
            "PATCH" => upload.request("PATCH").body(content.clone()).send(),
            _ => upload.put(digest(&content).as_str(), &content),
        };
        response
            .expect_error(503, "UNAVAILABLE")
            .mentions("out of space");
        assert!(accepts_a_blob(&repository), "no room after a {method}");
    }
}

/// The kernel remounts a file system read-only after a disk error, and operators mount backups that
/// way.
#[test]
fn store_mounted_read_only_serves_pulls() {
    let blobs = Mount::memory(64 << 20);
    let metadata = Mount::memory(256 << 20);
    let watched = "storagedriver:\n  enabled: true\n  interval: 50ms";
    let setup = setup_on(&blobs, &metadata, "0").with("health", watched);
    let mut registry = Registry::start(setup);
    let image = registry.repository("team/app").push_image("kept", 1);
    registry.stop();
    blobs.set_read_only(true);
    registry.run();
    let repository = registry.repository("team/app");
    // Wait for twenty health checks of the store. A single failed check would reject every request.
    let is_refused = || repository.get_manifest("kept").status != 200;
    assert!(sleep_unless(Duration::from_secs(1), is_refused));
    let layer = &image.layers[0];
    let pulled = repository.get_blob(&digest(layer)).expect(200);
    assert_eq!(pulled.body, layer.as_slice());
    assert!(!accepts_a_blob(&repository));

    registry.stop();
    blobs.set_read_only(false);
    registry.run();
    registry.repository("team/app").push_image("later", 2);
}

/// Deletes trigger a compaction, which needs space before it frees any.
#[test]
fn nearly_full_metadata_disk_accepts_deletes_that_free_space() {
    const MANIFESTS_MAX: usize = 200;
    // Large enough for the archive of that metadata.
    let blobs = Mount::memory(2 << 30);
    let metadata = Mount::memory(1 << 30);
    let registry = Registry::start(setup_on(&blobs, &metadata, "2%"));
    let repository = registry.repository("team/app");
    let push = |number: usize| {
        // Hex-encoded random bytes compress to about half their size at best.
        let filling = random(number as u64, 1_000_000);
        let filling: String = filling.iter().map(|byte| format!("{byte:02x}")).collect();
        let manifest = index(&[]).with("annotations", json!({ "filling": filling }));
        repository.put_manifest(format!("t{number}"), &manifest)
    };
    let mut responses = (0..MANIFESTS_MAX).map(push).enumerate();
    let refused = responses.find(|(_, response)| response.status != 201);
    let (count, refused) = refused.expect("the disk was never short");
    refused
        .expect_error(503, "UNAVAILABLE")
        .mentions("low disk space");
    for number in 0..count {
        repository.delete_manifest(format!("t{number}")).expect(202);
    }
    until("there is room again", LONG, || {
        accepts_a_blob(&repository).then_some(())
    });
}

#[test]
fn large_manifests_are_deleted_without_filling_the_metadata_disk() {
    let (blobs, metadata) = (Mount::memory(1 << 30), Mount::memory(1 << 30));
    let registry = Registry::start(setup_on(&blobs, &metadata, "2%"));
    let repository = registry.repository("team/app");
    // These take little space, except in the write-ahead log, which is not compressed.
    for number in 0..64 {
        let annotations = json!({ "filling": "x".repeat(3 << 20), "number": number.to_string() });
        let manifest = index(&[]).with("annotations", annotations);
        repository.put_manifest(number, &manifest).expect(201);
    }
    fill_until(&metadata, 192 << 20);
    run_cli(&registry, &["repository", "delete", "team/app", "--yes"]).expect_exit(0);
    repository.get_manifest("0").expect(404);
}

#[test]
fn full_metadata_disk_loses_no_acknowledged_write() {
    let blobs = Mount::memory(256 << 20);
    let metadata = Mount::memory(64 << 20);
    let mut registry = Registry::start(setup_on(&blobs, &metadata, "0"));
    let repository = registry.repository("team/app");
    let image = repository.push_content(1);
    let filler = metadata.fill();

    // Write until the log cannot take another entry, which makes the node exit. Everything
    // acknowledged is on disk. Many concurrent writes are waiting on the log at that point, and
    // they end in any order.
    let bounded = 2_000;
    let push = |client: usize| {
        let mut acknowledged = Vec::new();
        for number in 0..bounded {
            let tag = format!("t{client}-{number}");
            let put = repository.request("PUT", &format!("manifests/{tag}"));
            let put = put
                .header("Content-Type", &image.manifest.media_type)
                .body(image.manifest.bytes());
            match put.try_send() {
                Ok(response) if response.status == 201 => acknowledged.push(tag),
                Ok(response) => {
                    assert_eq!(response.status, 503, "{:?}", response.body);
                    break;
                }
                Err(_) => break,
            }
        }
        assert!(acknowledged.len() < bounded, "the disk never became full");
        acknowledged
    };
    let acknowledged: Vec<String> = std::thread::scope(|scope| {
        let clients: Vec<_> = (0..16)
            .map(|client| scope.spawn(move || push(client)))
            .collect();
        let pushed = clients.into_iter().map(|client| client.join());
        pushed.flat_map(|tags| tags.expect("it pushes")).collect()
    });
    let status = registry.wait();
    assert_eq!(status.code(), Some(1), "{}", registry.logs());
    registry.wait_for_log(&["No space left"]);
    registry.kill();

    fs::remove_file(filler).unwrap();
    registry.run();
    let repository = registry.repository("team/app");
    for tag in &acknowledged {
        let found = repository.get_manifest(tag).expect(200);
        assert_eq!(found.body, image.manifest.bytes());
    }
    repository.push_image("later", 2);
}

#[test]
fn a_single_node_starts_on_a_full_disk_and_serves_pulls_and_deletes() {
    for disk in [Mount::memory(512 << 20), Mount::ext4(512 << 20)] {
        let mut registry = Registry::start(setup_on(&disk, &disk, "2%"));
        let image = registry.repository("team/app").push_image("v1", 1);
        let spare = disk.path().join("metadata/spare");
        for is_killed in [false, true] {
            until("the node has a spare file", LONG, || {
                let blocks = fs::metadata(&spare).ok()?.blocks();
                (blocks > 0).then_some(())
            });
            registry.repository("team/app").push_image("old", 2);
            if is_killed {
                registry.kill();
            } else {
                registry.stop();
            }
            let filler = disk.fill();
            registry.run();
            let repository = registry.repository("team/app");
            assert_pulls(&repository, "v1", &image);
            repository.delete_manifest("old").expect(202);
            fs::remove_file(filler).unwrap();
        }
    }
}
