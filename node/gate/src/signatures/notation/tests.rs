//! Envelopes and certificate chains that notation itself refuses to produce.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use roadstead_fuzzing::DIGEST;
use roadstead_proto::rpc::policy::SignatureRule;
use serde_json::json;

use super::*;

const NOW: i64 = 1_700_000_000;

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
    /// Signs an image, and verifies the signature with a rule that trusts the root.
    fn verify(self) -> Result<ValidUntil, Rejection> {
        let generate = |()| KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let [root_key, leaf_key, other_key] = [(); 3].map(generate);
        let root = self.root.self_signed(&root_key).unwrap();
        let issuer = Issuer::new(self.root, root_key);
        let leaf = self.leaf.signed_by(&leaf_key, &issuer).unwrap();
        let rule = Rule::parse(&SignatureRule {
            repositories: vec!["**".to_owned()],
            notation_trust_store: vec![root.pem()],
            notation_identities: vec![self.identity.to_owned()],
            ..SignatureRule::default()
        });

        let payload = json!({"targetArtifact": {"digest": DIGEST}});
        let [protected, payload] =
            [self.headers, payload].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let key = if self.has_leaf_key {
            leaf_key
        } else {
            other_key
        };
        let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &key.serialize_der());
        let message = format!("{protected}.{payload}");
        let signature = key.unwrap().sign(&SystemRandom::new(), message.as_bytes());
        let envelope = json!({
            "protected": protected,
            "payload": payload,
            "header": {"x5c": [STANDARD.encode(leaf.der()), STANDARD.encode(root.der())]},
            "signature": URL_SAFE_NO_PAD.encode(signature.unwrap()),
        });
        let layer = json!({"mediaType": "application/jose+json", "digest": DIGEST});
        let layer = serde_json::from_value(layer).unwrap();
        let content = envelope.to_string();
        verify(&rule.unwrap(), DIGEST, &layer, content.as_bytes(), NOW)
    }
}

#[test]
fn each_defect_is_rejected_with_its_reason() {
    type Defect = fn(&mut Signing);
    assert!(Signing::default().verify().is_ok());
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
    for (reason, defect) in cases {
        let mut signing = Signing::default();
        defect(&mut signing);
        let rejection = signing.verify().expect_err(reason).to_string();
        assert!(rejection.contains(reason), "{reason}: {rejection}");
    }
}
