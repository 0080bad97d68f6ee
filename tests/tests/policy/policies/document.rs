//! Applying, showing and watching the document.

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::scenario::{apply, column, file, push, start, upload};

const EXAMPLE: &str = r#"immutability:
  - repositories: ["prod/**"]
    tags: ["v*", 1.10]
retention:
  - repositories: ["ci/**"]
    keep: { last: 20, pushedwithin: 7d, pulledwithin: 720h, tags: ["release-*"] }
quotas:
  - prefix: team-a/
    size: 500GiB
"#;

fn show(registry: &Registry) -> Value {
    run_cli_json(registry, &["policy", "show"])
}

#[test]
fn the_shown_document_survives_a_restart_and_applies_unchanged() {
    let mut registry = start(EXAMPLE);
    registry.restart();
    let expected = json!({
        "immutability": [{ "repositories": ["prod/**"], "tags": ["v*", "1.10"] }],
        "retention": [{
            "repositories": ["ci/**"],
            "keep": { "last": 20, "pushedwithin": "168h", "pulledwithin": "720h", "tags": ["release-*"] },
        }],
        "quotas": [{ "prefix": "team-a", "size": "500GiB" }],
    });
    assert_eq!(show(&registry)["policy"], expected);
    let yaml = run_cli(&registry, &["policy", "show"])
        .expect_exit(0)
        .stdout;
    let windows = format!("\u{feff}{}", yaml.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [
        utf16,
        yaml.into(),
        windows.into(),
        expected.to_string().into(),
    ] {
        assert_eq!(
            apply(&registry, saved).expect_exit(0).stdout,
            "policy unchanged (revision 1)\n"
        );
    }
    let emptied = apply(&registry, "{}").expect_exit(0).stdout;
    assert!(emptied.contains("changes: -immutability="), "{emptied}");
    assert_eq!(show(&registry)["policy"], json!({}));
}

#[test]
fn an_invalid_document_is_rejected_with_its_line() {
    let registry = start(EXAMPLE);
    let before = show(&registry);
    for (valid, invalid, line, reason) in [
        ("immutability", "imutability", 1, "did you mean"),
        ("prod/**", "prod**", 2, "whole path component"),
        ("v*", "^v[0-9]+$", 3, "regular expression"),
        ("\"v*\", 1.10", "", 3, "tags is missing"),
        ("last: 20", "lats: 20", 6, "not a known key"),
        ("20,", "-1,", 6, "expected an integer"),
        ("20,", ",", 6, "last has no value"),
        ("7d", "", 6, "pushedwithin has no value"),
        ("720h", "", 6, "pulledwithin has no value"),
        ("[\"release-*\"]", "", 6, "tags has no value"),
        ("7d", "7", 6, "168h or 7d"),
        ("keep: {", "keep: { last: 0 } #", 6, "nothing: true"),
        ("keep: {", "#", 5, "keeps nothing"),
        ("last: 20", "nothing: true", 6, "cannot be combined"),
        ("team-a/", "team-a/**", 8, "no wildcards"),
        ("team-a/", "a/b/c/d/e/f/g/h/i", 8, "at most 8"),
        ("500GiB", "99999999999TiB", 9, "500GiB"),
        (
            "GiB",
            "B\n  - { prefix: team-a, size: 1B }",
            10,
            "already has",
        ),
    ] {
        let place = format!("policy.yml:{line}:");
        apply(&registry, EXAMPLE.replace(valid, invalid)).expect_failure(3, &[&place, reason]);
    }
    apply(&registry, "# comment\n").expect_failure(3, &["is empty"]);
    apply(&registry, "#".repeat(2 << 20)).expect_failure(3, &["is larger than"]);
    assert_eq!(show(&registry), before);
}

#[test]
fn a_dry_run_reports_the_effect_and_changes_nothing() {
    let registry = start("{}");
    push(&registry.repository("app"), "1", 1);
    let path = file(
        &registry,
        "quotas: [{prefix: app, size: 10B}]\n\
         retention: [{repositories: [app], keep: {nothing: true}}]",
    );
    let report = run_cli_json(&registry, &["policy", "apply", &path, "--dry-run"]);
    assert_eq!(
        report["retention"],
        json!({ "tags": 1, "manifests": 1, "bytes": 1000 })
    );
    assert_eq!(column(&report["exceeded_quotas"], "prefix"), json!(["app"]));
    assert_eq!(show(&registry)["revision"], 0);
}

#[test]
fn a_configured_file_holds_from_the_first_request_and_is_watched() {
    let mut registry = Registry::prepare(Setup::default());
    let path = file(&registry, "quotas: 1");
    registry.variable("REGISTRY_POLICY_FILE", &path);
    registry.run_until_exit().expect_failure(&["policy.yml:1:"]);

    file(&registry, "quotas: [{prefix: app, size: 0}]");
    registry.run();
    upload(&registry.repository("app"), 1).expect_error(403, "DENIED");
    run_cli(&registry, &["policy", "apply", &path]).expect_failure(7, &["policy.file"]);
    let audit = run_cli_json(&registry, &["audit", "list", "--user", "system:policy"]);
    assert_eq!(
        column(&audit["entries"], "action"),
        json!(["admin.ApplyPolicy"])
    );

    file(&registry, "quotas: 1");
    registry.restart();
    registry.wait_for_log(&["policy.file is invalid", "policy.yml:1:"]);
    upload(&registry.repository("app"), 1).expect_error(403, "DENIED");

    file(&registry, "{}");
    until("the file is applied", LONG, || {
        (show(&registry)["revision"] == 2).then_some(())
    });
    upload(&registry.repository("app"), 1).expect(201);
}
