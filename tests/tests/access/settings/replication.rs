//! Replication rules that change while a cluster runs, and after a restore.

use roadstead_tests::archive::assert_pulls;
use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::release::{back_up, restore};
use roadstead_tests::wait::LONG;
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::scenario::{
    PASSWORD, REFUSED, apply, cluster, delete, eventually, has, private, push, start, tags_until,
    url, user, webhook, with,
};

pub(super) fn rule(name: &str, direction: &str, remote: &Registry) -> Value {
    json!({
        "kind": "ReplicationRule", "name": name, "direction": direction, "url": url(remote),
        "repositories": ["app"],
    })
}

fn status(registry: &Registry) -> Value {
    run_cli_json(registry, &["replication", "status"])["rules"].take()
}

#[test]
fn a_rule_keeps_its_backlog_across_changes_and_a_killed_leader() {
    let (mut group, mirror) = (cluster(), start(private()));
    let target = user(&mirror, "root");
    let image = group.client(0).repository("app").push_image("before", 1);
    let login = json!({ "username": "root", "password": PASSWORD, "delete": true });
    let out = with(&rule("out", "push", &mirror), login);
    apply(&group.nodes[1], &out);
    push(&group.client(2), "app", "doomed");
    eventually("both tags arrive", || {
        has(&target, "app", "before") && has(&target, "app", "doomed")
    });
    assert_pulls(&target.repository("app"), "before", &image);

    // Only the backlog carries a deletion to the target.
    apply(&group.nodes[2], with(&out, json!({ "password": "wrong" })));
    group
        .client(0)
        .repository("app")
        .delete_manifest("doomed")
        .expect(202);
    eventually("the rule fails", || {
        status(&group.nodes[0])[0]["last_error"] != ""
    });
    let leader = group.leader();
    group.nodes[leader].kill();
    let survivor = group.leader();
    assert!(has(&target, "app", "doomed"));
    apply(&group.nodes[survivor], &out);
    eventually("the deletion arrives", || !has(&target, "app", "doomed"));

    group.nodes[leader].run();
    delete(&group.nodes[leader], "replication", "out");
    push(&group.client(survivor), "app", "unsent");
    assert_eq!(status(&group.nodes[survivor]), json!([]));
    apply(
        &group.nodes[0],
        with(&out, json!({ "name": "other", "tags": ["last"] })),
    );
    push(&group.client(0), "app", "last");
    eventually("the last tag arrives", || has(&target, "app", "last"));
    assert!(!has(&target, "app", "unsent"));
    group.check_convergence(LONG).unwrap();
}

#[test]
fn a_pull_rule_that_starts_to_push_sends_no_earlier_deletion() {
    let (registry, remote) = (start(Setup::default()), Registry::start(Setup::default()));
    push(&remote.client(), "app", "v1");
    apply(&registry, rule("sync", "pull", &remote));
    eventually("the rule has pulled", || {
        status(&registry)[0]["last_success_unix_ms"] != 0
    });
    registry.repository("app").delete_manifest("v1").expect(202);
    apply(
        &registry,
        with(&rule("sync", "push", &remote), json!({ "delete": true })),
    );
    push(&registry.client(), "app", "v2");
    eventually("the backlog is sent", || {
        has(&remote.client(), "app", "v2") && status(&registry)[0]["backlog"] == 0
    });
    assert!(has(&remote.client(), "app", "v1"));
}

#[test]
fn only_the_verified_owner_acts_on_resources() {
    let (mirror, receiver) = (Registry::start(Setup::default()), Receiver::start(200));
    let mut registry = start(Setup::default());
    let pull = with(&rule("in", "pull", &mirror), json!({ "manual": true }));
    apply(
        &registry,
        json!([pull, rule("out", "push", &mirror), webhook("ci", &receiver)]),
    );
    back_up(&registry);
    assert!(registry.stop().success());
    restore(&registry).expect_exit(0);
    registry.run();
    apply(&registry, rule("recent", "push", &mirror));
    push(&registry.client(), "app", "v1");
    run_cli(&registry, &["replication", "run"]).expect_failure(REFUSED, &["roadstead verify"]);
    let tested = run_cli(&registry, &["webhook", "test", "ci"]);
    assert!(tested.stderr.contains("roadstead verify"), "{tested:?}");
    assert!(receiver.deliveries().is_empty());

    run_cli(&registry, &["verify"]).expect_exit(0);
    assert_eq!(tags_until(&receiver, "v1"), ["v1"]);
    let rules = status(&registry);
    let waiting = [0, 1, 2].map(|it| json!([rules[it]["name"], rules[it]["awaits_resume"]]));
    assert_eq!(
        json!(waiting),
        json!([["in", false], ["out", true], ["recent", true]])
    );
    assert_eq!(rules[0]["last_error"], "");
    assert!(!has(&mirror.client(), "app", "v1"));
    run_cli(&registry, &["replication", "resume", "--yes"]).expect_exit(0);
    eventually("the tag arrives", || has(&mirror.client(), "app", "v1"));
}
