//! Webhooks that change while a cluster runs.

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait::LONG;
use roadstead_tests::{Registry, Setup, process};
use serde_json::json;

use super::scenario::{
    apply, cluster, delete, deliveries, eventually, fails_with, push, tags_until, webhook, with,
};

#[test]
fn a_webhook_receives_exactly_the_events_of_its_lifetime() {
    let (group, first, second) = (cluster(), Receiver::start(200), Receiver::start(200));
    push(&group.client(0), "app", "before");
    apply(&group.nodes[1], webhook("ci", &first));
    push(&group.client(2), "app", "created");
    assert_eq!(tags_until(&first, "created"), ["created"]);
    deliveries(&group.nodes[0], "ci", |it| it[0]["tag"] == "created");

    apply(&group.nodes[2], webhook("ci", &second));
    push(&group.client(0), "app", "moved");
    assert_eq!(tags_until(&second, "moved"), ["moved"]);

    apply(
        &group.nodes[0],
        with(&webhook("ci", &second), json!({ "disabled": true })),
    );
    push(&group.client(0), "app", "discarded");
    delete(&group.nodes[1], "webhook", "ci");
    let status = run_cli_json(&group.nodes[2], &["webhook", "status"]);
    assert_eq!(status["endpoints"], json!([]));
    push(&group.client(1), "app", "deleted");

    apply(&group.nodes[0], webhook("ci", &second));
    push(&group.client(1), "app", "again");
    assert_eq!(tags_until(&second, "again"), ["moved", "again"]);
    assert_eq!(first.events().len(), 1);
    let listed = deliveries(&group.nodes[2], "ci", |it| it[0]["tag"] == "again");
    assert_eq!(listed.as_array().unwrap().len(), 1);

    // Every node sends its own pulls.
    apply(
        &group.nodes[0],
        with(&webhook("pulls", &first), json!({ "ignore": null })),
    );
    for node in 0..3 {
        group
            .client(node)
            .repository("app")
            .get_manifest("before")
            .expect(200);
    }
    eventually("three pulls arrive", || {
        first
            .events()
            .iter()
            .filter(|it| it["action"] == "pull")
            .count()
            == 3
    });
    group.check_convergence(LONG).unwrap();
}

#[test]
fn a_backlog_survives_changes_and_a_killed_leader() {
    let (mut group, receiver) = (cluster(), Receiver::start(503));
    let hook = with(
        &webhook("ci", &receiver),
        json!({ "headers": { "X-Token": ["t0ken"] } }),
    );
    apply(&group.nodes[0], &hook);
    let tags = Vec::from_iter((0..25).map(|it| it.to_string()));
    for tag in &tags[..10] {
        push(&group.client(1), "app", tag);
    }
    fails_with(&group.nodes[2], "ci", "503");
    deliveries(&group.nodes[2], "ci", |it| {
        it[0]["attempts"].as_u64() > Some(1) && it[1].is_null()
    });
    apply(&group.nodes[0], with(&hook, json!({ "disabled": true })));
    let leader = group.leader();
    group.nodes[leader].kill();
    let survivor = (leader + 1) % 3;
    group.leader();
    for tag in &tags[10..] {
        push(&group.client(survivor), "app", tag);
    }
    receiver.respond_with(200);
    let enabled = with(&hook, json!({ "disabled": false }));
    apply(&group.nodes[survivor], enabled);
    assert_eq!(tags_until(&receiver, "24"), tags);
    assert!(
        receiver
            .deliveries()
            .iter()
            .all(|it| it.headers["x-token"] == "t0ken")
    );

    group.nodes[leader].run();
    let listed = deliveries(&group.nodes[leader], "ci", |it| it[0]["tag"] == "24");
    assert_eq!(listed.as_array().unwrap().len(), 20);
    assert_eq!(
        (&listed[19]["tag"], &listed[19]["status"]),
        (&json!("5"), &json!(200))
    );
    run_cli(&group.nodes[leader], &["webhook", "test", "ci"]).expect_exit(0);
    deliveries(&group.nodes[survivor], "ci", |it| it[0]["action"] == "test");
    group.check_convergence(LONG).unwrap();
}

#[test]
fn the_offline_garbage_collector_sends_nothing() {
    let (mut registry, receiver) = (Registry::start(Setup::default()), Receiver::start(503));
    let keys = json!({ "threshold": 1, "backoff": "1h" });
    apply(&registry, with(&webhook("ci", &receiver), keys));
    registry.repository("app").push_blob(b"garbage");
    fails_with(&registry, "ci", "503");
    assert!(registry.stop().success());
    let mut command = process::command();
    command.arg("garbage-collect").arg(registry.config());
    command.env("REGISTRY_CLUSTER_ADMIN_ADDR", "127.0.0.1:0");
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(receiver.deliveries().len(), 1);
}
