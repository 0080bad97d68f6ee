//! Signatures in the format of notation. The `gate` crate tests each defect.

use std::fs;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyUsagePurpose};
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::fixture::*;

const NOTATION: &str = "application/vnd.cncf.notary.signature";

/// Trusts a new root for `identity`, and pushes an image that `release` has signed as `prod/app:v1`.
fn push_signed(registry: &Registry, identity: &str, seed: u64) {
    let (mut root, mut leaf) = (CertificateParams::default(), CertificateParams::default());
    root.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    leaf.is_ca = IsCa::ExplicitNoCa;
    leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    leaf.distinguished_name.push(DnType::CommonName, "release");
    let (root_key, leaf_key) = (key(), key());
    let certificate = root.self_signed(&root_key).expect("a root");
    let leaf = leaf.signed_by(&leaf_key, &Issuer::new(root, root_key));
    let chain = [leaf.expect("a leaf"), certificate];
    let store = registry.directory().join("root.cer");
    fs::write(store, chain[1].der()).expect("a writable directory");
    let notation = json!({"truststore": ["root.cer"], "identities": [identity]});
    apply(
        registry,
        &[json!({"repositories": ["prod/**"], "notation": notation})],
    );

    let app = registry.repository("prod/app");
    let subject = app.push_image("v1", seed).manifest;
    let headers = json!({
        "alg": "ES256",
        "cty": "application/vnd.cncf.notary.payload.v1+json",
        "crit": ["io.cncf.notary.signingScheme"],
        "io.cncf.notary.signingScheme": "notary.x509",
    });
    let payload = json!({"targetArtifact": subject.descriptor()});
    let [protected, payload] =
        [headers, payload].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
    let signer =
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &leaf_key.serialize_der());
    let message = format!("{protected}.{payload}");
    let signature = signer
        .expect("a key")
        .sign(&SystemRandom::new(), message.as_bytes());
    let envelope = json!({
        "protected": protected,
        "payload": payload,
        "header": {"x5c": chain.map(|certificate| STANDARD.encode(certificate.der()))},
        "signature": URL_SAFE_NO_PAD.encode(signature.expect("a signature")),
    });
    let layer = blob(&app, "application/jose+json", envelope.to_string());
    attach(&app, &subject, NOTATION, layer);
}

#[test]
fn a_defect_is_denied_with_its_reason() {
    let registry = Registry::start(Setup::default());
    let app = registry.repository("prod/app");
    push_signed(&registry, "CN=release", 0);
    app.get_manifest("v1").expect(200);
    push_signed(&registry, "CN=release,O=Example", 100);
    denied(&app, "v1", "trusted identity");
    apply(&registry, &[rule(&key())]);
    denied(&app, "v1", "does not accept notation");
}

#[test]
fn deeply_nested_cose_is_malformed() {
    let registry = Registry::start(Setup::default());
    push_signed(&registry, "CN=release", 0);
    let app = registry.repository("prod/app");
    let subject = app.push_image("v2", 100).manifest;
    let wrap = |before: &[u8], bytes: &[u8], after: &[u8]| {
        [
            before,
            b"\x5a",
            &(bytes.len() as u32).to_be_bytes(),
            bytes,
            after,
        ]
        .concat()
    };
    // Each protected header holds a countersignature with a protected header of its own.
    let nested = (0..10_000).fold(Vec::new(), |inner, _| {
        wrap(b"\xa1\x07\x83", &inner, b"\xa0\x40")
    });
    for envelope in [
        wrap(b"\xd2\x84", &nested, b"\xa0\x40\x40"),
        vec![0x81; 100_000],
    ] {
        attach(
            &app,
            &subject,
            NOTATION,
            blob(&app, "application/cose", envelope),
        );
        denied(&app, "v2", "malformed");
    }
}
