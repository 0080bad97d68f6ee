//! The state that feature level 5 adds to the release fixture.

use std::fs;

use serde_json::json;

use super::PASSWORD;
use super::steps::{Scan, cli, expect_words, run_with_file};
use crate::tls::Authority;
use crate::{Registry, Setup, fixture};

/// The password of the user `carol`, with which an administrator replaced [`PASSWORD`].
pub const RESET_PASSWORD: &str = "reset after a leak";
/// The file with a personal token of the LDAP user `erin`. The `upgrade` suite writes it, because
/// that needs an LDAP server.
pub const LDAP_TOKEN: &str = "ldap-token";

/// An administrator applies these, so the description, the robot and the webhook are the platform's.
const PLATFORM: &str = "\
kind: Project
name: mill
delegated: true
description: Seeded
members: [{user: alice, role: owner}]
---
{kind: Robot, name: mill+deploy, grants: [{repository: mill/**, actions: [pull]}]}
---
{kind: Webhook, name: mill+audit, url: 'http://127.0.0.1:1/', disabled: true}
";

const SBOM: &str = r#"{"bomFormat":"CycloneDX","specVersion":"1.6","components":[]}"#;

pub(super) fn configure(registry: &mut Registry) {
    registry.variable("REGISTRY_NOTIFICATIONS_ALLOW_NETWORKS", "[127.0.0.1/32]");
}

/// Applies a file from before the password of `carol` was reset, and before the user `dave` and the
/// group `interns` were deleted.
pub fn apply_former_accounts(registry: &Registry) {
    let documents = format!(
        "{{kind: User, name: carol, password: {PASSWORD}}}
---
{{kind: User, name: dave, password: {PASSWORD}}}
---
{{kind: Group, name: interns, members: [carol]}}
"
    );
    run_with_file(registry, "apply -f", &documents);
}

/// Applies a manual pull rule that propagates deletions. The rule `origin` copied `mill/app`.
pub fn apply_pull_rule(registry: &Registry, name: &str, address: &str) {
    let rule = json!({
        "kind": "ReplicationRule", "name": name, "direction": "pull", "manual": true,
        "url": format!("http://{address}"), "repositories": ["mill/app"], "delete": true,
    });
    run_with_file(registry, "apply -f", &rule.to_string());
}

pub(super) fn populate(registry: &Registry) {
    run_with_file(registry, "apply -f", PLATFORM);

    apply_former_accounts(registry);
    let reset = format!("{{kind: User, name: carol, password: {RESET_PASSWORD}}}");
    run_with_file(registry, "apply -f", &reset);
    cli(registry, "user delete dave");
    cli(registry, "group delete interns");

    let ca = fs::read_to_string(Authority::new().path()).expect("the CA is readable");
    let webhook = json!({
        "kind": "Webhook", "name": "private", "url": "https://127.0.0.1:1/", "ca": ca,
        "disabled": true,
    });
    run_with_file(registry, "apply -f", &webhook.to_string());

    replicate(registry);
    scan_with_inventory(registry);
    let report = format!("{0}/mill/app:v1\n{0}/mill/app:absent\n", registry.address());
    run_with_file(registry, "in-use report --source edge", &report);
}

/// Copies the tags `old` and `v1` of `mill/app`, and a referrer, from another registry.
fn replicate(registry: &Registry) {
    let mut source = Registry::prepare(Setup::default());
    source.use_release(Some(registry.binary()));
    source.run();
    let app = source.repository("mill/app");
    app.push_image("old", 62);
    let subject = app.push_image("v1", 60).manifest.descriptor();
    let referrer = app.push_content(61).manifest.with("subject", subject);
    app.put_manifest(referrer.digest(), &referrer).expect(201);
    apply_pull_rule(registry, "origin", &source.address());
    expect_words(registry, "replication run origin", &["mill/app:v1"]);
    // Another process may have the source's port when the fixture is read.
    apply_pull_rule(registry, "origin", "127.0.0.1:1");
}

/// Gives `mill/app:v1` an SBOM, and an incomplete verdict that names a source package.
fn scan_with_inventory(registry: &Registry) {
    let result = json!({
        "Class": "os-pkgs",
        "Packages": [{ "Name": "libgamma", "SrcName": "radiation" }],
        "Vulnerabilities": [
            { "VulnerabilityID": "CVE-2099-0004", "Severity": "LOW", "PkgName": "libgamma" },
        ],
    });
    let scan = Scan {
        scanner: "trivy",
        report: &json!({ "SchemaVersion": 2, "ArtifactName": "image", "Results": [result] }),
        sbom: SBOM,
        lacks_packages: true,
    };
    scan.submit(registry, "mill/app:v1");
}

pub(super) fn check(registry: &Registry) {
    for (command, word) in [
        ("get project mill --part platform -o yaml", "Seeded"),
        ("get robots --part platform -o yaml", "mill+deploy"),
        ("get webhooks --part platform -o yaml", "mill+audit"),
        ("get webhook private -o yaml", "BEGIN CERTIFICATE"),
        ("get replicationrule origin -o yaml", "mill/app"),
        ("vulnerabilities search radiation", "mill/app"),
    ] {
        expect_words(registry, command, &[word]);
    }
    let found = cli(registry, "vulnerabilities search radiation --in-use");
    assert_eq!(found["without_packages"], 1, "{found}");
    assert_eq!(found["not_stored"], 1, "{found}");

    let app = registry.repository("mill/app");
    let digest = fixture::digest(&app.get_manifest("v1").expect(200).body);
    let referrers = app.referrers(&digest, "").expect(200).json();
    // The copied referrer, the report and the SBOM.
    assert_eq!(referrers["manifests"].as_array().map(Vec::len), Some(3));
    app.get_blob(&fixture::digest(SBOM.as_bytes())).expect(200);
}
