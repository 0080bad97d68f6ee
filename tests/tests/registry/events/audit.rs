//! The audit log and tag history.

use base64::prelude::{BASE64_STANDARD, Engine};
use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Setup, fixture, process};
use serde_json::{Value, json};

use super::scenario::{column, manifest, push, setup};

#[track_caller]
fn entries(registry: &Registry, command: &str) -> Vec<Value> {
    let page = run_cli_json(registry, &Vec::from_iter(command.split_whitespace()));
    page["entries"].as_array().expect("a list").clone()
}

#[test]
fn changes_and_administration_calls_are_listed_and_filtered() {
    let registry = Registry::start(Setup::default());
    registry.repository("team/app").push_blob(b"blob");
    push(&registry, "other", &["1"]);
    run_cli(&registry, &["gc", "status"]).expect_exit(0);
    run_cli(&registry, &["repository", "delete", "other", "--yes"]).expect_exit(0);
    let all = entries(&registry, "audit list");
    let actions = [
        "admin.DeleteRepository",
        "tag.delete",
        "repository.delete",
        "manifest.push",
        "blob.push",
    ];
    assert_eq!(column(&all, "/action"), actions);
    assert_eq!(all[0]["detail"], "repository=other");
    assert!(
        column(&all, "/address")
            .iter()
            .all(|it| it.starts_with("127.0.0.1")),
        "{all:?}"
    );
    for (filter, expected) in [
        ("--repository team/*", &all[4..]),
        ("--since 1h", &all),
        ("--until 1h", &[]),
        ("--since 2999-01-01", &[]),
        ("--user alice", &[]),
        ("--limit 2 --before 4", &all[2..4]),
    ] {
        assert_eq!(
            entries(&registry, &format!("audit list {filter}")),
            expected,
            "{filter}"
        );
    }
    run_cli(&registry, &["audit", "list", "--repository", "a["]).expect_failure(2, &["a["]);
}

#[test]
fn a_search_continues_across_pages() {
    let registry = Registry::start(Setup::default());
    push(&registry, "rare", &["1"]);
    let tags = Vec::from_iter((0..50).map(|number| format!("tag=t{number}"))).join("&");
    for _ in 0..50 {
        registry
            .repository("busy")
            .put_manifest(format!("t0?{tags}"), &manifest(""))
            .expect(201);
    }
    assert_eq!(entries(&registry, "audit list --repository rare").len(), 1);
    let all = entries(&registry, "audit list --limit 9999");
    assert!(
        all.iter()
            .map(|it| it["sequence"].as_u64().unwrap())
            .eq((1..=2_501).rev())
    );
}

#[test]
fn failed_calls_are_recorded_and_their_text_is_escaped() {
    let registry = Registry::start(Setup::default());
    run_cli(&registry, &["webhook", "skip", "a\n\x1b[2J\u{202e}"]).expect_exit(5);
    let table = run_cli(&registry, &["audit", "list"]).expect_exit(0).stdout;
    assert!(
        table.contains(r"of the webhook a\n\u{1b}[2J\u{202e}, but failed: not found"),
        "{table}"
    );
    registry.wait_for_log(&["administration call"]);
    assert!(!registry.stderr().contains('\x1b'));
}

#[test]
fn an_operator_is_identified_by_the_client_certificate() {
    let mut group = Group::prepare_with(1, |directory| {
        let mut command = process::command();
        command
            .args(["cluster", "certs", "127.0.0.1", "alice", "--folder"])
            .arg(directory.join("certs"));
        CliOutput::from(command.output().unwrap()).expect_exit(0);
        let at = directory.join("certs").display().to_string();
        format!(
            "tls: {{ca: {at}/ca.pem, certificate: {at}/127.0.0.1.pem, key: {at}/127.0.0.1.key}}"
        )
    });
    group.nodes[0].run();
    let run = |arguments: &str| {
        let mut command = process::command();
        command
            .current_dir(group.directory().join("certs"))
            .args(arguments.split(' '));
        command.args("--ca ca.pem --certificate alice.pem --key alice.key --address".split(' '));
        CliOutput::from(command.arg(group.address(0)).output().unwrap())
            .expect_exit(0)
            .stdout
    };
    run("gc pause");
    let table = run("audit list --user alice");
    assert!(
        table.contains("admin.PauseCollection") && table.contains("127.0.0.1"),
        "{table}"
    );
}

#[test]
fn entries_expire() {
    let mut registry = Registry::start(Setup::default());
    push(&registry, "app", &["1"]);
    assert_eq!(entries(&registry, "tag history app:1").len(), 1);
    registry.variable("REGISTRY_AUDIT_RETENTION", "1s");
    registry.restart();
    until("the log is empty", LONG, || {
        entries(&registry, "audit list").is_empty().then_some(())
    });
    assert!(entries(&registry, "tag history app:1").is_empty());
}

