//! `cluster.autoreplace`.

use std::fs;
use std::time::{Duration, Instant};

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::process::free_port;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Setup};
use rustix::process::Signal;

fn start(count: usize, silence: &str) -> Group {
    let lines = format!("autoreplace: {silence}\ndrain:\n  notice: 0s");
    let mut group = Group::prepare_with(count, |_| lines);
    group.nodes.iter_mut().for_each(Registry::spawn);
    group.wait_until_ready();
    group
}

fn wipe(node: &mut Registry) {
    node.kill();
    fs::remove_dir_all(node.directory().join("metadata")).expect("the data directory exists");
}

fn edit(node: &Registry, old: &str, new: &str) {
    let text = fs::read_to_string(node.config()).expect("the configuration exists");
    assert!(text.contains(old), "{text}");
    node.write_config(&text.replace(old, new));
}

fn voters(via: &Registry) -> Vec<String> {
    let status = run_cli_json(via, &["cluster", "status"]);
    let members = status["members"].as_array().into_iter().flatten();
    let voters = members.filter(|it| it["is_voter"] == true);
    voters.map(|it| it["node"].to_string()).collect()
}

/// Starts a node again and again until it logs `reason`, which it does only once per start.
fn wait_for_reason(node: &mut Registry, reason: &str) {
    until(reason, LONG, || {
        node.kill();
        node.spawn();
        let line = node.wait_for_log(&["waiting for the cluster"]);
        line.contains(reason).then_some(())
    });
}

#[test]
fn empty_node_replaces_the_leader_after_its_silence() {
    let mut group = start(3, "2s");
    group.client(0).repository("a/b").push_image("t", 1);
    let lost = group.leader();
    let (old, killed) = (group.id(lost), Instant::now());
    wipe(&mut group.nodes[lost]);
    group.nodes[lost].run();
    assert!(killed.elapsed() >= Duration::from_secs(2));
    let voters = voters(&group.nodes[lost]);
    assert_eq!(voters.len(), 3);
    assert!(voters.contains(&"4".to_owned()) && !voters.contains(&old));
    let there = group.client(lost).repository("a/b");
    there.get_manifest("t").expect(200);
    there.push_image("u", 2);
}

#[test]
fn empty_node_waits_for_the_configured_silence() {
    let mut group = start(3, "1h");
    wipe(&mut group.nodes[2]);
    wait_for_reason(&mut group.nodes[2], "replaces it after 3600s");
    assert_eq!(voters(&group.nodes[0]), ["1", "2", "3"]);
    for node in &group.nodes[..2] {
        edit(node, "autoreplace: 1h", "autoreplace: 1s");
        node.signal(Signal::HUP);
    }
    group.wait_until_ready();
    assert_eq!(group.id(2), "4");
}

#[test]
fn node_that_only_claims_the_address_replaces_nobody() {
    let mut group = start(3, "1s");
    let listen = format!("listen: {}", group.address(2));
    let elsewhere = format!(
        "listen: 127.0.0.1:{}\n  advertise: {}",
        free_port(),
        group.address(2)
    );
    wipe(&mut group.nodes[2]);
    edit(&group.nodes[2], &listen, &elsewhere);
    wait_for_reason(&mut group.nodes[2], "does not reach this node");
    assert_eq!(voters(&group.nodes[0]), ["1", "2", "3"]);
}

#[test]
fn next_replacement_waits_until_the_learner_is_gone_or_votes() {
    let mut group = start(3, "1s");
    // A node with the wrong store is admitted, but exits before it becomes a voter.
    let stray = group.add();
    stray.variable("REGISTRY_STORAGE", "inmemory");
    assert!(!stray.run_until_exit().status.success());
    wipe(&mut group.nodes[2]);
    let reason = format!("node 4 at {} must become a voter", group.address(3));
    wait_for_reason(&mut group.nodes[2], &reason);
    assert_eq!(voters(&group.nodes[0]), ["1", "2", "3"]);
    run_cli(&group.nodes[0], &["cluster", "remove", "4"]).expect_exit(0);
    group.wait_until_ready();
    assert_eq!(group.id(2), "5");
}

#[test]
fn silence_below_a_second_is_refused() {
    let setup = Setup::default().with("cluster", "autoreplace: 300");
    let exited = Registry::prepare(setup).run_until_exit();
    assert_eq!(exited.status.code(), Some(3));
    assert!(exited.stderr.contains("at least 1s"), "{}", exited.stderr);
}
