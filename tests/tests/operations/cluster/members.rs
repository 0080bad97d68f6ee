//! Cluster membership, and the CLI commands that change it.

use std::time::{Duration, Instant};

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, fixture};
use serde_json::Value;

/// Returns the members as reported by one node.
fn members(group: &Group, via: usize) -> Vec<Value> {
    let status = run_cli_json(&group.nodes[via], &["cluster", "status"]);
    status["members"].as_array().expect("members").clone()
}

fn assert_has_tag(group: &Group, node: usize, tag: &str) {
    let there = group.client(node).repository("a/b");
    there.get_manifest(tag).expect(200);
}

#[test]
fn status_shows_every_member_and_works_without_a_quorum() {
    let mut group = Group::start(3);
    let status = run_cli_json(&group.nodes[1], &["cluster", "status"]);
    assert_eq!(status["name"], "test");
    assert_eq!(status["has_quorum"], true);
    let roles: Vec<_> = members(&group, 1)
        .iter()
        .map(|member| member["status"]["role"].to_string())
        .collect();
    let leaders = roles.iter().filter(|role| *role == "\"leader\"").count();
    assert_eq!((roles.len(), leaders), (3, 1), "{roles:?}");
    group.nodes[0].kill();
    group.nodes[2].kill();
    let shown = run_cli(&group.nodes[1], &["cluster", "status"]).expect_exit(0);
    for words in ["no: 1 of 3 voters reachable", "unreachable"] {
        assert!(shown.stdout.contains(words), "{words}: {}", shown.stdout);
    }
    let ready = group.client(1).request("GET", "/readyz").send();
    assert_eq!(ready.status, 503, "{ready}");
}

#[test]
fn lost_node_is_replaced_at_the_same_address() {
    let mut group = Group::start(3);
    group.client(0).repository("a/b").push_image("t", 1);
    let lost = group.id(2);
    group.nodes[2].kill();
    let removed = run_cli(&group.nodes[0], &["cluster", "remove", &lost]).expect_exit(0);
    assert!(removed.stdout.contains("removed"), "{removed:?}");
    // Removal is idempotent.
    run_cli(&group.nodes[1], &["cluster", "remove", &lost]).expect_exit(0);
    assert_eq!(members(&group, 0).len(), 2);
    group.replace(2).run();
    assert_has_tag(&group, 2, "t");
    assert_ne!(group.id(2), lost, "ids are never used again");
    group.client(2).repository("a/b").push_image("u", 2);
    assert_has_tag(&group, 0, "u");
}

#[test]
fn removed_node_stops_and_does_not_come_back() {
    let mut group = Group::start(3);
    let removed = group.id(1);
    run_cli(&group.nodes[0], &["cluster", "remove", &removed]).expect_exit(0);
    let node = &mut group.nodes[1];
    assert!(!node.wait_for_exit().success(), "it was told to go");
    assert!(node.logs().contains("was removed from its cluster"));
    let again = node.run_until_exit();
    assert_eq!(again.status.code(), Some(3), "units restart other codes");
    assert!(again.stderr.contains("was removed"), "{}", again.stderr);
    group.client(0).repository("a/b").push_image("t", 1);
    assert_has_tag(&group, 2, "t");
}

#[test]
fn leader_is_removed_while_clients_push() {
    let group = Group::start(3);
    let leader = group.leader();
    let others: Vec<_> = (0..3).filter(|node| *node != leader).collect();
    let gone = group.id(leader);
    std::thread::scope(|scope| {
        let pushing = scope.spawn(|| {
            for number in 0..20 {
                let there = group.client(others[number % 2]).repository("a/b");
                there.push_image(&format!("t{number}"), number as u64);
            }
        });
        run_cli(&group.nodes[others[0]], &["cluster", "remove", &gone]).expect_exit(0);
        pushing.join().expect("every push succeeds");
    });
    for number in 0..20 {
        assert_has_tag(&group, others[0], &format!("t{number}"));
    }
}

#[test]
fn removal_that_would_lose_the_quorum_is_refused() {
    let mut group = Group::start(3);
    let (alive, dead) = (group.id(1), group.name(2));
    group.nodes[2].kill();
    let refused = run_cli(&group.nodes[0], &["cluster", "remove", &alive]);
    refused.expect_failure(7, &[&format!("unreachable: {dead}")]);
    group.client(1).repository("a/b").push_image("t", 1);
    let unknown = run_cli(&group.nodes[0], &["cluster", "remove", "99"]);
    unknown.expect_failure(5, &["no member has ID 99"]);
    let words = run_cli(&group.nodes[0], &["cluster", "remove", "nonsense"]);
    words.expect_failure(2, &["no member has the ID or address"]);
}

#[test]
fn commands_that_need_a_quorum_explain_how_to_recover() {
    let mut group = Group::start(3);
    let lost = group.id(2);
    group.nodes[1].kill();
    group.nodes[2].kill();
    let file = group.directory().join("backup").display().to_string();
    for command in [["cluster", "backup", &file], ["cluster", "remove", &lost]] {
        run_cli(&group.nodes[0], &command)
            .expect_failure(1, &["no quorum", "roadstead cluster restore"]);
    }
}

