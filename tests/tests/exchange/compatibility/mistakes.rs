//! Warnings for values that are valid but probably mistakes, in each kind of file.

use std::fs;

use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::{Registry, Setup, process};

const RULE: &str = "name: west, direction: push, url: 'https://localhost', manual: true, \
                    repositories: ['**']";

const POLICY: &str = "retention:
- repositories: ['shop/**']
  keep:
    pushedwithin: 6m
    tags: ['stable.*', 'v1.*', '1.2.*']
";

const POLICY_WARNINGS: [&str; 2] = [
    "pushedwithin is 6m, which means minutes; write 180d",
    "`stable.*`, which looks like a regular expression",
];

fn check(sections: &str) -> CliOutput {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    let text = format!("version: 0.1\nstorage:\n  filesystem:\n{sections}");
    fs::write(&file, text).expect("a writable file");
    let mut command = process::command();
    command.args(["config", "check"]).arg(file.path());
    command.output().expect("the binary runs").into()
}

/// Asserts that a command succeeded with exactly these warnings about lines of its file.
#[track_caller]
fn expect_warnings(output: CliOutput, expected: &[&str]) {
    let stderr = output.expect_exit(0).stderr;
    let warnings = stderr.lines().filter(|it| it.starts_with("warning: /"));
    let warnings = Vec::from_iter(warnings);
    assert_eq!(warnings.len(), expected.len(), "{stderr}");
    for (warning, text) in warnings.iter().zip(expected) {
        assert!(warning.contains(text), "{text}: {stderr}");
    }
    assert!(!stderr.contains("HIDDEN"), "{stderr}");
}

fn apply(registry: &Registry, command: &[&str], text: &str) -> CliOutput {
    let file = registry.directory().join("document.yml");
    fs::write(&file, text).expect("a writable file");
    run_cli(registry, &[command, &[&file.to_string_lossy()]].concat())
}

#[test]
fn the_configuration_and_resources_get_the_same_warnings() {
    let registry = Registry::start(Setup::default().with("access", "rules: []"));
    for (keys, warning) in [
        ("tags: ", "tags has no value, so it selects everything"),
        ("tags: []", "tags has no value, so it selects everything"),
        ("exclude: ", "exclude has no value, so it is ignored"),
        ("force: ", "force has no value, so it has its default"),
        ("tags: ['stable.*']", "write `stable*`"),
    ] {
        let section = format!("replication: {{rules: [{{{RULE}, {keys}}}]}}");
        expect_warnings(check(&section), &[warning]);
        let document = format!("{{kind: ReplicationRule, {RULE}, {keys}}}");
        expect_warnings(apply(&registry, &["apply", "-f"], &document), &[warning]);
    }
    let quoted = "kind: Group\nname: a\nmembers: [\u{201c}alice\u{201d}]\n";
    let user = "kind: User\nname: b\npassword: ${HIDDEN_PASSWORD}\n";
    let project = "kind: Project\nname: c\ndescription: \u{201c}Shop\u{201d}\nmembers:\n";
    expect_warnings(
        apply(
            &registry,
            &["apply", "-f"],
            &[quoted, user, project].join("---\n"),
        ),
        &[
            ":3: members has curly quotes",
            ":7: password looks like a variable",
            ":12: members has no value, so it removes all",
        ],
    );
    expect_warnings(
        check(
            "cluster:\n  admin:\n    requireauth:\nlog:\n  fields: {site: $HIDDEN}\n\
             audit:\n  retention: 3m\naccess:\n  rules:\n  - repositories: ['**']\n    \
             actions: [admin]\n    users: [\u{2018}alice\u{2019}]\n",
        ),
        &[
            ":6: cluster.admin.requireauth has no value",
            ":8: log.fields.site looks like a variable",
            ":10: audit.retention is 3m",
            ":15: access.rules[0].users has curly quotes",
        ],
    );
}

#[test]
fn a_policy_gets_its_warnings_wherever_it_is_written() {
    let registry = Registry::start(Setup::default().with("access", "rules: []"));
    let indented = POLICY.replace('\n', "\n  ");
    for (command, text) in [
        (["policy", "apply"], POLICY.to_owned()),
        (["apply", "-f"], format!("kind: Policy\n{POLICY}")),
        (
            ["apply", "-f"],
            format!("kind: Project\nname: shop\npolicy:\n  {indented}"),
        ),
    ] {
        expect_warnings(apply(&registry, &command, &text), &POLICY_WARNINGS);
    }
    let file = registry.directory().join("policy.yml");
    fs::write(&file, POLICY).unwrap();
    let key = format!("file: '{}'", file.display());
    expect_warnings(check(&format!("policy: {{{key}}}")), &POLICY_WARNINGS);
    let setup = Setup::default().with("audit", "maxentries:");
    let node = Registry::start(setup.with("policy", &key));
    node.wait_for_log(&["audit.maxentries has no value"]);
    node.wait_for_log(&[POLICY_WARNINGS[0]]);
}

#[test]
fn days_are_a_unit_everywhere_and_are_stored_as_hours() {
    let sections = "audit: {retention: 365d}\ngc: {grace: 2d, trash: 1d12h}\nproxy:\n";
    expect_warnings(check(sections), &[]);
    let registry = Registry::start(Setup::default());
    let document = format!("{{kind: ReplicationRule, {RULE}, interval: 2d}}");
    expect_warnings(apply(&registry, &["apply", "-f"], &document), &[]);
    let stored = run_cli_json(&registry, &["get", "replicationrule", "west"]).to_string();
    assert!(stored.contains("\"interval\":\"48h\""), "{stored}");
}
