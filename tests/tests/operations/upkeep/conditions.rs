//! Conditions are raised with their cause and cleared after it, and reach the metrics.

use std::fs;
use std::os::unix::fs::{FileExt, PermissionsExt};

use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::digest;
use roadstead_tests::tls::Authority;
use roadstead_tests::{Client, Registry, Setup, directory, process, release};

use super::scenario::{
    conditions, findings, lose, start_three, wait_for_condition, wait_for_finding,
    wait_until_cleared,
};
use crate::policy::scanning::scenario::{Lab, push, settled};

fn apply(registry: &Registry, documents: &str) {
    let file = registry.directory().join("resources.yml");
    fs::write(&file, documents).expect("a writable directory");
    run_cli(registry, &["apply", "-f", &file.to_string_lossy()]).expect_exit(0);
}

#[test]
fn the_metrics_listener_serves_nothing_else() {
    let address = format!("127.0.0.1:{}", process::free_port());
    let setup = Setup::default().with_debug();
    let registry = Registry::start(setup.variable("REGISTRY_METRICS_ADDR", &address));
    let client = Client::new(&address);
    let body = client.get("/metrics").expect(200).body;
    assert!(String::from_utf8_lossy(&body).contains("roadstead_raft_has_leader 1"));
    for path in ["/debug/health", "/readyz", "/livez"] {
        client.get(path).expect(404);
        registry.debug_client().get(path).expect(200);
    }
}

#[test]
fn another_secrets_key_is_reported_and_not_revealed() {
    let directory = tempfile::tempdir().unwrap();
    let file = |node: usize| directory.path().join(node.to_string());
    let (key, other) = ("right-key".repeat(4), "wrong-key".repeat(4));
    let group = start_three(|node, setup| {
        fs::write(file(node), if node == 2 { &other } else { &key }).unwrap();
        setup.with("secrets", &format!("keyfile: {}", file(node).display()))
    });
    let first = &group.nodes[0];
    let condition = wait_for_condition(first, "secrets_key_differs", "cannot decrypt");
    assert_eq!(condition["node"].to_string(), group.id(2));
    let report = run_cli(first, &["doctor", "--output", "json"]).expect_exit(8);
    assert!(!report.stdout.contains("-key"), "{report:?}");
    let url = format!("http://127.0.0.1:{}/", process::free_port());
    apply(
        first,
        &format!("kind: Webhook\nname: ci\nurl: {url}\nsecret: hunter2\n"),
    );
    wait_for_condition(first, "resource_inactive", "`ci`");
    fs::write(file(2), &key).unwrap();
    wait_until_cleared(first, "secrets_key_differs");
    wait_until_cleared(first, "resource_inactive");
}

#[test]
fn the_certificate_of_the_admin_port_is_watched() {
    let authority = Authority::new();
    let [certificate, key] = ["tls.crt", "tls.key"].map(|name| authority.file(name));
    let listen = format!("127.0.0.1:{}", process::free_port());
    let registry = Registry::start(
        Setup::default()
            .with_debug()
            .with(
                "access",
                "rules: [{repositories: ['**'], anonymous: true, actions: [pull]}]",
            )
            .variable("REGISTRY_CLUSTER_ADMIN_LISTEN", &listen)
            .variable(
                "REGISTRY_CLUSTER_ADMIN_TLS_CERTIFICATE",
                certificate.to_str().unwrap(),
            )
            .variable("REGISTRY_CLUSTER_ADMIN_TLS_KEY", key.to_str().unwrap()),
    );
    let install = |year| {
        let issued = authority.issue_until(year);
        fs::write(&certificate, issued.certificate).unwrap();
        fs::write(&key, issued.key).unwrap();
    };
    install(2020);
    let condition = wait_for_condition(&registry, "certificate_expired", "cluster.admin.tls");
    assert_eq!(condition["severity"], "error");
    install(2200);
    wait_until_cleared(&registry, "certificate_expired");
}

