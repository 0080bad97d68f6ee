//! Delivery from a cluster.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use roadstead_tests::cli::run_cli_json;
use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait::{LONG, SetOnDrop};
use roadstead_tests::{Client, Group};
use serde_json::json;

use super::scenario::{ENDPOINTS, column, manifest, status};

/// Pushes new tags through each node in turn, and returns those that were acknowledged.
fn push_until(is_over: &AtomicBool, clients: &[Client]) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for number in (0..50_000).take_while(|_| !is_over.load(Ordering::Acquire)) {
        let tag = number.to_string();
        let repository = clients[number % clients.len()].repository("app");
        let manifest = manifest(&tag);
        let request = repository.request("PUT", &format!("manifests/{tag}"));
        let request = request
            .header("content-type", &manifest.media_type)
            .body(manifest.bytes());
        if request.try_send().is_ok_and(|it| it.status == 201) {
            acknowledged.push(tag);
        }
    }
    acknowledged
}

#[test]
fn events_match_the_changes_when_leaders_are_killed() {
    let receiver = Receiver::start(200);
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        node.variable(
            ENDPOINTS,
            &json!([{ "name": "ci", "url": receiver.url() }]).to_string(),
        );
        node.variable("REGISTRY_TAGS_MAXTAGS", "50000");
        node.spawn();
    }
    group.wait_until_ready();
    let clients = [0, 1, 2].map(|node| group.client(node));
    let is_over = AtomicBool::new(false);
    let acknowledged = thread::scope(|scope| {
        let pusher = scope.spawn(|| push_until(&is_over, &clients));
        let over = SetOnDrop(&is_over);
        for _ in 0..3 {
            receiver.wait_for(receiver.events().len() + 10);
            let leader = group.leader();
            group.nodes[leader].kill();
            receiver.wait_for(receiver.events().len() + 10);
            group.nodes[leader].run();
        }
        drop(over);
        pusher.join().unwrap()
    });
    status(&group.nodes[0], "ci", |it| it["backlog"] == 0);

    // A redelivery with another ID or body would appear here twice.
    let delivered = column(&receiver.events(), "/target/tag");
    let log = run_cli_json(&group.nodes[1], &["audit", "list", "--limit", "50000"]);
    let logged = column(log["entries"].as_array().unwrap(), "/tag");
    assert_eq!(delivered, Vec::from_iter(logged.into_iter().rev()));
    let distinct = BTreeSet::from_iter(&delivered);
    assert_eq!(distinct.len(), delivered.len());
    assert!(acknowledged.iter().all(|tag| distinct.contains(tag)));
    assert_eq!(
        clients[2].repository("app").tags("").json()["tags"],
        json!(distinct)
    );
    group.check_convergence(LONG).unwrap();
}
