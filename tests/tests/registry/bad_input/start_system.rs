//! Starting without a required system resource: a port or enough file descriptors.

use std::net::TcpListener;

use roadstead_tests::{Registry, Setup};

#[test]
fn port_taken() {
    let mut registry = Registry::prepare(Setup::default());
    let taken = TcpListener::bind(registry.address()).expect("nobody has it");
    let ended = registry.run_until_exit();
    ended.expect_failure(&[&registry.address(), "in use", "http.addr"]);
    assert_eq!(ended.status.code(), Some(4), "{}", ended.stderr);
    assert!(!registry.data().exists(), "the data folder was made");
    drop(taken);
    registry.run();
    registry.assert_serving();
}

#[test]
fn debug_port_taken() {
    let mut registry = Registry::prepare(Setup::default().with_debug());
    let taken = TcpListener::bind(registry.debug_address()).expect("nobody has it");
    let ended = registry.run_until_exit();
    ended.expect_failure(&[&registry.debug_address(), "in use", "http.debug.addr"]);
    assert!(!registry.data().exists(), "the data folder was made");
    drop(taken);
    registry.run();
    registry.assert_serving();
}

#[test]
fn too_few_file_descriptors() {
    let mut registry = Registry::prepare(Setup::default().descriptors(200));
    let ended = registry.run_until_exit();
    ended.expect_failure(&["200", "open file limit", "ulimit -n"]);
    assert_eq!(ended.status.code(), Some(4), "{}", ended.stderr);
    assert!(!registry.data().exists(), "the data folder was made");
}
