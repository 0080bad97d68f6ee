//! A node that other hosts can reach. It listens in a network namespace, which needs root.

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