#[test]
fn a_failing_job_is_reported_until_it_succeeds() {
    let setup = Setup::default()
        .with_debug()
        .variable("ROADSTEAD_JOB_FAILURE_MS", "500");
    let registry = Registry::start(setup.variable("ROADSTEAD_HEARTBEAT_MS", "200"));
    let store = registry.data().join("roadstead/v1");
    let (marker, aside) = (store.join("cluster"), registry.directory().join("marker"));
    fs::rename(&marker, &aside).unwrap();
    wait_for_condition(&registry, "job_stuck", "`divergence check`");
    wait_for_finding(
        &registry,
        "store",
        &["error", "node 1 cannot use the store"],
    );
    registry.client().get("/readyz").expect(200);
    fs::rename(&aside, &marker).unwrap();
    wait_until_cleared(&registry, "job_stuck");
    wait_until_cleared(&registry, "store_unavailable");
}

#[test]
fn damage_and_paused_collection_are_conditions_without_running_doctor() {
    let registry = Registry::start(Setup::default().with_debug());
    let image = registry.repository("team/app").push_image("v1", 1);
    lose(&registry, &image.layers[0]);
    run_cli(&registry, &["gc", "pause"]).expect_exit(0);
    wait_for_condition(&registry, "blob_damaged", "team/app:v1");
    wait_for_condition(&registry, "gc_stalled", "paused");
    registry.repository("team/app").push_image("v1", 1);
    wait_until_cleared(&registry, "blob_damaged");
}

#[test]
fn a_reverted_store_is_reported_until_its_objects_return_or_are_pushed_again() {
    let setup = Setup::default().variable("ROADSTEAD_RECENT_CHECK_MS", "100");
    let mut registry = Registry::start(setup);
    let image = registry.repository("team/app").push_image("v1", 1);
    let layer = &image.layers[0];
    let mut objects = registry.digests().into_iter();
    let (path, _) = objects
        .find(|(_, stored)| *stored == digest(layer))
        .unwrap();
    let words = ["error", "node 1", "outdated copy"];

    assert!(registry.stop().success());
    fs::remove_file(&path).unwrap();
    registry.run();
    registry.repository("team/app").push_image("v2", 2);
    wait_for_finding(&registry, "blobs", &words);
    assert!(registry.client().is_ready());
    fs::write(&path, layer).unwrap();
    wait_until_cleared(&registry, "blob_damaged");
    // Nothing was marked.
    run_cli(&registry, &["verify"]).expect_exit(0);

    for (path, _) in registry.digests() {
        fs::remove_file(path).unwrap();
    }
    wait_for_finding(&registry, "blobs", &words);
    run_cli(&registry, &["verify"]).expect_exit(8);
    registry.repository("team/app").push_image("v1", 1);
    registry.repository("team/app").push_image("v2", 2);
    wait_until_cleared(&registry, "blob_damaged");
}

#[test]
fn a_failing_webhook_of_a_project_fails_no_check() {
    let registry = Registry::start(
        Setup::default()
            .with_debug()
            .with(
                "access",
                "rules: [{repositories: ['**'], anonymous: true, actions: [pull, push]}]",
            )
            .with("notifications", "allow: {networks: [127.0.0.1]}"),
    );
    let url = format!("http://127.0.0.1:{}/", process::free_port());
    apply(
        &registry,
        &format!("kind: Project\nname: shop\n---\nkind: Webhook\nname: shop+ci\nurl: {url}\n"),
    );
    registry.repository("shop/app").push_image("v1", 1);
    let condition = wait_for_condition(&registry, "webhook_failing", "shop+ci");
    assert_eq!(condition["project"], "shop");
    assert_eq!(findings(&registry, "backlogs"), "");
    assert!(
        run_cli(&registry, &["doctor"])
            .stdout
            .contains("project  shop: webhook")
    );

    let quotas =
        "kind: Project\nname: shop\nquota: 1MiB\n---\nkind: Project\nname: lab\nquota: 2MiB\n";
    apply(&registry, quotas);
    let metrics = registry.settled_metrics();
    assert!(!metrics.contains("shop") && !metrics.contains("\"lab\""));
    for series in [
        "project=\"(private)\"} 1",
        "registry_notifications_pending_total{endpoint=\"(private)+\"}",
        "roadstead_quota_limit_bytes{prefix=\"(private)\"} 1048576",
    ] {
        assert!(metrics.contains(series), "{series}");
    }
    let public = "kind: Project\nname: shop\nquota: 1MiB\nvisibility: public\n";
    apply(&registry, public);
    let metrics = registry.settled_metrics();
    for label in [
        "project=\"shop\"",
        "endpoint=\"shop+ci\"",
        "prefix=\"shop\"",
    ] {
        assert!(metrics.contains(label), "{label}");
    }
}

