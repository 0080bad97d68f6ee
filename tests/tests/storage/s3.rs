//! A node on a mock S3 server. The `stores` suite uses real servers.

mod migration;
mod mock;
mod unreadable;
mod unwritable;

use mock::{Mock, PART_BYTES};
use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::fixture::{digest, random};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Upload};

use crate::access::auth::fixture as users;
use crate::operations::upkeep::scenario::{findings, wait_for_condition, wait_until_cleared};

/// Enough for a multipart upload, whose parts a takeover copies within the store.
const MULTIPART_BYTES: usize = 2 * PART_BYTES + (1 << 20);

/// An upload whose node was killed and restarted, so that its next request causes a takeover.
struct Interrupted {
    registry: Registry,
    upload: Upload,
    content: Vec<u8>,
}

impl Interrupted {
    fn on(store: &Mock) -> Self {
        let mut registry = Registry::start(store.setup());
        let content = random(1, MULTIPART_BYTES + 100);
        let mut upload = registry.repository("app").start_upload();
        upload.chunk(0, &content[..MULTIPART_BYTES]).expect(202);
        assert_eq!(store.bucket().uploads.len(), 1);
        registry.kill();
        registry.run();
        Self {
            registry,
            upload,
            content,
        }
    }

    #[track_caller]
    fn resume(&self, status: u16) {
        let digest = digest(&self.content).to_string();
        let rest = &self.content[MULTIPART_BYTES..];
        self.upload
            .put_chunk(&digest, MULTIPART_BYTES, rest)
            .expect(status);
    }

    #[track_caller]
    fn finish(&self) {
        self.resume(201);
        let pulled = self
            .registry
            .repository("app")
            .get_blob(&digest(&self.content));
        assert!(pulled.expect(200).body == self.content);
    }
}

#[test]
fn a_takeover_states_the_length_of_every_request() {
    let store = Mock::start();
    let interrupted = Interrupted::on(&store);
    interrupted.finish();
    let bucket = store.bucket();
    assert_eq!(bucket.without_length, [""; 0]);
    assert_ne!(bucket.copies, 0);
    assert_eq!(bucket.uploads.len(), 0);
}

#[test]
fn failed_takeovers_leave_no_multipart_upload_and_are_reported() {
    let store = Mock::start();
    let interrupted = Interrupted::on(&store);
    store.bucket().refuses_copies = true;
    for attempt in 1..=3 {
        interrupted.resume(503);
        let bucket = store.bucket();
        assert_eq!(bucket.uploads.len(), 0);
        assert!(bucket.copies >= attempt);
    }
    wait_for_condition(
        &interrupted.registry,
        "dependency_failing",
        "cannot be resumed",
    );

    store.bucket().refuses_copies = false;
    interrupted.finish();
    wait_until_cleared(&interrupted.registry, "dependency_failing");
}

#[test]
fn a_bad_copy_is_never_acknowledged_by_this_owner_or_the_next() {
    for changes_owner in [false, true] {
        let store = Mock::start();
        let mut interrupted = Interrupted::on(&store);
        store.bucket().corrupts_copies = true;
        let expected = digest(&interrupted.content);
        if changes_owner {
            let rest = &interrupted.content[MULTIPART_BYTES..];
            interrupted.upload.chunk(MULTIPART_BYTES, rest).expect(202);
            store.bucket().corrupts_copies = false;
            interrupted.registry.restart();
            interrupted.upload.put(expected.as_str(), b"").expect(400);
        } else {
            interrupted.resume(503);
        }
        let app = interrupted.registry.repository("app");
        app.head_blob(&expected).expect(404);

        store.bucket().reads.clear();
        app.push_blob(&interrupted.content);
        assert!(
            !store
                .bucket()
                .reads
                .iter()
                .any(|key| key.contains("/objects/"))
        );
        assert!(app.get_blob(&expected).expect(200).body == interrupted.content);
    }
}

