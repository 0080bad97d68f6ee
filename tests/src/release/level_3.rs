//! The state that feature level 3 adds to the release fixture.

use std::fs;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use super::steps::{SCANNER_SECRET, cli, expect_words, run_with_file, scan, trivy_report};
use crate::client::Request;
use crate::{Registry, moving};

/// Encrypts the password of the upstream.
const KEY: &str = "Zml4dHVyZSBrZXksIG5vdCBhIHJlYWwgc2VjcmV0ISE=";
const CVE: &str = "CVE-2099-0001";
const DESCRIPTION: &str = "/api/v1/description?repository=shop/web";

/// The password of the local user `alice`.
pub const PASSWORD: &str = "correct horse battery";

/// The tags of `shop/web`. The position of each is the seed of its image.
const TAGS: [&str; 3] = ["running", "blocked", "removed"];

/// Gives the registry the settings that the fixture was written with.
pub(super) fn configure(registry: &mut Registry) {
    // Projects require access rules. These admit the same clients as the earlier fixtures do.
    let rules = "[{repositories: ['**'], actions: [pull, push, delete], anonymous: true}]";
    registry.variable("REGISTRY_ACCESS_RULES", rules);
    registry.variable("REGISTRY_AUTH_HTPASSWD_REALM", "test");
    for (variable, file, content) in [
        ("REGISTRY_AUTH_HTPASSWD_PATH", "htpasswd", ""),
        ("REGISTRY_SECRETS_KEYFILE", "secrets.key", KEY),
        ("REGISTRY_SCANNING_SECRETFILE", "scanner", SCANNER_SECRET),
    ] {
        fs::write(registry.directory().join(file), content).expect("the file is writable");
        registry.variable(variable, &format!("{{folder}}/{file}"));
    }
}

/// Starts an empty registry in another store, and moves it to the store of the fixture. The paths
/// name no directory of this machine, because the metadata records them.
pub(super) fn start_after_a_move(registry: &mut Registry) {
    let [former, current] =
        ["former", "data"].map(|it| moving::directory(&Path::new("/proc/self/cwd").join(it)));
    registry.variable("REGISTRY_CLUSTER_DATADIR", "data/roadstead/metadata");
    // The trash must outlast the tests that read the fixture.
    registry.variable("REGISTRY_GC_TRASH", "876000h");
    moving::configure(registry, &former, Some(&current));
    registry.run();
    moving::run(registry, "start").expect_exit(0);
    moving::wait_for_phase(registry, "copied");
    moving::run(registry, "finish --yes").expect_exit(0);
    moving::wait_for_phase(registry, "finished");
    moving::configure(registry, &current, None);
    registry.restart();
}

pub(super) fn as_alice(request: Request) -> Request {
    let credentials = BASE64_STANDARD.encode(format!("alice:{PASSWORD}"));
    request.header("authorization", &format!("Basic {credentials}"))
}

pub(super) fn populate(registry: &Registry) {
    let web = registry.repository("shop/web");
    let push = |seed: usize| web.push_image(TAGS[seed], seed as u64).manifest.digest();
    let [_, blocked, _] = [0, 1, 2].map(push);
    let resources = format!(
        "{{kind: User, name: alice, password: {PASSWORD}}}
---
{{kind: Group, name: developers, members: [alice]}}
---
kind: Project
name: shop
quota: 1GiB
members: [{{group: developers, role: maintainer}}]
policy: {{blocklist: [{{digest: '{blocked}', reason: compromised}}]}}
---
{{kind: Robot, name: shop+ci, grants: [{{repository: 'shop/**', actions: [push]}}]}}
---
{{kind: Webhook, name: events, url: 'http://127.0.0.1:1/', disabled: true}}
---
{{kind: Upstream, name: hub, remoteurl: 'http://127.0.0.1:1', username: u, password: p}}
"
    );
    run_with_file(registry, "apply -f", &resources);
    let report = format!("{}/shop/web:running\n", registry.address());
    run_with_file(registry, "in-use report --source production", &report);
    cli(registry, "image delete shop/web:removed --yes");
    let text = json!({ "text": "The *shop*" }).to_string();
    let describe = registry.client().request("PUT", DESCRIPTION).body(text);
    as_alice(describe).send().expect(200);
    let finding = json!({ "VulnerabilityID": CVE, "Severity": "CRITICAL", "PkgName": "demo" });
    scan(
        registry,
        "shop/web:running",
        "trivy",
        &trivy_report(&finding),
    );
}

pub(super) fn check(registry: &Registry) {
    let web = registry.repository("shop/web");
    web.get_manifest("running").expect(200);
    let blocked = web.request("GET", "manifests/blocked");
    as_alice(blocked).send().expect_error(403, "DENIED");
    web.get_manifest("removed").expect(404);
    let description = registry.client().get(DESCRIPTION).expect(200).json();
    assert_eq!(description["text"], "The *shop*");
    for (command, words) in [
        ("get projects -o yaml", &["shop", "1GiB", "developers"][..]),
        ("get groups -o yaml", &["developers", "alice"]),
        ("get robots -o yaml", &["shop+ci", "shop/**"]),
        ("get webhooks -o yaml", &["events", "disabled: true"]),
        ("get upstreams -o yaml", &["hub", "(stored)"]),
        ("in-use list", &["production"]),
        ("image show shop/web:running", &["production"]),
        ("trash list", &["shop/web", "removed"]),
        (&format!("vulnerabilities search {CVE}"), &["shop/web"]),
        ("store move status", &["finished"]),
    ] {
        expect_words(registry, command, words);
    }
}
