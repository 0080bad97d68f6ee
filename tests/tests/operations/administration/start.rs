//! The admin API's listen address, and what happens when it is unusable or unreachable.

use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, process};

const DEFAULT: (&str, u16) = ("127.0.0.1", 5055);

#[test]
fn node_serves_if_the_default_admin_port_is_in_use() {
    // If the bind fails, another process has the port, which works just as well.
    let _taken = TcpListener::bind(DEFAULT);
    let mut registry = Registry::start(Setup::default().default_admin_address());
    registry.wait_for_log(&["127.0.0.1:5055", "another `cluster.admin.addr`", "gc"]);
    registry.assert_serving();
    assert!(registry.stop().success());
}

#[test]
fn node_fails_to_start_if_the_configured_admin_port_is_in_use() {
    let taken = TcpListener::bind(("127.0.0.1", 0)).unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let setup = Setup::default().variable("REGISTRY_CLUSTER_ADMIN_ADDR", &address);
    let ended = Registry::prepare(setup).run_until_exit();
    assert_eq!(ended.status.code(), Some(4));
    ended.expect_failure(&[&address, "process that uses the port", "cluster.admin.addr"]);
}

#[test]
fn non_loopback_admin_address_is_rejected() {
    let setup = Setup::default().variable("REGISTRY_CLUSTER_ADMIN_ADDR", "0.0.0.0:0");
    let ended = Registry::prepare(setup).run_until_exit();
    assert_eq!(ended.status.code(), Some(3));
    ended.expect_failure(&["CLUSTER_ADMIN_ADDR", "unauthenticated"]);
}

#[test]
fn address_flag_overrides_the_environment() {
    let registry = Registry::start(Setup::default());
    let run = |variable: &str, arguments: &[&str]| -> CliOutput {
        let mut command = process::command();
        command.args(["gc", "status"]).args(arguments);
        let output = command.env("ROADSTEAD_ADMIN_ADDR", variable).output();
        output.expect("the binary can be started").into()
    };
    let address = registry.admin_address();
    run(&address, &[]).expect_exit(0);
    run("127.0.0.1:1", &["--address", &address]).expect_exit(0);
    run("nonsense", &[]).expect_failure(2, &["a host and port"]);
    run_cli_json(&registry, &["gc", "status"]);
}

/// Runs `gc status` against an address.
fn run(address: &str) -> CliOutput {
    let mut command = process::command();
    command.args(["gc", "status", "--address", address]);
    command.output().expect("the binary can be started").into()
}

#[test]
fn wrong_addresses_get_specific_errors() {
    let registry = Registry::start(Setup::default());
    let target = format!("127.0.0.1:{}", process::free_port());
    run(&target).expect_failure(6, &["cannot connect", &target, "--address"]);
    run("nowhere.invalid:5055").expect_failure(6, &["cannot connect"]);
    run(&registry.address()).expect_failure(6, &["cluster.admin.addr"]);
    run("http://localhost:5055").expect_failure(2, &["a host and port"]);
    run_cli(&registry, &["gc", "status"]).expect_exit(0);
}

#[track_caller]
fn assert_times_out(target: &TcpListener, least: u64, most: u64) {
    let address = target.local_addr().expect("its address").to_string();
    let began = Instant::now();
    run(&address).expect_failure(6, &[&address]);
    let taken = began.elapsed();
    let expected = Duration::from_secs(least)..Duration::from_secs(most);
    assert!(expected.contains(&taken), "{taken:?}");
}

/// Tests `KEEPALIVE`: the kernel accepts the connection, but a hung process never responds.
#[test]
fn cli_times_out_on_a_hung_node() {
    let silent = TcpListener::bind(("127.0.0.1", 0)).unwrap();
    assert_times_out(&silent, 19, 30);
}

/// Tests `CONNECT_TIME`.
#[test]
fn cli_times_out_if_the_connection_is_not_accepted() {
    let full = TcpListener::bind(("127.0.0.1", 0)).unwrap();
    rustix::net::listen(&full, 0).unwrap();
    let _only = TcpStream::connect(full.local_addr().unwrap()).unwrap();
    assert_times_out(&full, 4, 10);
}

#[test]
fn a_node_that_waits_for_its_cluster_says_so() {
    let mut group = roadstead_tests::Group::prepare(2);
    let address = format!("127.0.0.1:{}", process::free_port());
    group.nodes[0].variable("REGISTRY_CLUSTER_ADMIN_ADDR", &address);
    group.nodes[0].spawn();
    group.nodes[0].wait_for_log(&["advertising peer address"]);
    run(&address).expect_failure(6, &[&address, "is not ready", "waiting for its peers"]);
    group.nodes[1].spawn();
    group.wait_until_ready();
    run(&address).expect_exit(0);

    let missing = format!("{} is unreachable", group.address(1));
    for node in &mut group.nodes {
        node.kill();
    }
    group.nodes[0].variable("REGISTRY_CLUSTER_PROPOSALTIMEOUT", "1s");
    group.nodes[0].spawn();
    until("the node names its missing peer", LONG, || {
        run(&address).stderr.contains(&missing).then_some(())
    });
}