#[test]
fn a_tag_can_be_restored_while_the_manifest_exists() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("app");
    let good = repository.push_image("live", 1).manifest;
    let restore = |digest: &[&str]| {
        run_cli(
            &registry,
            &[&["tag", "restore", "app:live"], digest].concat(),
        )
    };
    let served = || repository.get_manifest("live").expect(200).body;
    restore(&[]).expect_failure(5, &["no recorded earlier value"]);
    let bad = repository.push_image("live", 2).manifest;
    restore(&[]).expect_exit(0);
    assert_eq!(served(), good.bytes());
    repository.delete_manifest("live").expect(202);
    restore(&[]).expect_exit(0);
    assert_eq!(served(), good.bytes());

    let (first, second) = (good.digest().to_string(), bad.digest().to_string());
    let history = entries(&registry, "tag history app:live");
    assert_eq!(
        column(&history, "/digest"),
        [&first, "", &first, &second, &first]
    );
    restore(&[&second]).expect_exit(0);
    repository.delete_manifest(&first).expect(202);
    restore(&[]).expect_failure(5, &[&first]);
    assert_eq!(served(), bad.bytes());
}

#[test]
fn a_tag_is_not_restored_to_a_damaged_image() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("app");
    let old = repository.push_image("live", 1);
    let new = repository.push_image("live", 2);
    let layer = fixture::digest(&old.layers[0]);
    let (path, _) = registry
        .digests()
        .into_iter()
        .find(|it| it.1 == layer)
        .unwrap();
    std::fs::remove_file(path).unwrap();
    run_cli(&registry, &["verify"]).expect_exit(8);
    let restore = || run_cli(&registry, &["tag", "restore", "app:live"]);
    let served = || repository.get_manifest("live").expect(200).body;
    restore().expect_failure(5, &["damaged", layer.as_str()]);
    assert_eq!(served(), new.manifest.bytes());
    repository.push_blob(&old.layers[0]);
    restore().expect_exit(0);
    assert_eq!(served(), old.manifest.bytes());
}

#[test]
fn users_and_robot_accounts_are_recorded_but_denied_requests_are_not() {
    let receiver = Receiver::start(200);
    let setup = setup(json!([{ "name": "ci", "url": receiver.url() }]));
    let mut registry =
        Registry::prepare(setup.with("auth", "htpasswd: {realm: test, path: '{folder}/users'}"));
    let users = format!("alice:{}", bcrypt::hash("password", 4).unwrap());
    std::fs::write(registry.directory().join("users"), users).unwrap();
    registry.run();
    let (repository, manifest) = (registry.repository("app"), manifest(""));
    repository.put_manifest("denied", &manifest).expect(401);
    let put = repository
        .request("PUT", "manifests/1")
        .body(manifest.bytes());
    put.header(
        "authorization",
        &format!("Basic {}", BASE64_STANDARD.encode("alice:password")),
    )
    .header("content-type", &manifest.media_type)
    .header("x-forwarded-for", "192.0.2.1")
    .send()
    .expect(201);
    run_cli(&registry, &["robot", "create", "ci", "--grant", "app:pull"]).expect_exit(0);

    assert_eq!(receiver.wait_for(1)[0]["actor"]["name"], "alice");
    let all = entries(&registry, "audit list");
    assert_eq!(
        column(&all, "/action"),
        ["admin.CreateRobot", "manifest.push", "admin.RecordAccess"]
    );
    assert_eq!(
        all[0]["detail"],
        "robot=ci lifetime=7776000s grant=app:pull"
    );
    assert_eq!(entries(&registry, "audit list --user alice"), all[1..2]);
    // No proxy is trusted, so the forwarded address is ignored.
    assert!(column(&all, "/address")[1].starts_with("127.0.0.1:"));
}

#[test]
fn a_restore_moves_a_tag_that_was_created_again_with_the_same_digest() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("app");
    let (good, bad) = (manifest("good"), manifest("bad"));
    repository.put_manifest("live", &good).expect(201);
    repository.put_manifest("live", &bad).expect(201);
    repository.delete_manifest("live").expect(202);
    repository.put_manifest("live", &bad).expect(201);
    run_cli(&registry, &["tag", "restore", "app:live"]).expect_exit(0);
    assert_eq!(
        repository.get_manifest("live").expect(200).body,
        good.bytes()
    );
}

#[test]
fn an_incomplete_index_is_restored_only_by_digest() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("app");
    let child = repository.push_image("amd64", 1).manifest;
    let digest = child.digest().to_string();
    let index = manifest("old").with(
        "manifests",
        json!([{ "mediaType": child.media_type, "digest": digest, "size": child.bytes().len() }]),
    );
    repository.put_manifest("live", &index).expect(201);
    push(&registry, "app", &["live"]);
    let restore = || run_cli(&registry, &["tag", "restore", "app:live"]);
    let served = || repository.get_manifest("live").expect(200).body;
    restore().expect_exit(0);
    assert_eq!(served(), index.bytes());

    push(&registry, "app", &["live"]);
    repository.delete_manifest(&digest).expect(202);
    restore().expect_failure(5, &[&digest]);
    assert_eq!(served(), manifest("live").bytes());
    run_cli(
        &registry,
        &["tag", "restore", "app:live", &index.digest().to_string()],
    )
    .expect_exit(0);
    assert_eq!(served(), index.bytes());
}

#[test]
fn a_dry_run_is_recorded_as_such() {
    let registry = Registry::start(Setup::default());
    run_cli(&registry, &["gc", "run", "--dry-run"]).expect_exit(0);
    let entry = until("the call is recorded", LONG, || {
        entries(&registry, "audit list").pop()
    });
    assert_eq!(entry["detail"], "dry_run=true sweep=false");
}
