//! What webhooks and replication rules cost while the events are not for them.

use roadstead_tests::cli::run_cli_json;
use roadstead_tests::receiver::Receiver;
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::scenario::{
    apply, eventually, has, private, push, start, tags_until, url, user, webhook, with,
};

const CONSUMERS: u64 = 40;
const PUSHES: u64 = 20;

fn start_private() -> Registry {
    start(private().variable("REGISTRY_NOTIFICATIONS_ALLOW_NETWORKS", "[127.0.0.1]"))
}

fn commits(registry: &Registry) -> u64 {
    let status = run_cli_json(registry, &["cluster", "status"]);
    let index = status["members"][0]["status"]["last_log_index"].as_u64();
    index.expect("a log index")
}

/// Waits until every consumer in the `list` of a command's status satisfies a condition.
fn wait_for_all(registry: &Registry, (command, list): (&str, &str), holds: fn(&Value) -> bool) {
    eventually("every consumer has caught up", || {
        let status = run_cli_json(registry, &[command, "status"]);
        let consumers = status[list].as_array().expect("a list");
        consumers.len() as u64 == CONSUMERS && consumers.iter().all(holds)
    });
}

/// Returns the commits, besides those of the pushes, until every cursor has passed these pushes.
fn cost_of_unrelated_pushes(registry: &Registry, consumers: (&str, &str)) -> u64 {
    wait_for_all(registry, consumers, |it| it["backlog"] == 0);
    let before = commits(registry);
    for tag in 0..PUSHES {
        push(&user(registry, "root"), "other", &tag.to_string());
    }
    wait_for_all(registry, consumers, |it| it["backlog"] == 0);
    commits(registry) - before - PUSHES
}

#[test]
fn silent_webhooks_share_their_commits_and_miss_no_event() {
    let (registry, receiver) = (start_private(), Receiver::start(200));
    let mut documents = Vec::new();
    for number in 0..CONSUMERS / 2 {
        let name = format!("p{number}");
        documents.extend([
            json!({ "kind": "Project", "name": name }),
            webhook(&format!("{name}+ci"), &receiver),
            with(
                &webhook(&name, &receiver),
                json!({ "repositories": ["none"] }),
            ),
        ]);
    }
    apply(&registry, json!(documents));
    let before = commits(&registry) + PUSHES;
    for tag in 0..PUSHES {
        push(&user(&registry, "root"), "other", &tag.to_string());
    }
    // No event waits for them, although their cursors have not been saved yet.
    let status = run_cli_json(&registry, &["webhook", "status"]);
    let endpoints = status["endpoints"].as_array().expect("a list");
    assert_eq!(endpoints.len() as u64, CONSUMERS);
    assert!(endpoints.iter().all(|it| it["backlog"] == 0), "{status}");
    eventually("the cursors are saved", || commits(&registry) > before);
    let cost = commits(&registry) - before;
    assert!(cost < CONSUMERS, "{cost}");

    let tags = Vec::from_iter((0..PUSHES).map(|it| it.to_string()));
    for tag in &tags {
        push(&user(&registry, "root"), "p7/app", tag);
        push(&user(&registry, "root"), "other", "between");
    }
    assert_eq!(tags_until(&receiver, &tags[tags.len() - 1]), tags);
}

#[test]
fn rules_share_the_commits_for_pushes_that_they_do_not_select() {
    let (registry, remote) = (start_private(), Registry::start(Setup::default()));
    let rules = (0..CONSUMERS).map(|number| {
        json!({
            "kind": "ReplicationRule", "name": format!("r{number}"), "direction": "push",
            "url": url(&remote), "repositories": [format!("r{number}")],
        })
    });
    apply(&registry, json!(Vec::from_iter(rules)));
    let consumers = ("replication", "rules");
    wait_for_all(&registry, consumers, |it| it["last_success_unix_ms"] != 0);
    let cost = cost_of_unrelated_pushes(&registry, consumers);
    assert!(cost < CONSUMERS, "{cost}");

    push(&user(&registry, "root"), "r7", "v1");
    eventually("the tag arrives", || has(&remote.client(), "r7", "v1"));
}
