//! Keyless signatures. `keyless.json` has the output of cosign 3.0.4 for one image in both formats,
//! and the trusted root of the `tests/clients/sigstore.cjs` instance that it used.

use std::fs;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::{CONFIG, Document, image};
use roadstead_tests::{Registry, Repository, Setup};
use serde_json::{Value, json};

use super::fixture::*;

const ISSUER: &str = "https://ci.example.test";
const SUBJECT: &str = "https://git.example.test/shop/app/release.yml@refs/tags/v1";
const UNVERIFIED: &str = "does not verify against the trusted root";
const ENTRY: &str = "dev.sigstore.cosign/bundle";

fn recorded() -> Value {
    serde_json::from_str(include_str!("keyless.json")).expect("JSON")
}

fn trust(root: &Value, issuer: &str, subject: &str) -> Value {
    let identities = [json!({"issuer": issuer, "subject": subject})];
    let cosign = json!({"trustedroot": root.to_string(), "identities": identities});
    json!({"repositories": ["prod/**"], "cosign": cosign})
}

fn start() -> Registry {
    let registry = Registry::start(Setup::default());
    apply(
        &registry,
        &[trust(&recorded()["trustedroot"], ISSUER, SUBJECT)],
    );
    registry
}

/// Pushes the image that was signed.
fn push(registry: &Registry, name: &str) -> (Repository, Document) {
    let repository = registry.repository(&format!("prod/{name}"));
    let mut manifest = image(&blob(&repository, CONFIG, "{}"), &[]);
    manifest.value = recorded()["image"].clone();
    let manifest = put(&repository, manifest);
    (repository, manifest)
}

fn attach_bundle(repository: &Repository, subject: &Document, bundle: &Value) {
    attach(
        repository,
        subject,
        BUNDLE,
        blob(repository, BUNDLE, bundle.to_string()),
    );
}

fn attach_tag(repository: &Repository, subject: &Document, annotations: Value) {
    let mut layer = blob(
        repository,
        SIMPLE_SIGNING,
        recorded()["payload"].as_str().expect("text"),
    );
    layer["annotations"] = annotations;
    let config = blob(repository, CONFIG, placeholder(&layer).to_string());
    let manifest = image(&config, &[layer]);
    repository
        .put_manifest(signature_tag(subject), &manifest)
        .expect(201);
}

fn sign(repository: &Repository, subject: &Document, format: &str) {
    match format {
        "bundle" => attach_bundle(repository, subject, &recorded()["bundle"]),
        _ => attach_tag(repository, subject, recorded()["annotations"].clone()),
    }
}

#[test]
fn only_the_listed_issuer_and_subject_are_trusted() {
    let (registry, root) = (start(), &recorded()["trustedroot"]);
    for format in ["bundle", "tag"] {
        let (app, signed) = push(&registry, format);
        denied(&app, signed.digest(), UNSIGNED);
        sign(&app, &signed, format);
        for (issuer, subject) in [
            ("https://ci.example.test/", SUBJECT),
            (ISSUER, "https://git.example.test/shop/*"),
            (
                ISSUER,
                "https://git.example.test/*/release.yml@refs/tags/v1",
            ),
            (ISSUER, "https://git.example.test/shop/app/release.yml"),
        ] {
            apply(&registry, &[trust(root, issuer, subject)]);
            denied(&app, signed.digest(), "is not a trusted identity");
        }
        for subject in [
            SUBJECT,
            "https://git.example.test/shop/**",
            "https://git.example.test/shop/*/release.yml@refs/tags/v*",
        ] {
            apply(&registry, &[trust(root, ISSUER, subject)]);
            app.get_manifest(signed.digest()).expect(200);
        }
        let other = app.push_image("other", 1).manifest;
        sign(&app, &other, format);
        denied(&app, "other", "the signature is for another image");
    }
}

