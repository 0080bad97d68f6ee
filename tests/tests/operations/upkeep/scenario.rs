//! Steps that these tests share.

use std::fs;
use std::path::Path;

use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::fixture::digest;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Repository, Setup, process};
use serde_json::Value;

/// Runs a command that contacts no node.
pub(crate) fn run_in(directory: &Path, arguments: &str) -> CliOutput {
    let mut command = process::command();
    command.current_dir(directory).args(arguments.split(' '));
    command.output().expect("the binary runs").into()
}

/// Changes one byte of the object with this content, which only hashing reveals.
#[track_caller]
pub(crate) fn corrupt(registry: &Registry, content: &[u8]) {
    let mut changed = content.to_vec();
    changed[0] ^= 1;
    // A duplicate upload leaves a second object until it is collected.
    let objects = registry.digests().into_iter();
    let objects = Vec::from_iter(objects.filter(|(_, it)| *it == digest(content)));
    assert!(!objects.is_empty(), "no object has this content");
    for (path, _) in objects {
        fs::write(path, &changed).expect("a writable object");
    }
}

/// Corrupts a blob, and has `verify` mark it.
#[track_caller]
pub(crate) fn lose(registry: &Registry, content: &[u8]) {
    corrupt(registry, content);
    run_cli(registry, &["verify", "--hash"]).expect_exit(8);
}

#[track_caller]
pub(crate) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    until(what, LONG, || holds().then_some(()));
}

#[track_caller]
pub(crate) fn wait_for_blob(repository: &Repository, content: &[u8]) {
    eventually("the blob is intact", || {
        repository.head_blob(&digest(content)).status == 200
    });
    assert!(repository.get_blob(&digest(content)).expect(200).body == content);
}

#[track_caller]
pub(crate) fn metric(registry: &Registry, series: &str) -> f64 {
    let body = registry.debug_client().get("/metrics").body;
    let text = String::from_utf8_lossy(&body);
    let mut lines = text.lines();
    let value = lines.find_map(|line| line.strip_prefix(series)?.trim().parse().ok());
    value.expect(series)
}

/// Returns the findings of one of `doctor`'s checks, as `level: message` lines.
#[track_caller]
pub(crate) fn findings(registry: &Registry, check: &str) -> String {
    let output = run_cli(registry, &["doctor", "--output", "json"]);
    let report: Value = serde_json::from_str(&output.stdout).expect(&output.stderr);
    output.expect_exit(if report["errors"] == 0 { 0 } else { 8 });
    let mut checks = report["checks"].as_array().expect("checks").iter();
    let check = checks.find(|it| it["name"] == check).expect("the check");
    let line = |finding: &Value| {
        let text = |key: &str| finding[key].as_str().expect("text");
        assert_ne!(text("remedy"), "");
        format!("{}: {}\n", text("level"), text("message"))
    };
    let findings = check["findings"].as_array().expect("findings");
    findings.iter().map(line).collect()
}

#[track_caller]
pub(crate) fn wait_for_finding(registry: &Registry, check: &str, words: &[&str]) {
    eventually(&format!("{check} reports {words:?}"), || {
        let findings = findings(registry, check);
        let mut lines = findings.lines();
        lines.any(|line| words.iter().all(|word| line.contains(word)))
    });
}

/// Starts three nodes, with changes to the setup of each.
#[track_caller]
pub(crate) fn start_three(change: impl Fn(usize, Setup) -> Setup) -> Group {
    let mut group = Group::prepare_each(3, change);
    group.nodes.iter_mut().for_each(Registry::spawn);
    group.wait_until_ready();
    group
}

/// Returns the conditions with this name in `cluster status`.
#[track_caller]
pub(crate) fn conditions(registry: &Registry, name: &str) -> Vec<Value> {
    let status = run_cli_json(registry, &["cluster", "status"]);
    let all = status["conditions"].as_array().expect("conditions").iter();
    all.filter(|it| it["name"] == name).cloned().collect()
}

/// Waits until both `cluster status` and the metric have a condition.
#[track_caller]
pub(crate) fn wait_for_condition(registry: &Registry, name: &str, cause: &str) -> Value {
    until(&format!("{name} reports {cause:?}"), LONG, || {
        let metrics = registry.debug_client().get("/metrics").body;
        String::from_utf8_lossy(&metrics).find(&format!("roadstead_condition{{name=\"{name}\""))?;
        let mut found = conditions(registry, name).into_iter();
        found.find(|it| it["cause"].as_str().is_some_and(|it| it.contains(cause)))
    })
}

#[track_caller]
pub(crate) fn wait_until_cleared(registry: &Registry, name: &str) {
    eventually(&format!("{name} ends"), || {
        conditions(registry, name).is_empty()
    });
}
