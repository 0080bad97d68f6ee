//! Envelopes and certificate chains that notation itself refuses to produce.

use std::fs;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyUsagePurpose, date_time_ymd,
};
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::fixture::*;

const NOTATION: &str = "application/vnd.cncf.notary.signature";

/// The inputs of a signature. The default is valid.
struct Signing {
    root: CertificateParams,
    leaf: CertificateParams,
    headers: Value,
    identity: &'static str,
    has_leaf_key: bool,
}

impl Default for Signing {
    fn default() -> Self {
        let (mut root, mut leaf) = (CertificateParams::default(), CertificateParams::default());
        root.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        leaf.is_ca = IsCa::ExplicitNoCa;
        leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        leaf.distinguished_name.push(DnType::CommonName, "release");
        leaf.distinguished_name
            .push(DnType::OrganizationName, "Example, Inc.");
        let headers = json!({
            "alg": "ES256",
            "cty": "application/vnd.cncf.notary.payload.v1+json",
            "crit": ["io.cncf.notary.signingScheme"],
            "io.cncf.notary.signingScheme": "notary.x509",
        });
        Self {
            root,
            leaf,
            headers,
            identity: r"x509.subject: O=Example\, Inc., cn=release",
            has_leaf_key: true,
        }
    }
}

impl Signing {
    /// Trusts the root, and pushes a signed image as `prod/app:v1`.
    fn push(self, registry: &Registry, seed: u64) {
        let (root_key, leaf_key) = (key(), key());
        let root = self.root.self_signed(&root_key).expect("a root");
        let leaf = self
            .leaf
            .signed_by(&leaf_key, &Issuer::new(self.root, root_key))
            .expect("a leaf");
        fs::write(registry.directory().join("root.cer"), root.der()).expect("a writable directory");
        let notation = json!({"truststore": ["root.cer"], "identities": [self.identity]});
        apply(
            registry,
            &[json!({"repositories": ["prod/**"], "notation": notation})],
        );

        let app = registry.repository("prod/app");
        let subject = app.push_image("v1", seed).manifest;
        let protected = URL_SAFE_NO_PAD.encode(self.headers.to_string());
        let payload =
            URL_SAFE_NO_PAD.encode(json!({"targetArtifact": subject.descriptor()}).to_string());
        let signer = if self.has_leaf_key { leaf_key } else { key() };
        let signer =
            EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &signer.serialize_der())
                .expect("a key");
        let signature = signer.sign(
            &SystemRandom::new(),
            format!("{protected}.{payload}").as_bytes(),
        );
        let envelope = json!({
            "protected": protected,
            "payload": payload,
            "header": {"x5c": [STANDARD.encode(leaf.der()), STANDARD.encode(root.der())]},
            "signature": URL_SAFE_NO_PAD.encode(signature.expect("a signature")),
        });
        attach(
            &app,
            &subject,
            NOTATION,
            blob(&app, "application/jose+json", envelope.to_string()),
        );
    }
}

#[test]
fn each_defect_is_denied_with_its_reason() {
    type Defect = fn(&mut Signing);
    let registry = Registry::start(Setup::default());
    let app = registry.repository("prod/app");
    Signing::default().push(&registry, 0);
    app.get_manifest("v1").expect(200);
    let cases: [(&str, Defect); _] = [
        ("does not match its certificate", |s| s.has_leaf_key = false),
        ("does not chain", |s| s.root.is_ca = IsCa::ExplicitNoCa),
        ("chain has expired", |s| {
            s.root.not_after = date_time_ymd(2020, 1, 1)
        }),
        ("chain has expired", |s| {
            s.leaf.not_after = date_time_ymd(2020, 1, 1)
        }),
        ("not valid yet", |s| {
            s.leaf.not_before = date_time_ymd(3000, 1, 1)
        }),
        ("code signing", |s| s.leaf.key_usages.clear()),
        ("code signing", |s| {
            s.leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]
        }),
        ("trusted identity", |s| s.identity = "CN=release,O=Example"),
        ("trusted identity", |s| s.identity = "CN=release,OU=release"),
        ("algorithm", |s| s.headers["alg"] = json!("none")),
        ("payload type", |s| s.headers["cty"] = json!("text/plain")),
        ("critical header", |s| {
            s.headers["crit"] = json!(["io.cncf.notary.verificationPlugin"])
        }),
        ("signing scheme", |s| {
            s.headers["io.cncf.notary.signingScheme"] = json!("other")
        }),
        ("signature has expired", |s| {
            s.headers["io.cncf.notary.expiry"] = json!("2020-01-01T00:00:00+01:00")
        }),
    ];
    for (seed, (reason, defect)) in (1..).zip(cases) {
        let mut signing = Signing::default();
        defect(&mut signing);
        signing.push(&registry, seed * 100);
        denied(&app, "v1", reason);
    }
    apply(&registry, &[rule(&key())]);
    denied(&app, "v1", "does not accept notation");
}

#[test]
fn deeply_nested_cose_is_malformed() {
    let registry = Registry::start(Setup::default());
    Signing::default().push(&registry, 0);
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
