//! A registry on a Distribution tree, and its reports.

use std::fs::File;
use std::path::Path;
use std::time::{Duration, SystemTime};

use roadstead_proto::Digest;
use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::client::Image;
use roadstead_tests::tree::Tree;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, fixture};
use serde_json::Value;

pub(super) fn start(setup: Setup) -> (Registry, Tree) {
    let registry = Registry::start(setup);
    let tree = Tree::under(&registry.data());
    (registry, tree)
}

pub(super) fn hours_ago(hours: u64) -> SystemTime {
    SystemTime::now() - Duration::from_hours(hours)
}

pub(super) fn set_modified(path: &Path, time: SystemTime) {
    let file = File::open(path).expect("an existing file");
    file.set_modified(time).expect("a settable time");
}

pub(super) fn layer(image: &Image) -> Digest {
    fixture::digest(&image.layers[0])
}

/// Runs a command, checks its exit code and some fields of its report, and returns its findings.
#[track_caller]
pub(super) fn run(
    registry: &Registry,
    command: &[&str],
    code: i32,
    expected: &[(&str, u64)],
) -> Vec<Value> {
    let out = run_cli(registry, &[command, &["--output", "json"]].concat())
        .expect_exit(code)
        .stdout;
    let mut events: Vec<Value> = out
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    let last = events.pop().expect("a report");
    for (name, value) in expected {
        assert_eq!(last["report"][name], *value, "{name}: {out}");
    }
    events
}

#[track_caller]
pub(super) fn import(registry: &Registry, expected: &[(&str, u64)]) {
    run(registry, &["import"], 0, expected);
}

#[track_caller]
pub(super) fn reaches(registry: &Registry, phase: &str) {
    until(phase, LONG, || {
        (run_cli_json(registry, &["import", "status"])["phase"] == phase).then_some(())
    });
}
