//! The cache of blobs on the node's disk.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use roadstead_proto::Digest;
use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::directory::lose;
use roadstead_tests::fixture::{digest, index, random};
use roadstead_tests::process::free_port;
use roadstead_tests::proxy::Fault;
use roadstead_tests::{BucketRoot, Mount, Proxy, Registry, Setup, wait};
use serde_json::{Value, json};

use super::damage::key;
use super::ranged_reads::{MIB, Observed, check_ranges, is_blob_read};
use super::stage::{BucketRootExt, collect_quickly};

fn directory(registry: &Registry) -> PathBuf {
    registry.directory().join("metadata/blobcache")
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}

/// Opens the only file in the default cache directory for writing.
fn only_file(registry: &Registry) -> File {
    let found = files(&directory(registry));
    assert_eq!(found.len(), 1, "{found:?}");
    File::options()
        .write(true)
        .open(&found[0])
        .expect("the file opens")
}

fn status(registry: &Registry) -> Value {
    run_cli_json(registry, &["cache", "status"])["nodes"][0].take()
}

fn stored_in(mount: &Mount, setup: Setup) -> Setup {
    let lines = format!(
        "blobcache: {{directory: {}, size: 90%}}",
        mount.path().display()
    );
    setup.with("storage", &lines)
}

#[test]
fn pull_storm_reads_the_store_once_and_survives_an_outage() {
    let mut observed = Observed::start(|setup| setup);
    let (blob, small) = (observed.push(1, 12 * MIB), observed.push(2, 100));
    thread::scope(|scope| {
        for _ in 0..40 {
            let (repository, blob) = (observed.registry.repository("app"), &blob);
            scope.spawn(move || assert!(repository.get_blob(&blob.0).expect(200).body == blob.1));
        }
    });
    assert_eq!(observed.requested(blob.1.len()), blob.1.len());
    assert_eq!(observed.pull(&small), 100);
    let metrics = observed.registry.settled_metrics();
    for line in ["hits_total 39", "misses_total 2", "size_bytes 12583012"] {
        assert!(
            metrics.contains(&format!("roadstead_blob_cache_{line}\n")),
            "{metrics}"
        );
    }

    observed.registry.kill();
    observed.registry.run();
    observed.proxy.inject(|_| Some(Fault::Error));
    assert_eq!((observed.pull(&blob), observed.pull(&small)), (0, 0));
    check_ranges(&observed.registry, &blob, &[11 * MIB, 5]);
}

#[test]
fn parallel_fetch_shares_one_download_that_outlives_its_client() {
    const CHUNK: usize = 4 * MIB;
    let observed = Observed::start(|setup| setup);
    let (digest, content) = observed.push(1, 10 * CHUNK);
    let slow = Fault::Stall(Duration::from_millis(200));
    observed
        .proxy
        .inject(move |seen| is_blob_read(seen).then_some(slow));
    observed.open_at(&digest, 0).close();
    thread::scope(|scope| {
        for worker in 0..3 {
            let (observed, digest, content) = (&observed, &digest, &content);
            scope.spawn(move || {
                for start in (worker * CHUNK..content.len()).step_by(3 * CHUNK) {
                    let chunk = observed.open_at(digest, start).read(CHUNK).unwrap();
                    assert!(chunk == content[start..start + CHUNK]);
                }
            });
        }
    });
    assert_eq!(observed.requested(content.len()), content.len());
}

/// On the volume of the metadata, the spool file is linked. To another volume, it is copied.
#[test]
fn blob_from_an_upstream_is_cached_without_reading_the_store() {
    let upstream = Registry::start(Setup::default());
    let content = random(1, 9 * MIB + 1);
    let blob = (upstream.repository("app").push_blob(&content), content);
    let remote = format!("remoteurl: http://{}", upstream.address());
    let mount = Mount::memory(32 * MIB as u64);
    for volume in [None, Some(&mount)] {
        let mut observed = Observed::start(|setup| match volume {
            Some(mount) => stored_in(mount, setup).with("proxy", &remote),
            None => setup.with("proxy", &remote),
        });
        assert_eq!((observed.pull(&blob), observed.pull(&blob)), (0, 0));
        observed.registry.restart();
        assert_eq!(observed.pull(&blob), 0, "the file is an ordinary entry");
    }
}

#[test]
fn small_range_of_a_cold_blob_does_not_download_it() {
    let observed = Observed::start(|setup| setup);
    let blob = observed.push(1, MIB);
    check_ranges(&observed.registry, &blob, &[0, 1000]);
    assert_eq!(observed.requested(MIB), 20);
}

