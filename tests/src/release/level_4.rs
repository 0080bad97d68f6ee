//! The state that feature level 4 adds to the release fixture.

use std::fs;

use serde_json::json;

use super::steps::{cli, expect_words, run_with_file, scan, trivy_report};
use crate::{Registry, fixture};

/// The secret of the imported robot `robot$lab+harbor`, and the password of the imported user `bob`.
pub const IMPORTED_SECRET: &str = "Imported1secret";
/// The PBKDF2 hashes of [`IMPORTED_SECRET`] with different salts.
const ROBOT_HASH: &str = "pbkdf2:sha256:4096$robotsalt$0a9b513fbc966fce5c94bf5828ae50b0";
const USER_HASH: &str = "pbkdf2:sha256:4096$usersalt$3b5d83fd497223b3d947446d5a68f74b";

/// The files with the secrets of `lab+ci` before and after its rotation with an overlap.
pub const ROTATED_SECRETS: [&str; 2] = ["secret-previous", "secret-current"];

/// Trivy finds it, and also reports it under the alias [`ADVISORY`].
const TRIVY_CVE: &str = "CVE-2099-0002";
const ADVISORY: &str = "GHSA-2222-3333-4444";
/// Only Grype finds it, in the same image.
const GRYPE_CVE: &str = "CVE-2099-0003";

/// The size of a blob that no manifest references.
const PENDING_BYTES: usize = 777;

const RESOURCES: &str = "\
{kind: Project, name: bank, delegated: true, quota: 2GiB, members: [{user: alice, role: owner}]}
---
kind: Project
name: lab
quota: 3GiB
members: [{user: alice, role: guest}, {user: bob, role: guest}, {user: robot+shop+ci, role: guest}]
policy:
  retention: [{repositories: [lab/**], keep: {last: 100, aliases: true}}]
  vulnerabilities:
    - {repositories: [lab/**], deny: critical, unscanned: allow, inuse: allow, sources: [staging]}
---
{kind: Robot, name: lab+retired, disabled: true, grants: [{repository: lab/**, actions: [pull]}]}
---
{kind: Webhook, name: deploy, url: 'http://127.0.0.1:1/', format: cloudevents, disabled: true}
";

pub(super) fn populate(registry: &Registry) {
    let imported = format!(
        "{{kind: User, name: bob, passwordhash: '{USER_HASH}'}}
---
kind: Robot
name: lab+harbor
login: robot$lab+harbor
secrethash: {ROBOT_HASH}
expires: never
grants: [{{repository: lab/**, actions: [pull]}}]
"
    );
    run_with_file(registry, "apply -f", &format!("{RESOURCES}---\n{imported}"));
    rotate_a_secret(registry);

    let api = registry.repository("lab/api");
    api.push_image("v1", 40);
    api.push_blob(&fixture::random(41, PENDING_BYTES));
    report_use(registry);
    scan_twice(registry);
    cli(registry, "image copy lab/api:v1 bank/api:promoted");
}

fn rotate_a_secret(registry: &Registry) {
    let commands = [
        "robot create lab+ci --grant lab/**:pull --expires never",
        "robot rotate lab+ci --overlap 876000h",
    ];
    for (command, file) in commands.into_iter().zip(ROTATED_SECRETS) {
        let robot = cli(registry, command);
        let secret = robot["secret"].as_str().expect("a secret");
        fs::write(registry.directory().join(file), secret).expect("the file is writable");
    }
}

/// Reports a pod that runs `lab/api:v1`, and an object whose images cannot be read.
fn report_use(registry: &Registry) {
    let manifest = registry
        .repository("lab/api")
        .head_manifest("v1")
        .expect(200);
    let (host, digest) = (registry.address(), manifest.header("docker-content-digest"));
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "namespace": "lab", "name": "api-0" },
        "spec": { "containers": [{ "image": format!("{host}/lab/api:v1") }] },
        "status": { "containerStatuses": [{ "imageID": format!("{host}/lab/api@{digest}") }] },
    });
    let unreadable = json!({
        "apiVersion": "example.com/v1", "kind": "Function", "metadata": { "name": "opaque" },
        "spec": { "template": "text" },
    });
    let report = json!({ "kind": "List", "items": [pod, unreadable] });
    run_with_file(
        registry,
        "in-use report --source staging",
        &report.to_string(),
    );
}

/// Gives `lab/api:v1` a verdict of each scanner.
fn scan_twice(registry: &Registry) {
    let finding = json!({
        "VulnerabilityID": TRIVY_CVE, "VendorIDs": [ADVISORY], "Severity": "CRITICAL",
        "PkgName": "libalpha",
    });
    scan(registry, "lab/api:v1", "trivy", &trivy_report(&finding));
    let finding = json!({
        "vulnerability": { "id": GRYPE_CVE, "severity": "High" },
        "artifact": { "name": "libbeta", "version": "1" },
    });
    let report = json!({ "descriptor": {}, "matches": [finding] });
    scan(registry, "lab/api:v1", "grype", &report);
}

pub(super) fn check(registry: &Registry) {
    // The image has a critical finding, so the gate serves it only because staging runs it.
    let original = registry.repository("lab/api").get_manifest("v1");
    let copy = registry.repository("bank/api").get_manifest("promoted");
    assert_eq!(original.expect(200).body, copy.expect(200).body);
    for (command, words) in [
        (
            "get project bank -o yaml",
            &["delegated: true", "2GiB", "alice"][..],
        ),
        (
            "get project lab -o yaml",
            &["robot+shop+ci", "aliases: true", "staging"],
        ),
        (
            "get robots -o yaml",
            &["robot$lab+harbor", "disabled: true"],
        ),
        ("get webhooks -o yaml", &["deploy", "cloudevents"]),
        ("in-use list --output json", &["staging", "function/opaque"]),
        ("image show lab/api:v1", &["staging", "api-0"]),
    ] {
        expect_words(registry, command, words);
    }
    let usage = cli(registry, "usage lab")["prefixes"][0].take();
    assert_eq!(usage["pending_bytes"], PENDING_BYTES, "{usage}");
    assert!(usage["manifest_bytes"].as_u64() > Some(0), "{usage}");
    for text in [TRIVY_CVE, ADVISORY, "libalpha", GRYPE_CVE, "libbeta"] {
        let search = format!("vulnerabilities search {text}");
        expect_words(registry, &search, &["lab/api", "bank/api"]);
    }
}
