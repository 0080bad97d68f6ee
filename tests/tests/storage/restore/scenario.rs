//! Steps that the restore tests share.

use std::fs;
use std::time::SystemTime;

use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, process};
use serde_json::Value;

/// Runs `roadstead cluster ARGUMENTS` in the registry's directory and with its configuration.
pub(crate) fn offline(registry: &Registry, arguments: &[&str]) -> CliOutput {
    let mut command = process::command();
    command.arg("cluster").args(arguments);
    command.arg("--config").arg(registry.config());
    command.current_dir(registry.directory());
    // Shortens the check for running nodes.
    command.env("ROADSTEAD_HEARTBEAT_MS", "100");
    command.output().expect("the binary starts").into()
}

#[track_caller]
pub(crate) fn offline_json(registry: &Registry, arguments: &[&str], code: i32) -> Value {
    let arguments = [arguments, &["--output", "json"]].concat();
    serde_json::from_str(&offline(registry, &arguments).expect_exit(code).stdout)
        .expect("one document")
}

/// Stops the node and removes its data directory.
pub(crate) fn lose_metadata(registry: &mut Registry) {
    assert!(registry.stop().success());
    fs::remove_dir_all(registry.metadata()).expect("it exists");
}

/// A value for `--at` that separates earlier requests from later ones.
pub(crate) fn now() -> String {
    let read = || humantime::format_rfc3339_millis(SystemTime::now()).to_string();
    let time = read();
    until("the clock advances", LONG, || {
        (read() != time).then_some(())
    });
    time
}

/// Writes the file `backup` in the registry's directory.
pub(crate) fn back_up(registry: &Registry) {
    let file = registry.directory().join("backup").display().to_string();
    run_cli(registry, &["cluster", "backup", &file]).expect_exit(0);
}

/// Replaces the metadata with a restored state, starts the node, and returns the restore's report.
#[track_caller]
pub(crate) fn restore(registry: &mut Registry, arguments: &str, code: i32) -> Value {
    lose_metadata(registry);
    let line = format!("restore --take-over {arguments}");
    let report = offline_json(registry, &Vec::from_iter(line.split(' ')), code);
    registry.run();
    report
}

/// The command that every refusal names while a review is pending.
pub(crate) const ACCEPT: &str = "`roadstead cluster review-restore --accept`";

/// Accepts the review of a restore.
#[track_caller]
pub(crate) fn accept(registry: &Registry) {
    run_cli(registry, &["cluster", "review-restore", "--accept"]).expect_exit(0);
}
