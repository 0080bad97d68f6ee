//! Registry behavior that must hold on every driver.

use roadstead_tests::fixture::{digest, random};
use roadstead_tests::proxy::Fault;
use roadstead_tests::{BucketRoot, Group, Proxy, Registry, Setup, wait};

use super::stage::{BucketRootExt, PART_BYTES, UNCACHED};

#[track_caller]
pub(super) fn fails_to_start(setup: Setup, words: &[&str]) {
    let ended = Registry::prepare(setup).run_until_exit();
    ended.expect_failure(words);
    assert!(!ended.stderr.contains("hunter22"), "{}", ended.stderr);
}

#[test]
fn startup_errors_name_the_setting() {
    let bucket_root = BucketRoot::fresh();
    let (bucket, secret, endpoint) = match bucket_root.bucket.driver() {
        "gcs" => ("gcs.bucket", "gcs.keyfile", "gcs.endpoint"),
        "azure" => ("azure.container", "azure.accountkey", "azure.serviceurl"),
        "swift" => ("swift.container", "swift.password", "swift.authurl"),
        _ => ("s3.bucket", "s3.secretkey", "s3.regionendpoint"),
    };
    let mut wrong = bucket_root.bucket.clone();
    wrong.name = "missing".to_owned();
    fails_to_start(bucket_root.setup_via(&wrong, &[]), &[bucket]);
    wrong = bucket_root.bucket.clone();
    // The GCS emulator accepts any key, so this is the path of a missing one.
    wrong.secret_key = if wrong.driver() == "gcs" {
        "missing.json"
    } else {
        "hunter22"
    }
    .to_owned();
    fails_to_start(bucket_root.setup_via(&wrong, &[]), &[secret]);
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    proxy.inject(|_| Some(Fault::Reset));
    fails_to_start(bucket_root.setup_behind(&proxy), &[endpoint]);
}

#[test]
fn redirect_leads_to_the_blob() {
    let registry = Registry::start(BucketRoot::fresh().redirecting());
    let repository = registry.repository("app");
    let response = repository
        .get_blob(&repository.push_blob(b"layer"))
        .expect(307);
    let download = registry
        .client()
        .request_to("GET", response.header("location"));
    assert_eq!(download.send().expect(200).body, "layer");
    let reversed = repository.request("GET", &format!("blobs/{}", digest(b"layer")));
    reversed.header("range", "bytes=3-0").send().expect(416);
    let suffix = repository.request("GET", &format!("blobs/{}", digest(b"layer")));
    let mut response = suffix.header("range", "bytes=-2").send();
    if response.status == 307 {
        let download = registry
            .client()
            .request_to("GET", response.header("location"));
        response = download.header("range", "bytes=-2").send();
    }
    assert_eq!(response.expect(206).body, "er");
}

#[test]
fn small_layer_takes_one_request_each_way_and_survives_outages() {
    let bucket_root = BucketRoot::fresh();
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    let registry = Registry::start(bucket_root.setup_behind(&proxy).with("storage", UNCACHED));
    let repository = registry.repository("app");
    let mut upload = repository.start_upload();
    let digest = digest(b"layer");
    upload.patch(b"layer").expect(202);
    upload.put(digest.as_str(), b"").expect(201);
    let key = bucket_root.objects().remove(0).key;
    let id = key.rsplit('/').next().unwrap();
    let requests = || proxy.count(|seen| seen.path.contains(id) || seen.query.contains(id));
    assert_eq!(requests(), 1);
    repository.get_blob(&digest).expect(200);
    assert_eq!(requests(), 2);

    for fault in [Fault::NotFound, Fault::Error] {
        proxy.inject(move |_| Some(fault));
        repository.get_blob(&digest).expect(503);
        proxy.heal();
        wait::until("the blob is served again", wait::LONG, || {
            (repository.get_blob(&digest).body == "layer").then_some(())
        });
    }
}

#[test]
fn node_starts_while_writes_fail_and_a_throttled_blob_is_not_damaged() {
    let bucket_root = BucketRoot::fresh();
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    let mut registry = Registry::start(bucket_root.setup_behind(&proxy).with("storage", UNCACHED));
    let repository = registry.repository("app");
    let digest = repository.push_blob(b"layer");
    registry.stop();
    proxy.inject(|seen| (!matches!(&*seen.method, "GET" | "HEAD")).then_some(Fault::Error));
    registry.run();
    repository.get_blob(&digest).expect(200);

    proxy.inject(|seen| seen.path.contains("objects").then_some(Fault::SlowDown));
    repository.get_blob(&digest).expect(503);
    proxy.heal();
    repository.head_blob(&digest).expect(200);
    repository.push_blob(b"another");
}

#[test]
fn push_fails_if_a_gateway_responds_instead_of_the_store() {
    let bucket_root = BucketRoot::fresh();
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    let registry = Registry::start(bucket_root.setup_behind(&proxy));
    let repository = registry.repository("app");
    let digest = digest(b"layer");
    proxy.inject(|seen| {
        let is_blob = seen.path.contains("objects") || seen.query.contains("objects");
        is_blob.then_some(Fault::MaintenancePage)
    });
    repository
        .start_upload()
        .put(digest.as_str(), b"layer")
        .expect(503);
    proxy.heal();
    repository.get_blob(&digest).expect(404);
    repository.push_blob(b"layer");
    assert_eq!(repository.get_blob(&digest).expect(200).body, "layer");
}

/// This sequence crashes MinIO 2025-01-20 if parts are listed from the last one.
#[test]
fn upload_resumes_after_a_restart() {
    let mut registry = Registry::start(BucketRoot::fresh().setup());
    let (repository, content) = (registry.repository("app"), random(1, 24 << 20));
    let mut upload = repository.start_upload();
    upload.patch(&content[..23 << 20]).expect(202);
    registry.restart();
    let digest = digest(&content);
    upload
        .put(digest.as_str(), &content[23 << 20..])
        .expect(201);
    assert!(repository.get_blob(&digest).expect(200).body == content);
}

#[test]
fn upload_survives_its_owner_in_a_cluster() {
    let mut group = Group::start(3);
    let (owner, content) = ((group.leader() + 1) % 3, random(2, 4 * PART_BYTES));
    let (first, rest) = content.split_at(2 * PART_BYTES + (1 << 20));
    let mut upload = group.client(owner).repository("app").start_upload();
    upload.patch(first).expect(202);
    group.nodes[owner].kill();
    let mut upload = upload.through(&group.client((owner + 1) % 3));
    upload.chunk(first.len(), rest).expect(202);
    let digest = digest(&content);
    upload.put(digest.as_str(), b"").expect(201);
    let third = group.client((owner + 2) % 3).repository("app");
    assert!(third.get_blob(&digest).expect(200).body == content);
    assert!(
        !group.blobs().join("roadstead").exists(),
        "not on the store"
    );
}
