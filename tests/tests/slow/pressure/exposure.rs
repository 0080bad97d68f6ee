//! A node that other hosts can reach. It listens in a network namespace, which needs root.

use std::net::TcpStream;

use roadstead_tests::wait::LONG;
use roadstead_tests::{Network, Registry, Setup};

#[test]
fn listening_beyond_loopback_without_authentication_logs_a_warning() {
    Network::with(1, LONG, |network| {
        for (variable, value, warns) in [
            ("REGISTRY_LOG_LEVEL", "info", true),
            ("REGISTRY_AUTH", "none", false),
            ("REGISTRY_ACCESS", "rules: []", false),
        ] {
            let setup = Setup::empty()
                .with("storage", "filesystem: {rootdirectory: '{folder}/data'}")
                .with("http", "addr: {host}:{port}")
                .variable(variable, value);
            let registry = Registry::start(setup.on(network.host(0)));
            registry.wait_for_log(&["listening on"]);
            assert_eq!(
                registry.logs().contains("beyond loopback"),
                warns,
                "{variable}"
            );
        }
    });
}

#[test]
fn only_a_file_or_a_variable_opens_the_registry_to_other_hosts() {
    Network::with(1, LONG, |network| {
        let file = Setup::empty().with("storage", "filesystem: {rootdirectory: '{folder}/data'}");
        let address = |value| Setup::without_file().variable("REGISTRY_HTTP_ADDR", value);
        for (setup, is_reachable) in [
            (address("null"), false),
            (address(":5000"), true),
            (file, true),
        ] {
            let mut registry = Registry::prepare(setup.on(network.host(0)));
            registry.spawn();
            registry.wait_for_log(&["to push an image"]);
            let public = registry.expand_placeholders("{host}:5000");
            assert_eq!(TcpStream::connect(public).is_ok(), is_reachable);
            assert!(network.within(0, || TcpStream::connect("127.0.0.1:5000").is_ok()));
            if !is_reachable {
                registry.wait_for_log(&["REGISTRY_HTTP_ADDR=:5000"]);
            }
        }
    });
}
