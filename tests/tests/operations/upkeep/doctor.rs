//! `roadstead doctor` names each problem, and its bundle has no secrets.

use std::fs;

use roadstead_tests::archive::wait_until_archived;
use roadstead_tests::cli::run_cli;
use roadstead_tests::tls::Authority;
use roadstead_tests::{Group, Registry, Setup, process};
use serde_json::{Value, json};

use super::scenario::{eventually, findings, wait_for_finding};
use crate::operations::administration::remote;
use crate::operations::administration::remote::Operator;

#[test]
fn a_healthy_node_passes_and_warnings_fail_only_with_strict() {
    let registry = Registry::start(Setup::default());
    registry.repository("team/app").push_image("v1", 1);
    let output = run_cli(&registry, &["doctor"]);
    // The disk belongs to the machine that runs the test.
    let checks = "quorum versions drift certificates clocks store blobs archive backlogs access";
    for check in checks.split(' ') {
        assert!(
            output.stdout.contains(&format!("ok       {check}\n")),
            "{output:?}"
        );
    }
    run_cli(&registry, &["gc", "pause"]).expect_exit(0);
    assert_eq!(
        findings(&registry, "backlogs"),
        "warning: garbage collection is paused\n"
    );
    let output = run_cli(&registry, &["doctor", "--strict"]).expect_exit(8);
    assert!(
        output.stdout.contains("remedy: run `roadstead gc resume`"),
        "{output:?}"
    );
}

#[test]
fn a_revocation_in_read_only_mode_is_reported_until_it_is_archived() {
    let mut registry = Registry::start(Setup::default());
    run_cli(&registry, &["robot", "create", "ci", "--grant", "app:pull"]).expect_exit(0);
    wait_until_archived(&registry);
    let writable = fs::read_to_string(registry.config()).unwrap();
    let storage = "storage:\n  maintenance: {readonly: {enabled: true}}\n";
    let read_only = writable.replace("storage:\n", storage);
    registry.write_config(&read_only);
    registry.restart();
    assert_eq!(findings(&registry, "archive"), "");

    run_cli(&registry, &["robot", "delete", "ci"]).expect_exit(0);
    wait_for_finding(&registry, "archive", &["would undo them"]);
    registry.restart();
    wait_for_finding(&registry, "archive", &["would undo them"]);

    registry.write_config(&writable);
    registry.restart();
    wait_until_archived(&registry);
    registry.write_config(&read_only);
    registry.restart();
    assert_eq!(findings(&registry, "archive"), "");
}

#[test]
fn risky_settings_are_reported() {
    let clock = tempfile::NamedTempFile::new().unwrap();
    fs::write(&clock, "-1h").unwrap();
    let authority = Authority::new();
    let access = "rules: [{repositories: ['**'], anonymous: true, actions: [push]}]";
    let mut registry = Registry::start(
        Setup::default()
            .with_tls(&authority, "")
            .with_clock(clock.path())
            .with("archive", "enabled: false")
            .with("scrub", "period: 0s")
            .with("storage", "reserve: 1000TiB")
            .with("access", access)
            .variable("ROADSTEAD_FEATURE_LEVEL", "7"),
    );
    registry.variable("ROADSTEAD_FEATURE_LEVEL", "8");
    registry.restart();
    assert_eq!(findings(&registry, "certificates"), "");
    let expired = authority.issue_until(2020);
    fs::write(authority.file("tls.crt"), expired.certificate).unwrap();
    fs::write(authority.file("tls.key"), expired.key).unwrap();
    for (check, words) in [
        ("versions", ["warning", "feature level is 7"]),
        (
            "certificates",
            ["error", "HTTPS certificate of node 1 has expired"],
        ),
        ("clocks", ["warning", "differs from this machine's"]),
        ("disks", ["error", "refuses pushes"]),
        ("blobs", ["warning", "scrub is disabled"]),
        ("archive", ["warning", "not archived"]),
        ("access", ["warning", "anonymous clients push"]),
    ] {
        wait_for_finding(&registry, check, &words);
    }
}

#[test]
fn drift_and_lost_members_are_reported_with_or_without_a_quorum() {
    let mut group = Group::prepare(3);
    group.nodes[0].variable("REGISTRY_SCRUB_PERIOD", "100h");
    group.nodes.iter_mut().for_each(Registry::spawn);
    group.wait_until_ready();
    wait_for_finding(&group.nodes[1], "drift", &["warning", "scrub.period"]);
    eventually("all nodes vote", || {
        findings(&group.nodes[1], "quorum").is_empty()
    });
    assert_eq!(findings(&group.nodes[1], "clocks"), "");
    let lost = format!(
        "node {} at {} is unreachable",
        group.id(2),
        group.address(2)
    );
    group.nodes[2].kill();
    wait_for_finding(&group.nodes[1], "quorum", &["error", &lost]);
    group.nodes[0].kill();
    let survivor = &group.nodes[1];
    wait_for_finding(survivor, "quorum", &["error", "no quorum; 1 of 3"]);
    wait_for_finding(
        survivor,
        "backlogs",
        &["cannot check replication", "no quorum"],
    );
    run_cli(&group.nodes[0], &["doctor"]).expect_failure(6, &["cannot connect"]);
}

