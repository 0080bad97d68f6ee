//! Which pulls are denied, and when a cached result ends.

use std::fs;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::{CONFIG, LAYER, image, index};
use roadstead_tests::{Group, Registry, Setup};
use serde_json::json;

use super::fixture::*;

#[track_caller]
fn assert_metrics(registry: &Registry, samples: &[&str]) {
    let metrics = registry.settled_metrics();
    for sample in samples {
        assert!(
            metrics.contains(&format!("roadstead_signature_{sample}\n")),
            "{sample}: {metrics}"
        );
    }
}

#[test]
fn results_are_cached_until_the_signatures_change() {
    let (registry, app, trusted) = protected();
    let manifest = app.push_image("v1", 1).manifest;
    sign_by_tag(&app, &manifest, &key());
    denied(&app, "v1", "trusted key");
    denied(&app, manifest.digest(), "trusted key");
    sign_by_tag(&app, &manifest, &trusted);
    app.get_manifest("v1").expect(200);
    let response = app.get_manifest(manifest.digest()).expect(200);
    assert_eq!(response.header("cache-control"), "no-cache");
    assert_metrics(
        &registry,
        &[
            "verifications_total 2",
            r#"checks_total{result="denied"} 2"#,
            r#"checks_total{result="verified"} 2"#,
        ],
    );

    for (name, status) in [("prod/other", 403), ("dev/app", 200)] {
        let other = registry.repository(name);
        other.push_image("v1", 1);
        other.get_manifest("v1").expect(status);
    }
    app.delete_manifest(signature_tag(&manifest)).expect(202);
    let conditional = registry
        .client()
        .request("GET", "/v2/prod/app/manifests/v1");
    conditional
        .header("if-none-match", response.header("etag"))
        .send()
        .expect(403);
}

#[test]
fn changes_apply_to_the_next_pull_on_every_node() {
    let (group, trusted) = (Group::start(3), key());
    let expect = |status| {
        for node in &group.nodes {
            node.repository("prod/app")
                .get_manifest("v1")
                .expect(status);
        }
    };
    let app = group.nodes[0].repository("prod/app");
    let manifest = app.push_image("v1", 1).manifest;
    expect(200);
    apply(&group.nodes[1], &[rule(&trusted)]);
    expect(403);
    let signature = attest(&app, &manifest, &trusted, SIGN);
    expect(200);
    app.delete_manifest(signature.digest()).expect(202);
    expect(403);
    put(&app, signature);
    expect(200);
    apply(&group.nodes[2], &[rule(&key())]);
    expect(403);
}

#[test]
fn a_signed_index_covers_only_its_descendants() {
    let (registry, app, trusted) = protected();
    let child = app.push_image("child", 1).manifest;
    let layer = blob(&app, LAYER, child.bytes());
    sign_by_tag(
        &app,
        &put(&app, image(&blob(&app, CONFIG, "{}"), &[layer])),
        &trusted,
    );
    denied(&app, "child", UNSIGNED);

    let inner = put(&app, index(&[child.descriptor()]));
    let outer = put(&app, index(&[inner.descriptor()]));
    sign_by_tag(&app, &outer, &trusted);
    for covered in [&child, &inner, &outer] {
        app.get_manifest(covered.digest()).expect(200);
    }
    let copy = |source: &str, target: &str| {
        run_cli(
            &registry,
            &["image", "copy", source, target, "--require-pullable"],
        )
    };
    let refused = copy("prod/app:child", "prod/web:1").stderr;
    assert!(refused.contains("was not changed"), "{refused}");
    copy(&format!("prod/app@{}", outer.digest()), "prod/web:all").expect_exit(0);
    copy("prod/app:child", "prod/web:1").expect_exit(0);
    let parent = put(&app, index(&[outer.descriptor()]));
    denied(&app, parent.digest(), UNSIGNED);
    for deleted in [parent, outer] {
        app.delete_manifest(deleted.digest()).expect(202);
    }
    denied(&app, "child", UNSIGNED);
}

#[test]
fn every_matching_rule_must_be_satisfied() {
    let (registry, app, build) = protected();
    let release = key();
    apply(&registry, &[rule(&build), rule(&release)]);
    // Large manifests are served by another code path.
    let large = app
        .push_content(1)
        .manifest
        .with("annotations", json!({"a": "a".repeat(300_000)}));
    let large = put(&app, large);
    attest(&app, &large, &build, SIGN);
    denied(&app, large.digest(), "trusted key");
    attest(&app, &large, &release, SIGN);
    assert_eq!(
        app.get_manifest(large.digest()).expect(200).json(),
        large.value
    );
}

