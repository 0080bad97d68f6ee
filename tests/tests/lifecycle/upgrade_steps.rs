//! The upgrade steps that `config check` names.

use std::fs;

use roadstead_tests::cli::CliOutput;
use roadstead_tests::{Registry, Setup, process};

const LOGIN: (&str, &str) = ("REGISTRY_ACCESS", "rules: []");
const OPEN_PORT: (&str, &str) = ("REGISTRY_CLUSTER_ADMIN_REQUIREAUTH", "false");
const OIDC: (&str, &str) = (
    "REGISTRY_AUTH",
    "oidc: {issuer: 'https://id.test', clientid: r}",
);
const HOST: (&str, &str) = ("REGISTRY_HTTP_HOST", "https://registry.test");
const PROXY: (&str, &str) = ("REGISTRY_HTTP_TRUSTEDPROXIES", "[10.0.0.1]");

/// Asserts that the check succeeds and names exactly these steps.
#[track_caller]
fn expect_steps(registry: &Registry, variables: &[(&str, &str)], expected: &[&str]) {
    let mut command = process::command();
    command.args(["config", "check"]).arg(registry.config());
    let output = command.envs(variables.iter().copied()).output();
    let stderr = CliOutput::from(output.expect("the binary starts"))
        .expect_exit(0)
        .stderr;
    let steps = Vec::from_iter(
        stderr
            .lines()
            .filter(|line| line.starts_with("upgrade from")),
    );
    assert_eq!(steps.len(), expected.len(), "{stderr}");
    for (step, words) in steps.iter().zip(expected) {
        assert!(step.contains(words), "{words}: {stderr}");
    }
}

#[test]
fn without_data_only_steps_that_a_setting_completes_are_named() {
    let registry = Registry::prepare(Setup::default());
    expect_steps(&registry, &[], &[]);
    expect_steps(&registry, &[LOGIN, PROXY], &[]);
    expect_steps(&registry, &[PROXY], &["ui.enabled"]);
    expect_steps(&registry, &[PROXY, ("REGISTRY_UI_ENABLED", "true")], &[]);
    expect_steps(&registry, &[LOGIN, OPEN_PORT], &["requireauth: false"]);
    expect_steps(&registry, &[LOGIN, OIDC, HOST], &["secrets.keyfile"]);
}

#[test]
fn steps_are_named_until_this_release_has_used_the_data() {
    let mut registry = Registry::start(Setup::default());
    registry.stop();
    // No earlier release wrote this file.
    fs::remove_file(registry.metadata().join("admin.token")).expect("a token");
    expect_steps(&registry, &[], &["`auth: none`", "ui.enabled", "backups"]);
    expect_steps(&registry, &[LOGIN], &["local admin port", "backups"]);

    registry.run();
    expect_steps(&registry, &[], &[]);
    expect_steps(&registry, &[LOGIN, OPEN_PORT, OIDC, HOST], &[]);
}
