//! Steps that the restore tests share.

use std::fs;
use std::time::SystemTime;

use roadstead_tests::cli::CliOutput;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, process};
use serde_json::Value;

/// Runs `roadstead cluster ARGUMENTS` in the registry's directory and with its configuration.
pub(super) fn offline(registry: &Registry, arguments: &[&str]) -> CliOutput {
    let mut command = process::command();
    command.arg("cluster").args(arguments);
    command.arg("--config").arg(registry.config());
    command.current_dir(registry.directory());
    // Shortens the check for running nodes.
    command.env("ROADSTEAD_HEARTBEAT_MS", "100");
    command.output().expect("the binary starts").into()
}

#[track_caller]
pub(super) fn offline_json(registry: &Registry, arguments: &[&str], code: i32) -> Value {
    let arguments = [arguments, &["--output", "json"]].concat();
    serde_json::from_str(&offline(registry, &arguments).expect_exit(code).stdout)
        .expect("one document")
}

/// Stops the node and removes its data directory.
pub(super) fn lose_metadata(registry: &mut Registry) {
    assert!(registry.stop().success());
    fs::remove_dir_all(registry.metadata()).expect("it exists");
}

/// A value for `--at` that separates earlier requests from later ones.
pub(super) fn now() -> String {
    let read = || humantime::format_rfc3339_millis(SystemTime::now()).to_string();
    let time = read();
    until("the clock advances", LONG, || {
        (read() != time).then_some(())
    });
    time
}
