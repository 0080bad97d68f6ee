//! Operator-facing messages at startup, during a drain and after quorum loss.

use roadstead_tests::cli::run_cli;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Setup};

#[test]
fn commands_without_quorum_name_the_recovery_steps() {
    let mut group = Group::start(3);
    let lost = group.id(2);
    group.nodes[0].kill();
    group.nodes[2].kill();
    let file = group.directory().join("backup").display().to_string();
    let expected = [
        "no quorum: 1 of 3",
        "roadstead cluster backup FILE --config",
        "roadstead cluster restore",
    ];
    for command in [["cluster", "backup", &file], ["cluster", "remove", &lost]] {
        run_cli(&group.nodes[1], &command).expect_failure(1, &expected);
    }
}

#[test]
fn readiness_probe_during_a_drain_is_not_logged_as_an_error() {
    let mut group = Group::prepare_with(1, |_| String::new());
    group.nodes[0].variable("REGISTRY_CLUSTER_DRAIN_NOTICE", "10m");
    group.nodes[0].run();
    let node = &group.nodes[0];
    run_cli(node, &["cluster", "drain", "--no-wait", &group.id(0)]).expect_exit(0);
    until("the node to drain", LONG, || {
        (node.client().get("/readyz").status == 503).then_some(())
    });
    let line = node.wait_for_log(&["the node is stopping"]);
    assert!(line.contains("INFO"), "{line}");
    group.nodes[0].kill();
}

#[test]
fn first_start_does_not_log_the_initial_settings() {
    let registry = Registry::start(Setup::plain());
    registry.wait_for_log(&["storage opened"]);
    let log = registry.stderr();
    assert!(!log.contains("ChangeSettings"), "{log}");
}
