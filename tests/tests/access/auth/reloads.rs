//! A failed reload shows in the metrics and in `cluster status` until the file is fixed.

use std::fs;
use std::path::Path;

use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::tls::Authority;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, process};
use serde_json::json;

use super::fixture::{HTPASSWD, mutual_tls, words, write, write_users};
use super::token_server::{Signer, trusting};

/// Damages the file and repairs it, and waits until `cluster status` on `observer` shows each.
#[track_caller]
fn check(observer: &Registry, setting: &str, file: &Path, also: impl Fn(bool)) {
    let original = fs::read(file).expect("a readable file");
    for (contents, has_failed) in [(&b"["[..], true), (&original, false)] {
        fs::write(file, contents).expect("a writable file");
        until(&format!("{setting} has failed: {has_failed}"), LONG, || {
            let status = run_cli(observer, &words("cluster status"))
                .expect_exit(0)
                .stdout;
            let is_shown = status.contains(&format!("failed to reload {setting} "));
            (is_shown == has_failed).then_some(())
        });
        also(has_failed);
    }
}

#[test]
fn failures_of_one_node_are_reported() {
    let ca = Authority::new();
    let auth =
        "oidc: {issuer: 'https://localhost', clientid: a, clientsecretfile: '{folder}/secret', ca: '{folder}/oidc.pem'}
ldap: {url: 'ldaps://localhost', userbasedn: 'dc=test', ca: '{folder}/ldap.pem'}
workloads: [{name: a, issuer: 'https://localhost', audience: a, jwks: '{folder}/keys'}]";
    let setup = mutual_tls(&ca)
        .with_debug()
        .with("auth", HTPASSWD)
        .with("auth", auth)
        .with("policy", "file: '{folder}/policy.yml'");
    let mut registry = Registry::prepare(setup.variable("ROADSTEAD_RELOAD_MS", "50"));
    write_users(&registry);
    write(&registry, "secret", "secret");
    write(
        &registry,
        "keys",
        &json!({ "keys": [Signer::root().jwk()] }).to_string(),
    );
    write(&registry, "policy.yml", "quotas: [{prefix: a, size: 1GiB}]");
    for name in ["ldap.pem", "oidc.pem"] {
        fs::copy(ca.path(), registry.directory().join(name)).unwrap();
    }
    registry.run();
    let metric = |setting: &str, has_failed: bool| {
        let sample = format!(
            "roadstead_reload_failed{{setting=\"{setting}\"}} {}",
            u8::from(has_failed)
        );
        registry.settled_metrics().contains(&sample)
    };
    for (setting, file) in [
        ("auth.htpasswd", registry.directory().join("htpasswd")),
        ("auth.workloads", registry.directory().join("keys")),
        ("auth.ldap.ca", registry.directory().join("ldap.pem")),
        ("auth.oidc.ca", registry.directory().join("oidc.pem")),
        ("access", registry.config()),
        ("policy.file", registry.directory().join("policy.yml")),
        ("http.tls.certificate", ca.file("tls.key")),
        ("http.tls.clientcas", ca.path()),
    ] {
        check(&registry, setting, &file, |has_failed| {
            assert!(metric(setting, has_failed), "{setting}")
        });
    }
    fs::remove_file(registry.directory().join("secret")).unwrap();
    until("the missing file is reported", LONG, || {
        metric("auth.oidc.clientsecret", true).then_some(())
    });

    let registry = trusting("rootcertbundle", &Signer::root().0.pem(), "");
    check(
        &registry,
        "auth.token",
        &registry.directory().join("keys"),
        |_| (),
    );
}

#[test]
fn failures_of_a_follower_are_reported_by_the_leader() {
    let mut group = Group::prepare_with(2, |directory| {
        let mut command = process::command();
        command
            .args(["cluster", "certs", "127.0.0.1", "--folder"])
            .arg(directory.join("certs"));
        CliOutput::from(command.output().unwrap()).expect_exit(0);
        let at = directory.join("certs").display().to_string();
        format!(
            "tls: {{ca: {at}/ca.pem, certificate: {at}/127.0.0.1.pem, key: {at}/127.0.0.1.key}}"
        )
    });
    for node in &mut group.nodes {
        write(node, "policy.yml", "quotas: [{prefix: a, size: 1GiB}]");
        node.variable(
            "REGISTRY_POLICY_FILE",
            &node.expand_placeholders("{folder}/policy.yml"),
        );
        node.spawn();
    }
    group.wait_until_ready();
    let leader = group.leader();
    let (leader, follower) = (&group.nodes[leader], &group.nodes[1 - leader]);
    check(
        leader,
        "policy.file",
        &follower.directory().join("policy.yml"),
        |_| (),
    );
    check(
        leader,
        "cluster.tls",
        &group.directory().join("certs/127.0.0.1.key"),
        |_| (),
    );
}
