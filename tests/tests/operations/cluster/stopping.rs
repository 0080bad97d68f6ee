//! The checks before a node stops or is removed.

use std::io::Write;
use std::process::{Command, Stdio};
use std::thread;

use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::raw::Raw;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Setup, fixture, process};
use serde_json::{Value, json};

/// Runs `roadstead cluster` on a pseudo-terminal and types `response`.
fn on_terminal(registry: &Registry, arguments: &str, response: &str) -> CliOutput {
    let line = format!("\"$ROADSTEAD_BINARY\" cluster {arguments}");
    let mut script = Command::new("script")
        .args(["--quiet", "--return", "--command", &line, "/dev/null"])
        .env("ROADSTEAD_BINARY", process::binary())
        .env("ROADSTEAD_ADMIN_ADDR", registry.admin_address())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("util-linux is installed");
    let mut input = script.stdin.take().expect("a pipe");
    writeln!(input, "{response}").expect("an open pipe");
    script.wait_with_output().expect("it ends").into()
}

fn ok_to_stop(registry: &Registry, arguments: &[&str]) -> CliOutput {
    run_cli(registry, &[&["cluster", "ok-to-stop"], arguments].concat())
}

#[test]
fn node_may_stop_only_while_the_other_voters_are_a_majority() {
    let mut group = Group::start(3);
    let leader = group.leader();
    let [other, down] = [1, 2].map(|step| (leader + step) % 3);
    let (other_id, down_id) = (group.id(other), group.id(down));
    let allowed =
        ok_to_stop(&group.nodes[leader], &[group.address(other), "--wait"]).expect_exit(0);
    assert_eq!(allowed.stdout.trim(), group.name(other) + " can stop");
    ok_to_stop(&group.nodes[leader], &["99", "--wait"]).expect_failure(2, &["no member"]);

    group.nodes[down].kill();
    let via = &group.nodes[leader];
    let unreachable = format!("node {down_id} at {} is unreachable", group.address(down));
    ok_to_stop(via, &[]).expect_failure(1, &["must not stop", &unreachable]);
    let refused = ok_to_stop(via, &[&other_id, "--wait=100ms", "--output", "json"]).expect_exit(1);
    let refused: Value = serde_json::from_str(&refused.stdout).unwrap();
    assert_eq!(refused["ok_to_stop"], false);
    assert_eq!(refused["node"].to_string(), other_id);
    ok_to_stop(via, &[&down_id, "--wait"]).expect_exit(0);

    let [via, returning] = group.nodes.get_disjoint_mut([leader, down]).unwrap();
    thread::scope(|scope| {
        let waiting = scope.spawn(|| ok_to_stop(via, &["--wait"]));
        returning.run();
        waiting.join().unwrap().expect_exit(0);
    });
}

#[test]
fn draining_voter_is_not_counted() {
    let mut group = Group::prepare_with(3, |_| "drain:\n  notice: 10m".to_owned());
    group.nodes.iter_mut().for_each(Registry::spawn);
    group.wait_until_ready();
    let (via, draining) = (&group.nodes[0], group.id(1));
    run_cli(via, &["cluster", "drain", &draining, "--no-wait"]).expect_exit(0);
    ok_to_stop(via, &[]).expect_failure(
        1,
        &[&format!(
            "node {draining} at {} is draining",
            group.address(1)
        )],
    );
    ok_to_stop(via, &[&draining, "--wait"]).expect_exit(0);
}

#[test]
fn single_node_does_not_wait_for_a_majority() {
    let registry = Registry::start(Setup::default());
    ok_to_stop(&registry, &["--wait"]).expect_failure(1, &["needs 1 of 1 voters"]);
}

#[test]
fn terminal_is_asked_before_a_removal_and_before_an_unsafe_drain() {
    let mut group = Group::start(3);
    let (second, third) = (group.id(1), group.id(2));
    let members = |group: &Group| {
        let status = run_cli_json(&group.nodes[0], &["cluster", "status"]);
        let members = status["members"].as_array().unwrap().iter();
        members
            .map(|it| it["status"]["is_draining"].clone())
            .collect::<Value>()
    };
    let remove = format!("remove {third}");
    let declined = on_terminal(&group.nodes[0], &remove, "n").expect_exit(1);
    assert!(declined.stdout.contains(group.address(2)), "{declined:?}");
    assert_eq!(members(&group), json!([false, false, false]));

    ok_to_stop(&group.nodes[0], &[&third, "--wait"]).expect_exit(0);
    let safe = on_terminal(&group.nodes[0], &format!("drain {third} --no-wait"), "n");
    assert!(!safe.expect_exit(0).stdout.contains("[y/N]"));
    group.nodes[2].wait_for_exit();
    on_terminal(&group.nodes[0], &remove, "y").expect_exit(0);

    let drain = format!("drain {second} --no-wait");
    let declined = on_terminal(&group.nodes[0], &drain, "").expect_exit(1);
    for words in [group.address(1), "needs 2 of 2 voters"] {
        assert!(declined.stdout.contains(words), "{declined:?}");
    }
    until("both nodes still serve", LONG, || {
        (members(&group) == json!([false, false])).then_some(())
    });
    on_terminal(&group.nodes[0], &format!("{drain} --yes"), "n").expect_exit(0);
    group.nodes[1].wait_for_exit();
}

#[test]
fn a_node_finishes_its_transfers_as_a_voter_before_it_is_removed() {
    let mut group = Group::start(3);
    let leader = group.leader();
    let leaving = (leader + 1) % 3;
    let (id, host) = (group.id(leaving), group.nodes[leaving].address());
    let content = fixture::random(1, 32 << 20);
    let digest = group.client(leader).repository("app").push_blob(&content);
    let mut download = Raw::connect(&host);
    download.send(format!(
        "GET /v2/app/blobs/{digest} HTTP/1.1\r\nHost: {host}\r\n\r\n"
    ));
    assert_eq!(download.head().unwrap().unwrap().status, 200);
    thread::scope(|scope| {
        let via = &group.nodes[leader];
        let removal = scope.spawn(|| run_cli(via, &["cluster", "remove", &id]));
        until("it is being removed", LONG, || {
            let status = run_cli_json(via, &["cluster", "status"]).to_string();
            status.contains("node_draining").then_some(())
        });
        group.nodes[leaving]
            .debug_client()
            .get("/readyz")
            .expect(503);
        ok_to_stop(via, &[]).expect_failure(1, &["needs 2 of 3 voters", "is draining"]);
        assert!(!removal.is_finished());
        assert!(download.read(content.len()).unwrap() == content);
        download.close();
        removal.join().unwrap().expect_exit(0);
    });
    group.nodes[leaving].wait_for_exit();
}

#[test]
fn the_last_node_that_accepts_pushes_must_not_stop() {
    let mut group = Group::start(3);
    let ids = [0, 1, 2].map(|node| group.id(node));
    for node in [1, 2] {
        group.nodes[node].variable("REGISTRY_STORAGE_RESERVE", "1000TiB");
        group.nodes[node].restart();
    }
    let via = &group.nodes[0];
    for full in &ids[1..] {
        ok_to_stop(via, &[full, "--wait=30s"]).expect_exit(0);
    }
    until("the healthy node is needed", LONG, || {
        let output = ok_to_stop(via, &[]);
        assert_eq!(output.code, Some(1), "{output:?}");
        let words = ["no other node accepts pushes", "low disk space"];
        words
            .iter()
            .all(|it| output.stderr.contains(it))
            .then_some(())
    });
    let status = run_cli(via, &["cluster", "status"]).stdout;
    assert!(status.contains("failure tolerance 0"), "{status}");
}