#[test]
fn only_a_full_blob_disk_suggests_garbage_collection() {
    let full = |setup: Setup| {
        let registry = Registry::start(setup.with("storage", "reserve: 1000TiB"));
        let refused = registry
            .client()
            .request("POST", "/v2/a/blobs/uploads/")
            .send();
        String::from_utf8_lossy(&refused.body).into_owned() + &findings(&registry, "disks")
    };
    let text = full(Setup::default());
    for words in ["blob disk", "gc run", "destroys the trash"] {
        assert!(text.contains(words), "{text}");
    }
    let text = full(
        Setup::empty()
            .with("http", "addr: {host}:{port}")
            .with("storage", "inmemory: {}"),
    );
    assert!(
        text.contains("metadata disk") && !text.contains("gc run"),
        "{text}"
    );
}

#[test]
fn a_store_that_refuses_only_blobs_is_reported() {
    let registry = Registry::start_unprivileged(Setup::default().with_debug());
    let objects = registry.data().join("roadstead/v1/objects");
    fs::create_dir_all(&objects).unwrap();
    let set_mode = |mode| {
        let below = fs::read_dir(&objects).unwrap().map(|it| it.unwrap().path());
        for directory in below.chain([objects.clone()]) {
            fs::set_permissions(directory, fs::Permissions::from_mode(mode)).unwrap();
        }
    };
    set_mode(0o555);
    let path = format!("/v2/a/blobs/uploads/?digest={}", digest(b""));
    registry.client().request("POST", &path).send().expect(503);
    wait_for_condition(&registry, "store_unavailable", "objects");
    wait_for_condition(
        &registry,
        "store_unavailable",
        "reads work, but writes fail",
    );
    set_mode(0o777);
    wait_until_cleared(&registry, "store_unavailable");
    registry.wait_for_objects(0);
}

#[test]
fn a_node_reports_its_deleted_or_unreadable_metadata() {
    let registry = Registry::start(Setup::default().with_debug());
    let identity = registry.metadata().join("identity");
    let moved = identity.with_extension("moved");
    fs::rename(&identity, &moved).unwrap();
    wait_for_condition(&registry, "node_failed", "identity is missing");
    fs::rename(moved, identity).unwrap();
    wait_until_cleared(&registry, "node_failed");

    // This writes the settings and the members to table files.
    release::back_up(&registry);
    for path in directory::files(&registry.metadata().join("state")) {
        if path.extension().is_some_and(|extension| extension == "sst") {
            let file = fs::File::options().write(true).open(path).unwrap();
            file.write_all_at(b"damage", 10).unwrap();
        }
    }
    run_cli(&registry, &["cluster", "hash"]).expect_exit(1);
    wait_for_condition(&registry, "node_failed", "checksum");
}

#[test]
fn scanning_is_reported_only_once_a_worker_has_gone() {
    let lab = Lab::new();
    let setup = lab
        .setup()
        .variable("ROADSTEAD_JOB_FAILURE_MS", "1")
        .variable("ROADSTEAD_SCANNER_SILENCE_MS", "1");
    let registry = Registry::start(setup);
    let app = registry.repository("app");
    push(&app, "clean");
    // The same check raises this condition, so two changes of it show that the check has run.
    apply(
        &registry,
        "{kind: Policy, vulnerabilities: [{repositories: [other], deny: high}]}",
    );
    wait_for_condition(&registry, "scanner_missing", "no scanner is running");
    apply(&registry, "{kind: Policy, vulnerabilities: []}");
    wait_until_cleared(&registry, "scanner_missing");
    assert_eq!(conditions(&registry, "job_stuck").len(), 0);

    let worker = lab.worker(&registry, &[]);
    settled(&registry, "app:clean");
    drop(worker);
    push(&app, "later");
    wait_for_condition(&registry, "job_stuck", "no trivy worker has been seen");
    run_cli(&registry, &["vulnerabilities", "retire", "trivy"]).expect_exit(0);
    wait_for_condition(&registry, "job_stuck", "no worker has been seen");
}
