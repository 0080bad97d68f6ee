//! Policies, and signatures in cosign's formats.

use std::fmt::Display;
use std::fs;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{KeyPair, SigningKey};
use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::fixture::{CONFIG, Document, descriptor, image};
use roadstead_tests::{Registry, Repository, Setup};
use serde_json::{Value, json};

pub(crate) const UNSIGNED: &str = "no signature was found";
pub(crate) const SIMPLE_SIGNING: &str = "application/vnd.dev.cosign.simplesigning.v1+json";
pub(crate) const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
pub(crate) const SIGN: &str = "https://sigstore.dev/cosign/sign/v1";

pub(crate) fn key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key")
}

pub(crate) fn rule(key: &KeyPair) -> Value {
    json!({"repositories": ["prod/**"], "cosign": {"keys": [key.public_key_pem()]}})
}

pub(crate) fn apply_text(registry: &Registry, text: &str) -> CliOutput {
    let path = registry.directory().join("policy.yml");
    fs::write(&path, text).expect("a writable directory");
    run_cli(registry, &["policy", "apply", &path.to_string_lossy()])
}

pub(crate) fn apply(registry: &Registry, rules: &[Value]) {
    apply_text(registry, &json!({"signatures": rules}).to_string()).expect_exit(0);
}

/// A registry that requires the returned key in the returned repository.
pub(crate) fn protected() -> (Registry, Repository, KeyPair) {
    let (registry, key) = (Registry::start(Setup::default().with_debug()), key());
    apply(&registry, &[rule(&key)]);
    let repository = registry.repository("prod/app");
    (registry, repository, key)
}

#[track_caller]
pub(crate) fn denied(repository: &Repository, reference: impl Display, reason: &str) {
    repository
        .get_manifest(reference)
        .expect_error(403, "DENIED")
        .mentions(reason);
}

pub(crate) fn blob(repository: &Repository, media_type: &str, content: impl AsRef<[u8]>) -> Value {
    repository.push_blob(content.as_ref());
    descriptor(media_type, content.as_ref())
}

pub(crate) fn put(repository: &Repository, manifest: Document) -> Document {
    repository
        .put_manifest(manifest.digest(), &manifest)
        .expect(201);
    manifest
}

pub(crate) fn attach(
    repository: &Repository,
    subject: &Document,
    artifact_type: &str,
    layer: Value,
) -> Document {
    let config = blob(repository, "application/vnd.oci.empty.v1+json", "{}");
    let manifest = image(&config, &[layer]).with("artifactType", json!(artifact_type));
    put(repository, manifest.with("subject", subject.descriptor()))
}

pub(crate) fn signature_tag(subject: &Document) -> String {
    format!("sha256-{}.sig", subject.digest().hex())
}

fn signature(key: &KeyPair, message: &str) -> String {
    STANDARD.encode(key.sign(message.as_bytes()).expect("a signature"))
}

/// The image configuration of a `.sig` tag.
pub(crate) fn placeholder(layer: &Value) -> Value {
    let rootfs = json!({"type": "layers", "diff_ids": [layer["digest"]]});
    json!({"architecture": "", "os": "", "config": {}, "rootfs": rootfs})
}

pub(crate) fn sign_by_tag(repository: &Repository, subject: &Document, key: &KeyPair) -> Document {
    let payload = json!({"critical": {
        "type": "cosign container image signature",
        "image": {"docker-manifest-digest": subject.digest()},
    }})
    .to_string();
    let mut layer = blob(repository, SIMPLE_SIGNING, &payload);
    layer["annotations"] = json!({"dev.cosignproject.cosign/signature": signature(key, &payload)});
    let manifest = image(
        &blob(repository, CONFIG, placeholder(&layer).to_string()),
        &[layer],
    );
    repository
        .put_manifest(signature_tag(subject), &manifest)
        .expect(201);
    manifest
}

pub(crate) fn attest(
    repository: &Repository,
    subject: &Document,
    key: &KeyPair,
    predicate: &str,
) -> Document {
    let subjects = json!([{"digest": {"sha256": subject.digest().hex()}}]);
    let statement = json!({"subject": subjects, "predicateType": predicate}).to_string();
    let message = format!(
        "DSSEv1 28 application/vnd.in-toto+json {} {statement}",
        statement.len()
    );
    let bundle = json!({"dsseEnvelope": {
        "payload": STANDARD.encode(statement),
        "signatures": [{"sig": signature(key, &message)}],
    }});
    attach(
        repository,
        subject,
        BUNDLE,
        blob(repository, BUNDLE, bundle.to_string()),
    )
}
