//! Delivery from a single node.

use std::net::TcpListener;
use std::time::Duration;

use aws_lc_rs::hmac;
use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, fixture};
use serde_json::json;

use super::scenario::{ENDPOINTS, column, has_metric, last_error, push, setup, status};

#[test]
fn requests_have_the_configured_headers_and_a_signature() {
    let receiver = Receiver::start(200);
    let registry = Registry::start(setup(json!([{
        "name": "ci", "url": receiver.url(), "timeout": "30s",
        "secret": "key", "headers": { "Authorization": ["Bearer token"] },
    }])));
    let path = format!("blobs/uploads/?digest={}", fixture::digest(b"blob"));
    let request = registry.repository("app").request("POST", &path);
    request
        .header("user-agent", &"a".repeat(2_000))
        .body("blob")
        .send()
        .expect(201);
    assert_eq!(
        receiver.wait_for(1)[0]["request"]["useragent"],
        "a".repeat(512)
    );
    let delivery = &receiver.deliveries()[0];
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"key"), &delivery.body);
    let hex: String = tag.as_ref().iter().map(|it| format!("{it:02x}")).collect();
    assert_eq!(
        delivery.headers["x-roadstead-signature-256"],
        format!("sha256={hex}")
    );
    assert_eq!(delivery.headers["authorization"], "Bearer token");
    has_metric(
        &registry,
        r#"registry_notifications_events_total{endpoint="ci",type="Successes"} 1"#,
    );
    has_metric(
        &registry,
        r#"registry_notifications_status_total{endpoint="ci",code="200 OK"} 1"#,
    );

    run_cli(&registry, &["webhook", "test", "ci"]).expect_exit(0);
    assert_eq!(receiver.events()[1]["action"], "test");
    run_cli(&registry, &["webhook", "test", "other"]).expect_failure(5, &["other"]);
}

#[test]
fn filters_exclude_actions_media_types_and_repositories() {
    let receiver = Receiver::start(200);
    let registry = Registry::start(setup(json!([{
        "name": "ci", "url": receiver.url(), "repositories": ["prod/**"],
        "ignoredmediatypes": ["application/octet-stream"],
        "ignore": { "actions": ["delete"], "repositories": ["prod/tmp"] },
    }, {
        "name": "off", "url": receiver.url(), "disabled": true,
    }])));
    push(&registry, "dev/app", &["other"]);
    push(&registry, "prod/tmp", &["ignored"]);
    let repository = registry.repository("prod/a/b");
    repository.push_image("first", 1);
    repository.delete_manifest("first").expect(202);
    push(&registry, "prod/app", &["last"]);
    status(&registry, "ci", |it| it["backlog"] == 0);
    assert_eq!(column(&receiver.events(), "/target/tag"), ["first", "last"]);
}

#[test]
fn the_backlog_survives_a_crash_and_a_run_without_the_endpoint() {
    let receiver = Receiver::start(503);
    let endpoints = json!([{ "name": "ci", "url": receiver.url(), "timeout": "30s" }]);
    let mut registry = Registry::start(setup(endpoints.clone()));
    push(&registry, "app", &["1", "2"]);
    assert!(last_error(&registry, "ci").contains("503"));
    has_metric(
        &registry,
        r#"registry_notifications_pending_total{endpoint="ci"} 2"#,
    );
    registry.kill();
    registry.variable(ENDPOINTS, "[]");
    registry.run();
    push(&registry, "app", &["3"]);
    status(&registry, "ci", |it| {
        it["is_configured"] == false && it["backlog"] == 3
    });

    receiver.respond_with(200);
    registry.variable(ENDPOINTS, &endpoints.to_string());
    registry.restart();
    let events = receiver.wait_for(3);
    assert_eq!(column(&events, "/target/tag"), ["1", "2", "3"]);
    assert_eq!(events[0], receiver.deliveries()[0].event);
    status(&registry, "ci", |it| {
        it["last_error"] == "" && it["backlog"] == 0
    });
}

#[test]
fn a_stalled_endpoint_blocks_nothing_and_its_pull_queue_is_bounded() {
    let stalled = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", stalled.local_addr().unwrap());
    let receiver = Receiver::start(200);
    let registry = Registry::start(setup(json!([
        { "name": "stalled", "url": url, "timeout": "1h" },
        { "name": "ci", "url": receiver.url(), "ignore": { "actions": ["pull"] } },
    ])));
    push(&registry, "app", &["1"]);
    let repository = registry.client().with_keep_alive().repository("app");
    // One is in flight, 1024 wait, and 5 are dropped.
    for _ in 0..1_030 {
        repository.head_manifest("1").expect(200);
    }
    push(&registry, "app", &["2"]);
    assert_eq!(column(&receiver.wait_for(2), "/target/tag"), ["1", "2"]);
    has_metric(
        &registry,
        r#"roadstead_notifications_dropped_total{endpoint="stalled",queue="pull"} 5"#,
    );
    status(&registry, "stalled", |it| it["backlog"] == 2);
}

#[test]
fn a_full_log_drops_and_counts_the_oldest_events() {
    let receiver = Receiver::start(500);
    let setup = setup(json!([{ "name": "ci", "url": receiver.url() }]));
    let mut registry = Registry::start(setup.with("audit", "maxentries: 2"));
    push(&registry, "app", &["1", "2", "3", "4", "5"]);
    has_metric(
        &registry,
        r#"roadstead_notifications_dropped_total{endpoint="ci",queue="log"} 3"#,
    );
    registry.restart();
    receiver.respond_with(200);
    assert_eq!(column(&receiver.wait_for(2), "/target/tag"), ["4", "5"]);
}

