//! Fuzz checks of signatures and attachments.
//!
//! A mutated envelope stops at the signature check, so other checks sign their input first.

use std::sync::LazyLock;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair,
    EcdsaSigningAlgorithm,
};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use coset::cbor::Value as Cbor;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use roadstead_config::signatures::Rule;
use roadstead_fuzzing::{DIGEST, Parser, accepted, samples};
use roadstead_proto::Descriptor;
use roadstead_proto::rpc::policy::SignatureRule;
use serde_json::{Value, json};

use super::document::{is_document, starts_like_text};
use super::rejection::{Rejection, ValidUntil};
use super::{cosign, notation};

const OTHER_DIGEST: &str = "sha256:other";
const NOW: i64 = 1_700_000_000;
/// 2030-01-01T00:00:00Z.
const EXPIRY: i64 = 1_893_456_000;

/// Fixed keys, so that a saved input gives the same result in every process.
struct Signer {
    key: Vec<u8>,
    certificate: Vec<u8>,
    stored: SignatureRule,
    rule: Rule,
}

static SIGNER: LazyLock<Signer> = LazyLock::new(|| {
    let pair = |byte| KeyPair::try_from(private_key(byte)).expect("a valid key");
    let named = |name| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params
    };
    let (mut root, mut leaf) = (named("root"), named("release"));
    root.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    leaf.is_ca = IsCa::ExplicitNoCa;
    leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    let stored = SignatureRule {
        repositories: vec!["**".to_owned()],
        cosign_keys: vec![pair(2).public_key_pem()],
        notation_trust_store: vec![root.self_signed(&pair(1)).expect("a root").pem()],
        notation_identities: vec!["CN=release".to_owned()],
        ..SignatureRule::default()
    };
    let leaf = leaf.signed_by(&pair(2), &Issuer::new(root, pair(1)));
    Signer {
        key: private_key(2),
        certificate: leaf.expect("a certificate").der().to_vec(),
        rule: Rule::parse(&stored).expect("a valid rule"),
        stored,
    }
});

/// A P-256 key in PKCS #8 whose scalar repeats `byte`.
fn private_key(byte: u8) -> Vec<u8> {
    let header = STANDARD.decode("MEECAQAwEwYHKoZIzj0CAQYIKoZIzj0DAQcEJzAlAgEBBCA=");
    [header.expect("base64"), vec![byte; 32]].concat()
}

fn sign(algorithm: &'static EcdsaSigningAlgorithm, message: &[u8]) -> Vec<u8> {
    let key = EcdsaKeyPair::from_pkcs8(algorithm, &SIGNER.key).expect("a valid key");
    let signature = key.sign(&SystemRandom::new(), message);
    signature.expect("a signature").as_ref().to_vec()
}

fn layer(media_type: &str, annotations: &Value) -> Descriptor {
    let layer = json!({"mediaType": media_type, "digest": DIGEST, "annotations": annotations});
    serde_json::from_value(layer).expect("a descriptor")
}

fn statement() -> String {
    let subject = json!({"digest": {"sha256": DIGEST["sha256:".len()..]}});
    json!({"predicateType": cosign::SIGN_PREDICATE, "subject": [subject]}).to_string()
}

fn bundle(payload: &[u8]) -> Vec<u8> {
    let header = format!("DSSEv1 28 application/vnd.in-toto+json {} ", payload.len());
    let message = [header.as_bytes(), payload].concat();
    let signature = STANDARD.encode(sign(&ECDSA_P256_SHA256_ASN1_SIGNING, &message));
    let envelope = json!({"payload": STANDARD.encode(payload), "signatures": [{"sig": signature}]});
    json!({"dsseEnvelope": envelope}).to_string().into()
}

fn verify_bundle(subject: &str, content: &[u8]) -> Result<(), Rejection> {
    let layer = layer(cosign::BUNDLE_PREFIX, &json!({}));
    cosign::verify(&SIGNER.rule, subject, &layer, content)
}