#[test]
fn each_log_of_the_trusted_root_must_vouch_for_the_signature() {
    let registry = start();
    for format in ["bundle", "tag"] {
        let (app, signed) = push(&registry, format);
        sign(&app, &signed, format);
        for (replaced, other) in [("tlogs", "ctlogs"), ("ctlogs", "tlogs")] {
            let mut root = recorded()["trustedroot"].clone();
            root[replaced] = root[other].clone();
            apply(&registry, &[trust(&root, ISSUER, SUBJECT)]);
            denied(&app, signed.digest(), UNVERIFIED);
        }
        apply(&registry, &[rule(&key())]);
        denied(&app, signed.digest(), "not made with a trusted key");
    }
}

#[test]
fn altered_evidence_is_rejected() {
    let registry = start();
    let forged = json!(STANDARD.encode("forged"));
    for (index, (pointer, value)) in [
        ("/verificationMaterial/tlogEntries", json!([])),
        (
            "/verificationMaterial/tlogEntries/0/integratedTime",
            json!("1700000000"),
        ),
        ("/dsseEnvelope/signatures/0/sig", forged.clone()),
    ]
    .into_iter()
    .enumerate()
    {
        let (app, signed) = push(&registry, &format!("bundle{index}"));
        let mut bundle = recorded()["bundle"].clone();
        *bundle.pointer_mut(pointer).unwrap() = value;
        attach_bundle(&app, &signed, &bundle);
        denied(&app, signed.digest(), UNVERIFIED);
    }
    let entry = recorded()["annotations"][ENTRY].clone();
    let mut backdated: Value = serde_json::from_str(entry.as_str().unwrap()).unwrap();
    backdated["Payload"]["integratedTime"] = json!(1_700_000_000);
    let (app, signed) = push(&registry, "tag");
    for (name, value) in [
        (ENTRY, json!("")),
        (ENTRY, json!(backdated.to_string())),
        ("dev.cosignproject.cosign/signature", forged),
    ] {
        let mut annotations = recorded()["annotations"].clone();
        annotations[name] = value;
        attach_tag(&app, &signed, annotations);
        denied(&app, signed.digest(), UNVERIFIED);
    }
}

#[test]
fn the_trusted_root_is_stored_in_the_policy() {
    let registry = start();
    let (app, signed) = push(&registry, "app");
    sign(&app, &signed, "bundle");
    let path = registry.directory().join("root.json");
    let text = format!("\u{feff}{:#}", recorded()["trustedroot"]);
    fs::write(&path, text.replace('\n', "\r\n")).unwrap();
    let with = |key: &str, value: Value| {
        let mut rule = trust(&Value::Null, ISSUER, SUBJECT);
        rule["cosign"]["trustedroot"] = json!("root.json");
        rule["cosign"][key] = value;
        apply_text(&registry, &json!({"signatures": [rule]}).to_string())
    };
    let identity = |issuer, subject| json!([{"issuer": issuer, "subject": subject}]);
    for (key, value, message) in [
        (
            "trustedroot",
            Value::Null,
            "both trustedroot and identities",
        ),
        ("trustedroot", json!("{}"), "invalid Sigstore trusted root"),
        ("trustedroot", json!("absent.json"), "absent.json"),
        ("identities", json!([]), "both trustedroot and identities"),
        (
            "identities",
            json!([{"issuer": ISSUER}]),
            "subject is missing",
        ),
        ("identities", identity("*", SUBJECT), "must be an exact URL"),
        (
            "identities",
            identity(ISSUER, "^https://.*"),
            "is a regular expression",
        ),
    ] {
        let stderr = with(key, value).stderr;
        assert!(stderr.contains(message), "{message}: {stderr}");
    }
    with("identities", identity(ISSUER, SUBJECT)).expect_exit(0);
    fs::remove_file(path).unwrap();
    let shown = run_cli(&registry, &["policy", "show"])
        .expect_exit(0)
        .stdout;
    apply(&registry, &[rule(&key())]);
    apply_text(&registry, &shown).expect_exit(0);
    app.get_manifest(signed.digest()).expect(200);
}
