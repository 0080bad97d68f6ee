//! Webhooks report exceeded quotas and failed replication.

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, fixture};
use serde_json::{Value, json};

use super::replication::rule;
use super::scenario::{apply, private, push, start, tags_until, url, user, webhook, with, write};

fn notices(receiver: &Receiver, action: &str, count: usize) -> Vec<Value> {
    until(&format!("{count} of {action} arrive"), LONG, || {
        let events = receiver
            .events()
            .into_iter()
            .filter(|it| it["action"] == action);
        Some(Vec::from_iter(events)).filter(|it| it.len() >= count)
    })
}

fn apply_policy(registry: &Registry, policy: &str) {
    let file = write(registry, "policy.yml", policy);
    run_cli(registry, &["policy", "apply", &file]).expect_exit(0);
}

fn allowing_loopback() -> Setup {
    private().with("notifications", "allow: {networks: [127.0.0.1]}")
}

#[test]
fn an_exceeded_quota_is_reported_to_those_who_may_know_it() {
    let [global, team, released, asking] = [200; 4].map(Receiver::start);
    let endpoints = json!([
        { "name": "released", "url": released.url() },
        { "name": "asking", "url": asking.url(), "actions": ["quota.exceeded"] },
    ]);
    let registry =
        start(allowing_loopback().with("notifications", &format!("endpoints: {endpoints}")));
    let origin = Registry::start(Setup::default());
    let large = origin.repository("app").push_blob(&[0; 300]);
    apply_policy(
        &registry,
        "quotas: [{prefix: org, size: 200B}, {prefix: org/team/small, size: 100B}]",
    );
    let project = json!({ "kind": "Project", "name": "org/team" });
    let upstream = json!({ "kind": "Upstream", "name": "org/hub", "remoteurl": url(&origin) });
    apply(
        &registry,
        json!([
            project,
            upstream,
            webhook("all", &global),
            webhook("org/team+ci", &team)
        ]),
    );
    let root = user(&registry, "root");
    for name in ["org/team/small", "org/team/large"] {
        let upload = root.repository(name).start_upload();
        upload
            .put(fixture::digest(&[0; 300]).as_str(), &[0; 300])
            .expect(403);
    }
    root.repository("org/hub/app").get_blob(&large).expect(403);
    push(&root, "org/team/app", "last");

    let details = |receiver, count| {
        Vec::from_iter(
            notices(receiver, "quota.exceeded", count)
                .iter()
                .map(|it| it["details"].clone()),
        )
    };
    let own = json!({ "prefix": "org/team/small", "used": 0, "limit": 100, "requested": 300 });
    let above = json!({ "prefix": "org", "used": 0, "limit": 200, "requested": 300 });
    assert_eq!(details(&global, 3), [own.clone(), above.clone(), above]);
    assert_eq!(details(&asking, 3), details(&global, 3));
    assert_eq!(details(&team, 2), [own, Value::Null]);
    assert_eq!(team.events()[0]["actor"]["name"], "root");
    tags_until(&released, "last");
    assert_eq!(released.events().len(), 1);
}

#[test]
fn a_failing_rule_is_reported_once() {
    let (registry, mut mirror) = (
        start(allowing_loopback()),
        Registry::start(Setup::default()),
    );
    let [global, team] = [200; 2].map(Receiver::start);
    apply_policy(&mirror, "immutability: [{repositories: [app], tags: [v1]}]");
    mirror.repository("app").push_image("v1", 1);
    let out = with(&rule("out", "push", &mirror), json!({ "force": true }));
    let project = json!({ "kind": "Project", "name": "app" });
    apply(
        &registry,
        json!([
            project,
            out,
            webhook("all", &global),
            webhook("app+ci", &team)
        ]),
    );
    // The first reconciliation would meet the same failure at the same time.
    until("the rule has run", LONG, || {
        let status = run_cli_json(&registry, &["replication", "status"]);
        (status["rules"][0]["last_success_unix_ms"].as_u64() > Some(0)).then_some(())
    });
    let root = user(&registry, "root");
    push(&root, "app", "v1");
    let notice = notices(&global, "replication.failed", 1).remove(0);
    assert_eq!(
        notice["target"],
        json!({ "repository": "app", "tag": "v1" })
    );
    assert_eq!(notice["details"]["rule"], "out");
    assert!(
        notice["details"]["error"].to_string().contains("immutable"),
        "{notice}"
    );

    run_cli(&registry, &["replication", "run"]).expect_exit(1);
    push(&root, "app", "last");
    for receiver in [&global, &team] {
        tags_until(receiver, "last");
        assert_eq!(notices(receiver, "replication.failed", 1).len(), 1);
    }
    assert_eq!(
        notices(&team, "replication.failed", 1)[0]["details"],
        Value::Null
    );

    mirror.kill();
    push(&root, "app", "unsent");
    let outage = notices(&global, "replication.failed", 2).remove(1);
    assert!(
        outage["details"]["error"]
            .to_string()
            .contains("connection"),
        "{outage}"
    );
}