#[test]
fn an_upload_that_the_store_aborted_is_unknown() {
    let store = Mock::start();
    let registry = Registry::start(store.setup());
    let (app, content) = (registry.repository("app"), random(1, MULTIPART_BYTES));
    for is_last in [false, true] {
        let mut upload = app.start_upload();
        upload.chunk(0, &content).expect(202);
        store.bucket().uploads.clear();
        let response = if is_last {
            upload.put(digest(&content).as_str(), b"")
        } else {
            upload.chunk(MULTIPART_BYTES, &content)
        };
        response.expect_error(404, "BLOB_UPLOAD_UNKNOWN");
    }
    app.push_blob(&content);
}

#[test]
fn broken_downloads_are_reported_until_one_completes() {
    let store = Mock::start();
    let registry = Registry::start(store.setup());
    let (repository, layer) = (registry.repository("app"), random(1, 200_000));
    repository.push_blob(&layer);
    store.bucket().read_bytes_max = Some(100_000);
    let url = format!(
        "http://{}/v2/app/blobs/{}",
        registry.address(),
        digest(&layer)
    );
    let client = reqwest::blocking::Client::builder()
        .no_proxy()
        .build()
        .unwrap();
    for _ in 0..3 {
        let response = client.get(&url).send();
        assert!(
            response
                .and_then(|it| it.error_for_status()?.bytes())
                .is_err()
        );
    }
    wait_for_condition(&registry, "dependency_failing", "reads from the store");
    store.bucket().read_bytes_max = None;
    repository.get_blob(&digest(&layer)).expect(200);
    wait_until_cleared(&registry, "dependency_failing");
}

/// Exceeds the quota with a layer of this size, which is sent in one request.
fn check_quota(layer_bytes: usize) {
    let store = Mock::start();
    store.bucket().write_bytes_max = Some(10_000);
    let registry = Registry::start(store.setup());
    let repository = registry.repository("app");
    let layer = random(1, layer_bytes);
    repository
        .start_upload()
        .put(&digest(&layer).to_string(), &layer)
        .expect(503);
    wait_for_condition(&registry, "dependency_failing", "QuotaExceeded");

    repository.push_blob(b"a small blob fits");
    let reported = findings(&registry, "services");
    assert!(reported.contains("quota"), "{reported}");
    run_cli(&registry, &["doctor", "--strict"]).expect_exit(8);
    assert!(registry.client().is_ready());

    store.bucket().write_bytes_max = None;
    repository.push_blob(&layer);
    wait_until_cleared(&registry, "dependency_failing");
}

#[test]
fn a_quota_that_refuses_an_object_is_reported_until_the_layer_fits() {
    check_quota(20_000);
}

#[test]
fn a_quota_that_refuses_a_part_is_reported_until_the_layer_fits() {
    check_quota(MULTIPART_BYTES);
}

#[test]
fn a_node_without_a_data_directory_remembers_its_login() {
    let store = Mock::start();
    let mut registry = Registry::start(store.stateless().with("access", "rules: []"));
    crate::access::auth::required::wait_for_records(&registry, 1);
    crate::access::auth::required::forget_access(&registry);
    for _ in 0..2 {
        registry.stop();
        registry.spawn();
        crate::access::auth::members::serves_nothing(&registry);
    }
    registry.variable("REGISTRY_AUTH", "none");
    registry.restart();
    registry.client().get("/v2/").expect(200);
}

#[test]
fn a_node_without_a_data_directory_ends_the_tokens_of_a_removed_htpasswd_user() {
    let store = Mock::start();
    let mut registry = users::start(store.stateless());
    let tokens = ["root", "writer"].map(|it| users::signed_in(&registry, it).create_token("3600"));
    registry.stop();
    let root = users::entry("root", users::PASSWORD);
    users::write(&registry, "htpasswd", &root);
    registry.run();
    until("the token is revoked", LONG, || {
        let user = run_cli_json(&registry, &["user", "show", "writer"]);
        (user["tokens"].as_array()?.is_empty()).then_some(())
    });

    users::write_users(&registry);
    registry.restart();
    let status = |token: String| {
        let client = users::client(&registry, &users::basic("token", &token));
        client.get("/v2/").status
    };
    assert_eq!(tokens.map(status), [200, 401]);
}