roadstead_fuzzing::parsers! {
    fuzz_cosign_bundles: COSIGN_BUNDLES,
    fuzz_cosign_payloads: COSIGN_PAYLOADS,
    fuzz_notation_envelopes: NOTATION_ENVELOPES,
    fuzz_notation_headers: NOTATION_HEADERS,
    fuzz_trust: TRUST,
    fuzz_documents: DOCUMENTS,
}

/// Only the statement that was signed is accepted.
const COSIGN_BUNDLES: Parser = Parser {
    seeds: || vec![bundle(statement().as_bytes())],
    check: |input| {
        if accepted(verify_bundle(DIGEST, input)).is_none() {
            return false;
        }
        let is_escaped = input.contains(&b'\\');
        assert!(is_escaped || contains(input, STANDARD.encode(statement()).as_bytes()));
        assert_eq!(
            verify_bundle(OTHER_DIGEST, input),
            Err(Rejection::OtherImage)
        );
        true
    },
};

/// A signed payload is accepted only if it names the image.
const COSIGN_PAYLOADS: Parser = Parser {
    seeds: || {
        let critical = json!({
            "type": "cosign container image signature",
            "image": {"docker-manifest-digest": DIGEST},
        });
        samples(&[json!({"critical": critical}).to_string(), statement()])
    },
    check: |input| {
        let signature = STANDARD.encode(sign(&ECDSA_P256_SHA256_ASN1_SIGNING, input));
        let layer = layer(
            "a/b",
            &json!({"dev.cosignproject.cosign/signature": signature}),
        );
        let results = [
            cosign::verify(&SIGNER.rule, DIGEST, &layer, input),
            verify_bundle(DIGEST, &bundle(input)),
        ];
        assert!(!results.contains(&Err(Rejection::UntrustedKey)));
        if !results.contains(&Ok(())) {
            return false;
        }
        let payload: Value = serde_json::from_slice(input).expect("a payload is JSON");
        assert!(payload.to_string().contains(&DIGEST["sha256:".len()..]));
        true
    },
};

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

fn cbor(value: &Cbor) -> Vec<u8> {
    let mut bytes = Vec::new();
    coset::cbor::into_writer(value, &mut bytes).expect("writing to memory");
    bytes
}

/// The protected headers of a JWS and of a COSE envelope.
fn notation_headers() -> Vec<Vec<u8>> {
    let (scheme, expiry) = ("io.cncf.notary.signingScheme", "io.cncf.notary.expiry");
    let content_type = "application/vnd.cncf.notary.payload.v1+json";
    let jws = json!({
        "alg": "ES256",
        "crit": [scheme, expiry],
        "cty": content_type,
        scheme: "notary.x509",
        expiry: "2030-01-01T00:00:00Z",
    });
    let cose = Cbor::Map(vec![
        (1.into(), (-7).into()),
        (2.into(), Cbor::Array(vec![scheme.into(), expiry.into()])),
        (3.into(), content_type.into()),
        (scheme.into(), "notary.x509".into()),
        (expiry.into(), Cbor::Tag(1, Box::new(EXPIRY.into()))),
    ]);
    vec![jws.to_string().into(), cbor(&cose)]
}

/// Signs protected headers, as JWS if they start like JSON and as COSE otherwise.
fn notation_envelope(headers: &[u8]) -> Vec<u8> {
    let payload = json!({"targetArtifact": {"digest": DIGEST}}).to_string();
    let sign = |message: &[u8]| sign(&ECDSA_P256_SHA256_FIXED_SIGNING, message);
    if headers.starts_with(b"{") {
        let [headers, payload] = [headers, payload.as_bytes()].map(|it| URL_SAFE_NO_PAD.encode(it));
        let signature = URL_SAFE_NO_PAD.encode(sign(format!("{headers}.{payload}").as_bytes()));
        let envelope = json!({
            "protected": headers,
            "header": {"x5c": [STANDARD.encode(&SIGNER.certificate)]},
            "payload": payload,
            "signature": signature,
        });
        return envelope.to_string().into();
    }
    let (headers, payload) = (Cbor::from(headers), Cbor::from(payload.as_bytes()));
    let no_data = Cbor::Bytes(Vec::new());
    let message = vec![
        "Signature1".into(),
        headers.clone(),
        no_data,
        payload.clone(),
    ];
    let signature = Cbor::Bytes(sign(&cbor(&Cbor::Array(message))));
    let chain = Cbor::Array(vec![Cbor::Bytes(SIGNER.certificate.clone())]);
    let fields = vec![
        headers,
        Cbor::Map(vec![(33.into(), chain)]),
        payload,
        signature,
    ];
    cbor(&Cbor::Tag(18, Box::new(Cbor::Array(fields))))
}

