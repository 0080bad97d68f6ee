//! A single node whose registry has required a login, and which then starts without one.

use std::fs;

use roadstead_tests::archive::wait_until_archived;
use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, process, release};

use super::fixture::{HTPASSWD, RULES, user, with_rules, words, write_users};
use super::members::serves_nothing;
use super::token_server::{Signer, trusting};

/// Starts the stopped node with these sections in place of its `auth` and `access`.
fn start_with(registry: &mut Registry, sections: &str) {
    let config = "version: 0.1\nhttp: {addr: '127.0.0.1:{port}'}\n\
                  storage: {filesystem: {rootdirectory: '{folder}/data'}}\n";
    registry.write_config(&registry.expand_placeholders(&[config, sections].concat()));
    registry.spawn();
    registry.wait_for_log(&["listening on"]);
}

#[track_caller]
pub(crate) fn wait_for_records(registry: &Registry, count: usize) {
    until("the access settings are recorded", LONG, || {
        let log = run_cli_json(registry, &words("audit list --action RecordAccess"));
        (log["entries"].as_array()?.len() == count).then_some(())
    });
}

/// Removes the `access` section, which must be `rules: []`, from the configuration file.
pub(crate) fn forget_access(registry: &Registry) {
    let config = fs::read_to_string(registry.config()).expect("a readable file");
    registry.write_config(&config.replace("access:\n  rules: []\n", ""));
}

/// Earlier releases wrote no marker on a single node.
fn remove_marker(registry: &Registry) {
    fs::remove_file(registry.metadata().join("auth-required")).expect("a marker");
}

#[test]
fn only_auth_none_opens_a_registry_that_has_required_a_login() {
    let mut registry = with_rules();
    let app = user(&registry, "root").repository("team/app");
    app.push_image("v1", 1);
    for sections in ["", "auth:", "auth: {}"] {
        registry.stop();
        start_with(&mut registry, sections);
        serves_nothing(&registry);
    }
    let doctor = run_cli(&registry, &["doctor"]).expect_exit(8).stdout;
    assert!(doctor.contains("`auth: none`"), "{doctor}");

    for sections in ["auth: none", ""] {
        registry.stop();
        start_with(&mut registry, sections);
        registry
            .repository("team/app")
            .get_manifest("v1")
            .expect(200);
        wait_for_records(&registry, 2);
    }
}

#[test]
fn passwords_alone_do_not_open_a_registry_that_has_had_access_rules() {
    let mut registry = with_rules();
    user(&registry, "root")
        .repository("team/app")
        .push_image("v1", 1);
    run_cli(&registry, &words("project create team")).expect_exit(0);
    let passwords = format!("auth: {{{HTPASSWD}}}\n");
    // The signing key tells, and so does a project on a node that lacks the key.
    for has_key in [true, false] {
        registry.stop();
        if !has_key {
            fs::remove_file(registry.metadata().join("token.key")).unwrap();
        }
        start_with(&mut registry, &passwords);
        registry.wait_for_log(&["restore the `access` section"]);
        user(&registry, "reader")
            .repository("team/app")
            .get_manifest("v1")
            .expect(503);
        let mut check = registry.program(&registry.binary());
        let checked = check
            .args(["config", "check"])
            .arg(registry.config())
            .output()
            .unwrap();
        assert_eq!(
            String::from_utf8_lossy(&checked.stderr).contains("`access`"),
            has_key
        );
    }

    registry.stop();
    let rule = "access: {rules: [{repositories: ['**'], users: ['*'], actions: [pull]}]}";
    start_with(&mut registry, &(passwords + rule));
    user(&registry, "reader")
        .repository("team/app")
        .get_manifest("v1")
        .expect(200);
}

#[test]
fn restoring_the_settings_ends_the_refusal() {
    let mut registry = with_rules();
    let config = fs::read_to_string(registry.config()).expect("a readable file");
    registry.stop();
    start_with(&mut registry, "");
    serves_nothing(&registry);
    registry.write_config(&config);
    registry.restart();
    registry.client().get("/v2/").expect(401);
    user(&registry, "root").get("/v2/").expect(200);
}

#[test]
fn a_maintenance_command_without_the_settings_opens_nothing() {
    let mut registry = with_rules();
    registry.stop();
    start_with(&mut registry, "");
    registry.stop();
    let mut collect = process::command();
    collect.arg("garbage-collect").arg(registry.config());
    collect.env("REGISTRY_CLUSTER_ADMIN_ADDR", "127.0.0.1:0");
    let output = collect.output().expect("the binary starts");
    assert!(
        output.status.success() && output.stderr.is_empty(),
        "{output:?}"
    );
    start_with(&mut registry, "");
    serves_nothing(&registry);
}

#[test]
fn the_audit_log_tells_of_a_token_server() {
    let mut registry = trusting("rootcertbundle", &Signer::root().0.pem(), "");
    wait_for_records(&registry, 1);
    let log = run_cli(&registry, &words("audit list")).stdout;
    assert!(log.contains("a login is required"), "{log}");
    registry.stop();
    remove_marker(&registry);
    start_with(&mut registry, "");
    serves_nothing(&registry);
}

#[test]
fn a_restored_registry_still_requires_its_login() {
    for is_backup_older_than_login in [false, true] {
        let mut registry = Registry::start(Setup::default());
        registry.repository("team/app").push_image("v1", 1);
        if is_backup_older_than_login {
            release::back_up(&registry);
        }
        registry.stop();
        write_users(&registry);
        let rules = RULES.replace('\n', "\n  ");
        start_with(
            &mut registry,
            &format!("auth: {{{HTPASSWD}}}\naccess:\n  {rules}"),
        );
        wait_for_records(&registry, 1);
        if !is_backup_older_than_login {
            release::back_up(&registry);
        }
        wait_until_archived(&registry);
        registry.stop();
        release::restore(&registry).expect_exit(0);
        start_with(&mut registry, "");
        serves_nothing(&registry);
    }
}