#[test]
fn last_voter_cannot_be_removed() {
    let group = Group::start(1);
    let refused = run_cli(&group.nodes[0], &["cluster", "remove", "1"]);
    refused.expect_failure(7, &["the only voter"]);
}

#[test]
fn leadership_is_transferred_on_request() {
    let group = Group::start(3);
    let before = group.leader();
    let next = (before + 1) % 3;
    let to = group.id(next);
    let output = run_cli_json(&group.nodes[before], &["cluster", "transfer", &to]);
    assert_eq!(output["leader"].to_string(), to);
    until("its own metrics say so", LONG, || {
        (group.leader() == next).then_some(())
    });
    // Without a target, the node with the least lag is chosen. The request goes to a follower.
    let output = run_cli_json(&group.nodes[before], &["cluster", "transfer"]);
    assert_ne!(output["leader"].to_string(), to);
    group.client(0).repository("a/b").push_image("t", 1);
}

/// Tests `ALIVE_TIME` and `TRANSFER_TIME`: a node that has just failed still counts as alive.
#[test]
fn leadership_is_not_transferred_to_a_node_that_just_failed() {
    let mut group = Group::start(3);
    let leader = group.leader();
    let lost = (leader + 1) % 3;
    let to = group.id(lost);
    group.nodes[lost].kill();
    let began = Instant::now();
    let refused = run_cli(&group.nodes[leader], &["cluster", "transfer", &to]);
    // Another node may have become the leader in the meantime.
    refused.expect_failure(7, &[&format!("node {to}")]);
    assert!(began.elapsed() < Duration::from_secs(15), "{began:?}");
    group.client(leader).repository("a/b").push_image("t", 1);
}

#[test]
fn drained_node_transfers_leadership_and_exits() {
    let mut group = Group::start(3);
    let leader = group.leader();
    let other = (leader + 1) % 3;
    let content = fixture::random(5, 400_000);
    let mut upload = group.client(leader).repository("a/b").start_upload();
    upload.patch(&content[..300_000]).expect(202);
    let drained = group.id(leader);
    run_cli(&group.nodes[other], &["cluster", "drain", &drained]).expect_exit(0);
    let ended = group.nodes[leader].wait_for_exit();
    assert!(ended.success(), "{}", group.nodes[leader].logs());
    let logs = group.nodes[leader].logs();
    assert!(logs.contains("leadership transferred"), "{logs}");
    // The upload resumes without waiting for an election.
    let mut upload = upload.through(&group.client(other));
    upload.patch(&content[300_000..]).expect(202);
    let digest = fixture::digest(&content);
    upload.put(digest.as_str(), b"").expect(201);
    group.nodes[leader].run();
    let blob = group.client(leader).repository("a/b").get_blob(&digest);
    assert!(blob.expect(200).body == content);
}

#[test]
fn all_nodes_have_the_same_state_hash() {
    let group = Group::start(3);
    for node in 0..3 {
        let there = group.client(node).repository("a/b");
        there.push_image(&format!("t{node}"), node as u64);
    }
    let snapshot = run_cli_json(&group.nodes[1], &["cluster", "snapshot"]);
    assert!(snapshot["index"].as_u64() > Some(0));
    group.check_convergence(LONG).expect("one state");
}

#[test]
fn log_level_and_feature_level_are_set_or_refused_with_the_reason() {
    let group = Group::start(2);
    let node = &group.nodes[0];
    run_cli(node, &["cluster", "log-level", "debug"]).expect_exit(0);
    run_cli(node, &["cluster", "log-level", "=="]).expect_failure(2, &["invalid log filter"]);
    run_cli(node, &["cluster", "log-level", " ,"]).expect_failure(2, &["is empty"]);
    run_cli(node, &["cluster", "raise-feature-level", "8"]).expect_exit(0);
    let refused = run_cli(node, &["cluster", "raise-feature-level", "9"]);
    refused.expect_failure(7, &["not every member", &group.name(0), &group.name(1)]);
    let lower = run_cli(node, &["cluster", "raise-feature-level", "0"]);
    lower.expect_failure(7, &["cannot be lowered"]);
}

#[test]
fn node_without_peers_waits_until_it_is_added() {
    let mut group = Group::start(1);
    group.client(0).repository("a/b").push_image("t", 1);
    for way in ["add", "join"] {
        let node = group.add_without_join();
        group.nodes[node].spawn();
        group.nodes[node].wait_for_log(&["waiting for the cluster", "roadstead cluster add"]);
        let (first, fresh) = (group.address(0).to_owned(), group.address(node).to_owned());
        if way == "add" {
            run_cli(&group.nodes[0], &["cluster", "add", &fresh]).expect_exit(0);
        } else {
            let mut command = roadstead_tests::process::command();
            command.args(["cluster", "join", &first, "--address", &fresh]);
            let output = command.output().expect("the binary can be started");
            roadstead_tests::cli::CliOutput::from(output).expect_exit(0);
        }
        group.wait_until_ready();
        assert_has_tag(&group, node, "t");
    }
    let member = group.address(1).to_owned();
    let again = run_cli(&group.nodes[0], &["cluster", "add", &member]);
    again.expect_failure(7, &["is already node"]);
    let unreachable = run_cli(&group.nodes[0], &["cluster", "add", "127.0.0.1:1"]);
    unreachable.expect_failure(1, &["is unreachable"]);
}