#[test]
fn invalid_signatures_neither_pass_nor_hide_a_valid_one() {
    let (_registry, app, trusted) = protected();
    let (signed, unsigned) = (
        app.push_image("signed", 1).manifest,
        app.push_image("unsigned", 2).manifest,
    );
    attest(&app, &unsigned, &trusted, "https://slsa.dev/provenance/v1");
    denied(&app, "unsigned", UNSIGNED);
    let valid = attest(&app, &signed, &trusted, SIGN);
    for size in (0..20).chain([300_000]) {
        for subject in [&signed, &unsigned] {
            attach(&app, subject, BUNDLE, blob(&app, BUNDLE, "[".repeat(size)));
        }
    }
    denied(&app, "unsigned", "malformed");
    app.get_manifest("signed").expect(200);
    put(&app, valid.with("subject", unsigned.descriptor()));
    denied(&app, "unsigned", "another image");
}

#[test]
fn audit_mode_logs_and_serves() {
    let (registry, app, trusted) = protected();
    let mut audit = rule(&trusted);
    audit["mode"] = json!("audit");
    apply(&registry, std::slice::from_ref(&audit));
    let digest = app.push_image("v1", 1).manifest.digest();
    app.get_manifest("v1").expect(200);
    registry.wait_for_log(&[
        "signature policy would deny the pull",
        digest.as_str(),
        UNSIGNED,
    ]);
    assert_metrics(&registry, &[r#"checks_total{result="audited"} 1"#]);
    apply(&registry, &[audit, rule(&trusted)]);
    denied(&app, "v1", UNSIGNED);
}

#[test]
fn only_signers_and_exempt_accounts_read_unsigned_manifests() {
    let mut registry = Registry::start(Setup::default());
    registry.repository("prod/app").push_image("v1", 1);
    let mut rule = rule(&key());
    rule["exempt"] = json!(["scanner"]);
    apply(&registry, &[rule]);
    let (path, hash) = (
        registry.directory().join("htpasswd"),
        bcrypt::hash("secret", 4).unwrap(),
    );
    fs::write(&path, format!("ci:{hash}\nreader:{hash}\nscanner:{hash}\n")).unwrap();
    registry.variable(
        "REGISTRY_AUTH",
        &format!("htpasswd: {{realm: test, path: {path:?}}}"),
    );
    let access = json!({"rules": [
        {"repositories": ["**"], "actions": ["pull"], "anonymous": true},
        {"repositories": ["**"], "actions": ["push"], "users": ["ci"]},
    ]});
    registry.variable("REGISTRY_ACCESS", &access.to_string());
    registry.restart();
    let (client, path) = (registry.client(), "/v2/prod/app/manifests/v1");
    client.get(path).expect(401);
    let issued = client
        .get("/v2/token?scope=repository:prod/app:pull")
        .json();
    let anonymous = format!("Bearer {}", issued["token"].as_str().unwrap());
    client
        .request("GET", path)
        .header("authorization", &anonymous)
        .send()
        .expect_error(403, "DENIED")
        .mentions(UNSIGNED);
    for (user, method, agent, status) in [
        ("ci", "GET", "cosign/v3.0.4", 200),
        ("ci", "GET", "notation/1.3.2", 200),
        ("ci", "HEAD", "docker/28", 200),
        ("ci", "GET", "docker/28", 403),
        ("reader", "GET", "cosign/v3.0.4", 403),
        ("reader", "HEAD", "containerd/2", 403),
        ("scanner", "GET", "trivy", 200),
    ] {
        let credentials = format!("Basic {}", STANDARD.encode(format!("{user}:secret")));
        let request = registry
            .client()
            .request(method, "/v2/prod/app/manifests/v1");
        request
            .header("authorization", &credentials)
            .header("user-agent", agent)
            .send()
            .expect(status);
    }
}

#[test]
fn a_pull_through_cache_fetches_signatures_and_applies_the_rules() {
    let (mut upstream, trusted) = (Registry::start(Setup::default()), key());
    let source = upstream.repository("prod/app");
    let tagged = source.push_image("tagged", 1).manifest;
    sign_by_tag(&source, &tagged, &trusted);
    let child = source.push_image("child", 2).manifest;
    let parent = put(&source, index(&[child.descriptor()]));
    attest(&source, &parent, &trusted, SIGN);
    let sbom = attach(
        &source,
        &parent,
        "application/spdx+json",
        blob(&source, "text/spdx", "SPDXVersion: SPDX-2.3"),
    );
    source.push_image("unsigned", 3);
    sign_by_tag(&source, &source.push_image("untrusted", 4).manifest, &key());

    let cache = Registry::start(Setup::default().with(
        "proxy",
        &format!("remoteurl: http://{}", upstream.address()),
    ));
    let app = cache.repository("prod/app");
    source.push_image("early", 5);
    app.get_manifest("early").expect(200);
    apply(&cache, &[rule(&trusted)]);
    for _ in ["miss", "hit"] {
        app.get_manifest(signature_tag(&tagged)).expect(200);
        app.get_manifest("tagged").expect(200);
        for manifest in [&sbom, &parent, &child] {
            app.get_manifest(manifest.digest()).expect(200);
        }
        denied(&app, "unsigned", UNSIGNED);
        denied(&app, "untrusted", "trusted key");
    }
    upstream.kill();
    app.get_manifest("tagged").expect(200);
    app.get_manifest("early").expect(503);
}