#[test]
fn a_failing_health_check_is_reported_until_it_passes() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_owned();
    file.close().unwrap();
    let check = format!("file: [{{file: '{}', interval: 100ms}}]", path.display());
    let registry = Registry::start(Setup::default().with("health", &check));
    assert_eq!(findings(&registry, "quorum"), "");
    fs::write(&path, "").unwrap();
    let words = ["warning", "node 1 is not ready: a health check is failing"];
    wait_for_finding(&registry, "quorum", &words);
    fs::remove_file(&path).unwrap();
    eventually("the check passes", || {
        findings(&registry, "quorum").is_empty()
    });
}

#[test]
fn a_restarted_member_is_reported_until_it_serves() {
    let mut group = Group::prepare(3);
    group.nodes.iter_mut().for_each(Registry::spawn);
    group.wait_until_ready();
    group.nodes[2].kill();
    group.nodes[2].spawn();
    eventually("all members are ready", || {
        findings(&group.nodes[1], "quorum").is_empty()
    });
    group.nodes[2].client().get("/v2/").expect(200);
}

#[test]
fn the_bundle_has_the_findings_and_no_secrets() {
    let closed = format!("127.0.0.1:{}", process::free_port());
    let endpoints = json!([{
        "name": "chat",
        "url": format!("http://{closed}/hooks/hunter2?token=hunter2"),
        "headers": { "Authorization": ["Bearer hunter2"] },
    }]);
    let rules = json!([{
        "name": "dr",
        "direction": "push",
        "url": format!("http://{closed}"),
        "repositories": ["**"],
        "username": "mirror",
        "password": "hunter2",
    }]);
    let registry = Registry::start(
        Setup::default()
            .with("http", "secret: hunter2")
            .variable("REGISTRY_NOTIFICATIONS_ENDPOINTS", &endpoints.to_string())
            .variable("REGISTRY_REPLICATION_RULES", &rules.to_string()),
    );
    registry.repository("team/app").push_image("v1", 1);
    wait_for_finding(&registry, "backlogs", &["webhook `chat`"]);
    wait_for_finding(&registry, "backlogs", &["replication rule `dr`"]);

    let path = registry.directory().join("my bundle.json");
    run_cli(&registry, &["doctor", "--bundle", path.to_str().unwrap()]);
    let text = fs::read_to_string(&path).unwrap();
    assert!(!text.contains("hunter2"), "{text}");
    assert!(text.contains("roadstead_scrub_overdue_seconds 0"), "{text}");
    let bundle: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(bundle["cluster"]["has_quorum"], true);
    assert_eq!(bundle["webhooks"][0]["name"], "chat");
    assert_eq!(bundle["replication"][0]["url"], format!("http://{closed}"));
    assert!(bundle["doctor"]["warnings"].as_u64() >= Some(2), "{text}");

    let path = path.join("below-a-file");
    let failed = run_cli(&registry, &["doctor", "--bundle", path.to_str().unwrap()]);
    assert!(failed.expect_exit(1).stderr.contains("cannot write"));
}

#[test]
fn the_certificate_of_the_load_balancer_is_checked() {
    let ca = Authority::new();
    let (balancer_port, files) = (process::free_port(), tempfile::tempdir().unwrap());
    let mut registry = remote::start(&ca, "");
    assert!(registry.stop().success());
    registry.variable(
        "REGISTRY_HTTP_HOST",
        &format!("https://127.0.0.1:{balancer_port}"),
    );
    registry.run();
    let operator = Operator::logged_in(&registry, &ca, "ada");
    let [certificate, key] = ["crt", "key"].map(|it| files.path().join(it));
    for (year, expected) in [(2020, "error"), (2100, "ok")] {
        let issued = ca.issue_until(year);
        fs::write(&certificate, issued.certificate).unwrap();
        fs::write(&key, issued.key).unwrap();
        // Any server that terminates TLS will do.
        let mut balancer = Registry::prepare(Setup::default());
        balancer.variable("REGISTRY_HTTP_ADDR", &format!("127.0.0.1:{balancer_port}"));
        balancer.variable(
            "REGISTRY_HTTP_TLS_CERTIFICATE",
            certificate.to_str().unwrap(),
        );
        balancer.variable("REGISTRY_HTTP_TLS_KEY", key.to_str().unwrap());
        balancer.spawn();
        balancer.wait_for_log(&["listening on https://"]);
        let report = operator.run("doctor").stdout;
        assert!(
            report.contains(&format!("{expected:<8} certificates")),
            "{report}"
        );
        assert_eq!(
            report.contains("the certificate at https://127.0.0.1:"),
            year == 2020,
            "{report}"
        );
    }
}
