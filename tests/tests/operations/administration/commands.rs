//! General CLI behavior: help, closed pipes, and commands that a read-only registry rejects.

use std::process::Stdio;

use roadstead_tests::cli::{CliOutput, run_cli, run_cli_events, run_cli_json};
use roadstead_tests::{Registry, Setup, process};

#[test]
fn help_names_the_exit_codes() {
    for arguments in [
        &["gc", "--help"][..],
        &["gc", "run", "--help"],
        &["gc", "explain", "--help"],
        &["repository", "delete", "--help"],
        &["upload", "list", "--help"],
    ] {
        let output = process::command().args(arguments).output();
        let ran = CliOutput::from(output.expect("it can be started")).expect_exit(0);
        for words in [
            "Exit codes",
            "--address",
            "ROADSTEAD_ADMIN_ADDR",
            "--output",
        ] {
            assert!(ran.stdout.contains(words), "{words}: {ran:?}");
        }
    }
}

#[test]
fn invalid_command_lines_fail_without_contacting_a_node() {
    for arguments in [
        &["gc"][..],
        &["gc", "stop"],
        &["gc", "explain"],
        &["gc", "status", "--output", "yaml"],
        &["repository", "list", "--limit", "many"],
        &["upload", "cancel"],
    ] {
        let output = process::command().args(arguments).output();
        CliOutput::from(output.expect("it can be started")).expect_exit(2);
    }
}

#[test]
fn closed_pipe_does_not_cause_a_panic() {
    let registry = Registry::start(Setup::default());
    let address = registry.admin_address();
    for arguments in [
        &["gc", "status"][..],
        &["gc", "run", "--output", "json"],
        &["repository", "list"],
        &["upload", "list", "--output", "json"],
    ] {
        let mut command = process::command();
        command.args(arguments).args(["--address", &address]);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("it can be started");
        drop(child.stdout.take());
        let output = child.wait_with_output().expect("it ends");
        let ran = CliOutput::from(output);
        assert!(ran.code.is_some(), "{ran:?}");
        assert_eq!(ran.stderr, "", "{arguments:?}");
    }
}

#[test]
fn read_only_registry_rejects_mutating_commands() {
    let mut registry = Registry::start(Setup::default());
    let repository = registry.repository("kept/here");
    repository.push_image("latest", 1);
    let mut upload = repository.start_upload();
    upload.patch(b"some bytes").expect(202);
    assert!(registry.stop().success());
    registry.variable("REGISTRY_STORAGE_MAINTENANCE_READONLY", "{enabled: true}");
    registry.run();
    let words = &["read-only", "storage.maintenance.readonly"];
    run_cli(&registry, &["repository", "delete", "kept/here", "--yes"]).expect_failure(7, words);
    let listed = run_cli_json(&registry, &["upload", "list"]);
    let id = listed["uploads"][0]["id"]
        .as_str()
        .expect("an id")
        .to_owned();
    run_cli(&registry, &["upload", "cancel", &id]).expect_failure(7, words);
    run_cli(&registry, &["gc", "run"]).expect_failure(7, words);
    let events = run_cli_events(&registry, &["gc", "run", "--dry-run"]);
    assert_eq!(events.last().expect("an event")["is_finished"], true);
    let status = run_cli_json(&registry, &["gc", "status"]);
    assert_eq!(status["is_read_only"], true);
    repository.get_manifest("latest").expect(200);
}

#[test]
fn a_limit_of_zero_lists_everything_in_every_command() {
    let registry = Registry::start(Setup::default());
    for name in ["app", "db"] {
        let repository = registry.repository(name);
        repository.push_image("v1", 1);
        repository.push_image("v1", 2);
        repository.push_image("v2", 3);
        repository.start_upload();
    }
    for (command, list) in [
        ("repository list", "repositories"),
        ("upload list", "uploads"),
        ("audit list", "entries"),
        ("tag history app:v1", "entries"),
        ("tag list app", "tags"),
    ] {
        let count = |limit: &str| {
            let arguments: Vec<_> = command.split(' ').chain(["--limit", limit]).collect();
            let document = roadstead_tests::cli::run_cli_json(&registry, &arguments);
            document[list].as_array().expect("a list").len()
        };
        assert_eq!(count("1"), 1, "{command}");
        assert!(count("0") > 1, "{command}");
        assert_eq!(count("0"), count("200000"), "{command}");
    }
}