#[test]
fn large_pulls_and_scans_do_not_evict_the_hot_set() {
    let observed = Observed::start(|setup| setup.with("storage", "blobcache: {size: 1MiB}"));
    let hot = [1, 2].map(|seed| observed.push(seed, 300_000));
    for blob in &hot {
        assert_eq!((observed.pull(blob), observed.pull(blob)), (300_000, 0));
    }
    let sizes = [
        2_000_000, 1_000_000, 500_000, 200_000, 200_000, 200_000, 200_000,
    ];
    let others = Vec::from_iter(
        (10..)
            .zip(sizes)
            .map(|(seed, size)| observed.push(seed, size)),
    );
    for blob in &others {
        assert_eq!(observed.pull(blob), blob.1.len());
    }
    assert_eq!(hot.each_ref().map(|blob| observed.pull(blob)), [0, 0]);
    assert_eq!(status(&observed.registry)["evictions"], 2);
    // A large blob that is pulled again is hot too.
    assert_eq!([(); 2].map(|()| observed.pull(&others[1])), [1_000_000, 0]);
    assert_eq!(files(&directory(&observed.registry)).len(), 1);
}

#[test]
fn damaged_cache_files_are_never_served() {
    let mut observed = Observed::start(|setup| setup);
    let blob = observed.push(1, MIB);
    observed.pull(&blob);
    let damages: [fn(&Registry); 4] = [
        |registry| only_file(registry).set_len(1000).unwrap(),
        |registry| only_file(registry).set_len(2 * MIB as u64).unwrap(),
        |registry| only_file(registry).write_all_at(b"wrong", 5000).unwrap(),
        |registry| lose(&directory(registry)),
    ];
    for is_stopped in [false, true] {
        for damage in damages {
            if is_stopped {
                observed.registry.kill();
            }
            damage(&observed.registry);
            if is_stopped {
                observed.registry.run();
            }
            assert_eq!((observed.pull(&blob), observed.pull(&blob)), (MIB, 0));
        }
    }
}

#[test]
fn file_that_is_truncated_during_a_pull_or_a_fill_falls_back_to_the_store() {
    let observed = Observed::start(|setup| setup);
    let blob = observed.push(1, 40 * MIB);
    let slow = Fault::Stall(Duration::from_secs(1));
    observed
        .proxy
        .inject(move |seen| is_blob_read(seen).then_some(slow));
    for _ in ["filling", "cached"] {
        let mut raw = observed.open_at(&blob.0, 0);
        only_file(&observed.registry)
            .set_len(30 * MIB as u64)
            .unwrap();
        observed.proxy.heal();
        assert!(raw.read(40 * MIB).unwrap() == blob.1);
        assert_eq!((observed.pull(&blob), observed.pull(&blob)), (40 * MIB, 0));
    }
}

#[test]
fn cache_gives_up_space_and_tolerates_a_full_or_read_only_disk() {
    let mount = Mount::memory(8 * MIB as u64);
    let observed = Observed::start(|setup| stored_in(&mount, setup));
    let foreign = mount.path().join("notes");
    fs::write(&foreign, "not a cached blob").unwrap();
    let (blob, large) = (observed.push(1, MIB), observed.push(2, 2 * MIB));
    mount.set_read_only(true);
    observed.pull(&blob);
    observed.registry.wait_for_log(&["blob cache failed"]);
    mount.set_read_only(false);
    assert_eq!((observed.pull(&blob), observed.pull(&blob)), (MIB, 0));

    let filler = mount.fill();
    wait::until("the cache releases its space", wait::LONG, || {
        (files(&mount.path()).len() == 2).then_some(())
    });
    observed.pull(&large);
    assert_eq!(status(&observed.registry)["blobs"], 0);
    fs::remove_file(filler).unwrap();
    wait::until("the cache is used again", wait::LONG, || {
        (observed.pull(&large) == 0).then_some(())
    });
    assert!(foreign.exists());
}

#[test]
fn cache_leaves_the_reserve_of_the_metadata_free() {
    let mut observed = Observed::start(|setup| setup);
    let blob = observed.push(1, MIB);
    observed.pull(&blob);
    observed
        .registry
        .variable("REGISTRY_STORAGE_RESERVE", "1000TiB");
    observed.registry.restart();
    assert_eq!((observed.pull(&blob), observed.pull(&blob)), (MIB, MIB));
    assert_eq!(files(&directory(&observed.registry)).len(), 0);
}