#[test]
fn skip_discards_one_event_or_a_former_endpoint() {
    let receiver = Receiver::start(400);
    let mut registry = Registry::start(setup(json!([{ "name": "ci", "url": receiver.url() }])));
    push(&registry, "app", &["rejected", "next"]);
    assert_eq!(
        run_cli_json(&registry, &["webhook", "skip", "ci"])["skipped"],
        1
    );
    last_error(&registry, "ci");
    receiver.respond_with(200);
    assert_eq!(column(&receiver.wait_for(1), "/target/tag"), ["next"]);

    registry.variable(ENDPOINTS, "[]");
    registry.restart();
    run_cli(&registry, &["webhook", "skip", "ci", "--all"]).expect_exit(0);
    assert_eq!(
        run_cli_json(&registry, &["webhook", "status"])["endpoints"],
        json!([])
    );
}

#[test]
fn a_delivery_error_contains_no_secret() {
    let stalled = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!(
        "http://user:hunter2@{}/hunter2?hunter2",
        stalled.local_addr().unwrap()
    );
    let setup = setup(json!([{
        "name": "ci", "url": url, "timeout": "50ms",
        "secret": "hunter2", "headers": { "X-Token": ["hunter2"] },
    }]));
    let registry = Registry::start(setup.with("log", "level: debug"));
    push(&registry, "app", &["1"]);
    let error = last_error(&registry, "ci");
    assert!(error.contains("timed out"), "{error}");
    let test = run_cli(&registry, &["webhook", "test", "ci"]).expect_exit(1);
    registry.wait_for_log(&["webhook delivery failed"]);
    for text in [
        error,
        test.stderr,
        registry.stderr(),
        registry.settled_metrics(),
    ] {
        assert!(!text.contains("hunter2"), "{text}");
    }
}

#[test]
fn invalid_endpoints_are_reported_without_their_secrets() {
    let receiver = Receiver::start(200);
    let valid = json!({ "name": "ci", "url": receiver.url() });
    for (key, value, words) in [
        ("name", json!(null), "[1].name"),
        ("name", json!("ci"), "already used"),
        ("url", json!("hunter2"), "[1].url"),
        ("headers", json!("hunter2"), "[1].headers"),
        ("headers", json!({ "Secret": "hunter2" }), "headers.Secret"),
        ("ignore", json!({ "actions": ["pul"] }), "\"pul\""),
        ("repositories", json!(["a["]), "[1].repositories"),
    ] {
        let mut invalid = valid.clone();
        invalid[key] = value;
        let ended = Registry::prepare(setup(json!([valid, invalid]))).run_until_exit();
        ended.expect_failure(&[words]);
        assert!(!ended.stderr.contains("hunter2"), "{}", ended.stderr);
    }
}

#[test]
fn skip_does_not_count_filtered_entries() {
    let receiver = Receiver::start(400);
    let mut registry = Registry::start(setup(json!([{
        "name": "ci", "url": receiver.url(), "repositories": ["app"],
        "threshold": 1, "backoff": "1h", "timeout": "30s",
    }])));
    for tag in ["1", "2", "3"] {
        push(&registry, "app", &[tag]);
        push(&registry, "filtered", &[tag]);
    }
    last_error(&registry, "ci");
    status(&registry, "ci", |it| it["backlog"] == 3);
    for _ in 0..2 {
        run_cli(&registry, &["webhook", "skip", "ci"]).expect_exit(0);
    }
    receiver.respond_with(200);
    registry.restart();
    assert_eq!(column(&receiver.wait_for(1), "/target/tag"), ["3"]);
}

#[test]
fn an_empty_secret_does_not_turn_signing_off() {
    let receiver = Receiver::start(200);
    let mut registry = Registry::prepare(setup(json!([{ "name": "ci", "url": receiver.url() }])));
    for secret in ["", "null"] {
        registry.variable("REGISTRY_NOTIFICATIONS_ENDPOINTS_0_SECRET", secret);
        let ended = registry.run_until_exit();
        ended.expect_failure(&["[0].secret has no value"]);
    }
}

/// Waits for `count` requests, and returns the times between them.
fn gaps(receiver: &Receiver, count: usize) -> Vec<Duration> {
    let deliveries = until("the requests arrive", LONG, || {
        Some(receiver.deliveries()).filter(|it| it.len() >= count)
    });
    Vec::from_iter(deliveries.windows(2).map(|pair| pair[1].at - pair[0].at))
}

#[test]
fn a_receiver_gets_the_pause_that_it_asks_for_and_loses_no_event() {
    let [busy, gone, chat] = [429, 410, 200].map(Receiver::start);
    busy.ask_to_wait(2);
    let registry = Registry::start(setup(json!([
        { "name": "busy", "url": busy.url(), "format": "harbor", "backoff": "10ms" },
        { "name": "gone", "url": gone.url(), "format": "harbor", "backoff": "10ms" },
        { "name": "chat", "url": chat.url(), "format": "slack" },
    ])));
    push(&registry, "app", &["a", "b", "c"]);
    for (receiver, least) in [(&busy, [2, 2]), (&gone, [1, 2]), (&chat, [1, 1])] {
        let gaps = gaps(receiver, 3);
        let mut pairs = gaps.iter().zip(least);
        assert!(pairs.all(|(gap, least)| gap.as_secs() >= least), "{gaps:?}");
    }
    status(&registry, "busy", |it| {
        it["backlog"] == 3
            && it["last_error"]
                .as_str()
                .is_some_and(|it| it.contains("429"))
    });
    busy.respond_with(200);
    status(&registry, "busy", |it| it["backlog"] == 0);
    let accepted = busy.deliveries().into_iter().filter(|it| it.status == 200);
    assert_eq!(accepted.count(), 3);
}
