//! `cluster certs --ca`, and the messages for certificates and keys that cannot be used.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use roadstead_tests::cli::CliOutput;
use roadstead_tests::{Registry, Setup};

use super::scenario::run_in;

const PEER: &str = "datadir: {folder}/data/metadata
listen: 127.0.0.1:{debug}
members: [127.0.0.1:{debug}]
tls: {ca: certs/ca.pem, certificate: node/127.0.0.1.pem, key: node/127.0.0.1.key}";

fn check(registry: &Registry) -> CliOutput {
    let mut command = registry.bare_command();
    command.current_dir(registry.directory());
    let output = command
        .args(["config", "check"])
        .arg(registry.config())
        .output();
    output.expect("the binary runs").into()
}

#[test]
fn certs_signs_with_the_given_ca_or_fails() {
    let mut registry = Registry::prepare(Setup::default().with("cluster", PEER));
    let directory = registry.directory().to_owned();
    let certs = |arguments: &str| run_in(&directory, &format!("cluster certs {arguments}"));
    assert!(
        certs("operator")
            .expect_exit(0)
            .stderr
            .contains("created a new CA")
    );
    certs("--folder other operator").expect_exit(0);
    fs::copy(directory.join("certs/ca.pem"), directory.join("copy.pem")).unwrap();
    for (options, words) in [
        ("--ca absent.pem", "absent.pem"),
        ("--ca copy.pem", "--ca-key"),
        (
            "--ca copy.pem --ca-key other/ca.key",
            "no CA certificate for the key",
        ),
        ("--ca certs/operator.pem", "no CA certificate for the key"),
    ] {
        certs(&format!("--folder node {options} a")).expect_failure(1, &[words]);
        assert!(!directory.join("node").exists());
    }

    // The options of the other `cluster` commands, before or after the subcommand.
    let flags = "--ca certs/ca.pem --certificate certs/operator.pem --key certs/operator.key";
    for command in [
        "cluster certs --ca copy.pem --ca-key certs/ca.key".to_owned(),
        format!("cluster certs {flags}"),
        format!("cluster {flags} certs"),
    ] {
        run_in(&directory, &format!("{command} --folder node 127.0.0.1")).expect_exit(0);
        assert!(!directory.join("node/ca.pem").exists(), "{command}");
    }
    registry.run();
    let peer = registry.debug_address();
    run_in(
        &directory,
        &format!("cluster status --address {peer} {flags}"),
    )
    .expect_exit(0);
}

#[test]
fn config_check_opens_the_files_that_exist() {
    let https = "tls: {certificate: node/a.pem, key: node/a.key}";
    let registry = Registry::prepare(Setup::default().with("cluster", PEER).with("http", https));
    let warnings = check(&registry).expect_exit(0).stderr;
    for setting in ["cluster.tls", "http.tls"] {
        assert!(
            warnings.contains(&format!("{setting} was not checked")),
            "{warnings}"
        );
    }
    let directory = registry.directory();
    run_in(directory, "cluster certs operator").expect_exit(0);
    run_in(
        directory,
        "cluster certs --ca certs/ca.pem --folder node a 127.0.0.1",
    )
    .expect_exit(0);
    assert_eq!(check(&registry).expect_exit(0).stderr, "");
    for (key, setting) in [
        ("node/a.key", "http.tls"),
        ("node/127.0.0.1.key", "cluster.tls"),
    ] {
        fs::write(directory.join(key), "not a key").unwrap();
        check(&registry).expect_failure(3, &[setting, key]);
    }
}

#[test]
fn an_unreadable_key_is_a_matter_of_permissions() {
    let mut registry = Registry::prepare(Setup::default().with("cluster", PEER).unprivileged());
    let directory = registry.directory().to_owned();
    run_in(&directory, "cluster certs operator").expect_exit(0);
    run_in(
        &directory,
        "cluster certs --ca certs/ca.pem --folder node 127.0.0.1",
    )
    .expect_exit(0);
    fs::create_dir(registry.data()).unwrap();
    fs::set_permissions(registry.data(), fs::Permissions::from_mode(0o777)).unwrap();
    let no_access = fs::Permissions::from_mode(0o000);
    fs::set_permissions(directory.join("node/127.0.0.1.key"), no_access).unwrap();
    let words = ["127.0.0.1.key", "readable by the user that runs the node"];
    registry.run_until_exit().expect_failure(&words);
    check(&registry).expect_failure(3, &words);
}