#[test]
fn wrong_object_is_marked_and_neither_completed_nor_cached() {
    let observed = Observed::start(|setup| setup);
    for size in [100, MIB] {
        let (digest, _) = observed.push(1, size);
        let bucket_root = &observed.bucket_root;
        bucket_root
            .bucket
            .put(&key(bucket_root, size), &random(2, size));
        let request = observed
            .registry
            .repository("app")
            .request("GET", &format!("blobs/{digest}"));
        assert!(
            !request
                .try_send()
                .is_ok_and(|response| response.status == 200)
        );
        observed
            .registry
            .wait_for_log(&["does not match its digest", digest.as_str()]);
        observed
            .registry
            .repository("app")
            .head_blob(&digest)
            .expect(404);
    }
    assert_eq!(files(&directory(&observed.registry)).len(), 0);
    assert_eq!(observed.pull(&observed.push(1, MIB)), MIB);
}

#[test]
fn cache_hides_neither_deletion_nor_damage() {
    let mut observed = Observed::start(|setup| setup);
    let (deleted, lost) = (observed.push(1, 1000), observed.push(2, 2000));
    observed.pull(&deleted);
    observed.pull(&lost);
    let repository = observed.registry.repository("app");
    observed
        .registry
        .repository("other")
        .get_blob(&deleted.0)
        .expect(404);
    repository.delete_blob(&deleted.0).expect(202);
    repository.get_blob(&deleted.0).expect(404);

    let bucket_root = &observed.bucket_root;
    bucket_root.bucket.delete(&key(bucket_root, 2000));
    run_cli(&observed.registry, &["verify"]).expect_exit(8);
    repository.push_blob(&lost.1);
    assert_eq!(observed.pull(&lost), 2000, "the push stored a new object");

    repository.delete_blob(&lost.0).expect(202);
    collect_quickly(&mut observed.registry);
    observed.registry.variable("REGISTRY_GC_TRASH", "0s");
    observed.registry.restart();
    let holds = |digest: &Digest| {
        let found = files(&directory(&observed.registry));
        found
            .iter()
            .filter(|path| path.to_string_lossy().contains(digest.hex()))
            .count()
    };
    wait::until("the files of removed objects are gone", wait::LONG, || {
        (holds(&deleted.0) + holds(&lost.0) == 0).then_some(())
    });
}

#[test]
fn warm_loads_an_image_on_every_node() {
    let bucket_root = BucketRoot::fresh();
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    let members = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut nodes = members.each_ref().map(|address| {
        let cluster = format!("listen: {address}\nmembers: {members:?}");
        Registry::prepare(bucket_root.setup_behind(&proxy).with("cluster", &cluster))
    });
    nodes[0].spawn();
    nodes[1].spawn();
    nodes[2].run();
    wait::until("all are ready", wait::LONG, || {
        nodes
            .iter()
            .all(|node| node.client().is_ready())
            .then_some(())
    });
    let repository = nodes[0].repository("app");
    let images =
        [("amd64", 1), ("arm64", 2)].map(|(tag, seed)| (tag, repository.push_image(tag, seed)));
    let platforms = images.each_ref().map(|(architecture, image)| {
        let mut descriptor = image.manifest.descriptor();
        descriptor["platform"] = json!({"os": "linux", "architecture": architecture});
        descriptor
    });
    repository
        .put_manifest("v1", &index(&platforms))
        .expect(201);
    let blobs = images.map(|(_, image)| [image.layers, vec![image.config]].concat());
    let sizes = blobs
        .each_ref()
        .map(|blobs| blobs.iter().map(Vec::len).sum::<usize>());

    for (flags, downloaded) in [
        (&["--platform", "linux/arm64"][..], sizes[1]),
        (&[][..], sizes[0]),
        (&[][..], 0),
    ] {
        let warmed = run_cli_json(
            &nodes[1],
            &[&["cache", "warm", "app:v1"][..], flags].concat(),
        );
        let found = Vec::from_iter(
            warmed["nodes"]
                .as_array()
                .unwrap()
                .iter()
                .map(|it| &it["downloaded"]),
        );
        assert_eq!(found, [&json!(downloaded); 3], "{warmed}");
    }
    let warm =
        |arguments: &[&str]| run_cli(&nodes[0], &[&["cache", "warm"][..], arguments].concat());
    warm(&["app"]).expect_failure(2, &["app:TAG"]);
    warm(&["app:none"]).expect_failure(5, &["not found"]);
    warm(&["app:v1", "--platform", "linux"]).expect_failure(2, &["linux/amd64"]);
    warm(&[
        "app:v1",
        "--platform",
        "linux/amd64",
        "--platform",
        "linux/s390x",
    ])
    .expect_failure(5, &["no platform linux/s390x"]);
    warm(&["app:v1", "--platform", "linux/arm64/v8"]).expect_exit(0);
    warm(&["localhost:5000/app:v1"]).expect_failure(2, &["host"]);

    proxy.inject(|seen| is_blob_read(seen).then_some(Fault::Error));
    for (node, blob) in nodes
        .iter()
        .flat_map(|node| blobs.iter().flatten().map(move |blob| (node, blob)))
    {
        assert!(
            node.repository("app")
                .get_blob(&digest(blob))
                .expect(200)
                .body
                == *blob
        );
    }
    nodes[2].kill();
    let warmed = wait::until("the others have a leader", wait::LONG, || {
        Some(run_cli(&nodes[0], &["cache", "warm", "app:v1"])).filter(|it| !it.stdout.is_empty())
    });
    assert_eq!(
        warmed.stdout.matches(" warm").count(),
        2,
        "{}",
        warmed.stdout
    );
    assert!(
        warmed
            .expect_exit(1)
            .stderr
            .contains("not cached on 1 node")
    );
    let shown = run_cli(&nodes[0], &["cache", "status"])
        .expect_exit(0)
        .stdout;
    assert_eq!(
        (shown.lines().count(), shown.matches("enabled").count()),
        (4, 2),
        "{shown}"
    );
}