/// Returns the expiry of an accepted envelope, which must hold for no other image and no later time.
fn check_notation(envelope: &[u8]) -> Option<ValidUntil> {
    let format = if envelope.starts_with(b"{") {
        "jose+json"
    } else {
        "cose"
    };
    let layer = layer(&format!("application/{format}"), &json!({}));
    let verify = |subject, now| notation::verify(&SIGNER.rule, subject, &layer, envelope, now);
    let until = accepted(verify(DIGEST, NOW))?;
    assert!(until > NOW && verify(DIGEST, until + 1).is_err());
    assert_eq!(verify(OTHER_DIGEST, NOW), Err(Rejection::OtherImage));
    Some(until)
}

/// No change to an envelope extends its validity.
const NOTATION_ENVELOPES: Parser = Parser {
    seeds: || {
        notation_headers()
            .iter()
            .map(|it| notation_envelope(it))
            .collect()
    },
    check: |input| {
        check_notation(input)
            .inspect(|until| assert_eq!(*until, EXPIRY))
            .is_some()
    },
};

const NOTATION_HEADERS: Parser = Parser {
    seeds: notation_headers,
    check: |input| check_notation(&notation_envelope(input)).is_some(),
};

/// A key, a certificate or a subject in a rule. A key or a trust store is never left empty.
const TRUST: Parser = Parser {
    seeds: || {
        samples(&[
            &SIGNER.stored.cosign_keys[0],
            &SIGNER.stored.notation_trust_store[0],
            r"x509.subject: CN=release, O=a\, b",
        ])
    },
    check: |input| {
        let texts = vec![String::from_utf8_lossy(input).into_owned()];
        let mut stored = SIGNER.stored.clone();
        match input {
            _ if contains(input, b"PUBLIC KEY") => stored.cosign_keys = texts,
            _ if contains(input, b"CERTIFICATE") => stored.notation_trust_store = texts,
            _ => stored.notation_identities = texts,
        }
        accepted(Rule::parse(&stored).map_err(String::from))
            .inspect(|rule| assert!(!rule.keys.is_empty() && !rule.trust_store.is_empty()))
            .is_some()
    },
};

/// The size of a document does not change the verdict, and a tar archive is never a document.
const DOCUMENTS: Parser = Parser {
    seeds: || {
        samples(&[
            &b"{\"a\": [1, \"b\"]}\n[2]"[..],
            b"<?xml version=\"1.0\"?><!-- a --><bom a=\"b\"><c/>d<![CDATA[e]]></bom>",
            b"SPDXVersion: SPDX-2.3\n# a\nComment: <text>b\nc</text>\n",
            b"\xff\xfe{\0}\0",
            b"\xd2\x84\x40\xa0\x41a\x41b",
        ])
    },
    check: |input| {
        if !is_document(input) {
            return false;
        }
        // Large files are screened by their start. COSE envelopes are never large.
        assert!(starts_like_text(input) || input.starts_with(b"\xd2\x84"));
        assert!(!is_document(&with_tar_checksum(input)));
        true
    },
};

fn with_tar_checksum(content: &[u8]) -> Vec<u8> {
    let mut archive = content.to_vec();
    archive.resize(content.len().max(512), b' ');
    archive[148..156].fill(b' ');
    let sum: u32 = archive[..512].iter().copied().map(u32::from).sum();
    archive[148..154].copy_from_slice(format!("{sum:06o}").as_bytes());
    archive
}