#[test]
fn warm_explains_why_it_cannot_load_an_image() {
    let bucket_root = BucketRoot::fresh();
    for (setup, words) in [
        (bucket_root.redirecting(), "disabled"),
        (
            BucketRoot::fresh()
                .setup()
                .with("storage", "blobcache: {size: 10B}"),
            "storage.blobcache.size",
        ),
        (
            BucketRoot::fresh()
                .setup()
                .with("storage", "blobcache: {directory: /dev/null/cache}"),
            "storage.blobcache.directory",
        ),
    ] {
        let registry = Registry::start(setup);
        registry.repository("app").push_image("v1", 1);
        let shown = run_cli(&registry, &["cache", "warm", "app:v1"])
            .expect_exit(1)
            .stdout;
        assert!(shown.contains(words), "{shown}");
    }
}

#[test]
fn a_lost_object_is_repaired_from_the_cache_of_a_follower() {
    let bucket_root = BucketRoot::fresh();
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    let members = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut nodes = members.each_ref().map(|address| {
        let cluster = format!("listen: {address}\nmembers: {members:?}");
        let setup = bucket_root.setup_behind(&proxy).with("cluster", &cluster);
        Registry::prepare(setup.with("scrub", "period: 1s"))
    });
    nodes.iter_mut().for_each(Registry::spawn);
    let follower = wait::until("a follower is ready", wait::LONG, || {
        let mut ready = nodes.iter().filter(|node| node.client().is_ready());
        ready.find(|node| {
            let status = run_cli_json(node, &["cluster", "status"]);
            status["has_quorum"] == true && status["leader"] != status["answered_by"]
        })
    });
    let repository = follower.repository("app");
    let layer = repository.push_image("v1", 1).layers.remove(0);
    repository.get_blob(&digest(&layer)).expect(200);
    bucket_root.bucket.delete(&key(&bucket_root, layer.len()));
    follower.wait_for_log(&["damaged blob repaired", "blob cache", "app:v1"]);
    assert!(
        bucket_root
            .digests()
            .iter()
            .any(|(_, it)| *it == digest(&layer))
    );
    repository.head_blob(&digest(&layer)).expect(200);
}

#[test]
fn warm_refuses_an_index_whose_platform_is_not_stored() {
    let registry = Registry::start(BucketRoot::fresh().setup());
    let app = registry.repository("app");
    let child = app.push_image("child", 1).manifest;
    app.put_manifest("v1", &index(&[child.descriptor()]))
        .expect(201);
    app.delete_manifest(child.digest()).expect(202);
    run_cli(&registry, &["cache", "warm", "app:v1"]).expect_failure(7, &["is not stored"]);
}

#[test]
fn a_disabled_cache_leaves_no_copies() {
    let mut observed = Observed::start(|setup| setup);
    let blob = observed.push(1, MIB);
    observed.pull(&blob);
    only_file(&observed.registry);
    observed
        .registry
        .variable("REGISTRY_STORAGE_BLOBCACHE_ENABLED", "false");
    observed.registry.restart();
    assert_eq!(files(&directory(&observed.registry)).len(), 0);
}

#[test]
fn a_response_is_not_completed_after_its_sent_bytes_were_truncated() {
    let observed = Observed::start(|setup| setup);
    let blob = observed.push(1, 40 * MIB);
    observed.pull(&blob);
    let mut raw = observed.open_at(&blob.0, 0);
    assert!(raw.read(60_000).unwrap() == blob.1[..60_000]);
    only_file(&observed.registry).set_len(50_100).unwrap();
    assert!(raw.read(40 * MIB - 60_000).is_err());
}
