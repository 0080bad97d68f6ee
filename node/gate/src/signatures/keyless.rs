//! Verifies who made a keyless cosign signature, using only the evidence that the signature carries.
//!
//! The short-lived certificate must have been valid at a time that a trusted transparency log or
//! timestamp authority confirms.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use roadstead_config::signatures::{Keyless, Rule};
use roadstead_proto::Descriptor;
use serde_json::{Value, json};
use sigstore_verify::Error;
use sigstore_verify::types::{Artifact, Bundle, DerCertificate, Sha256Hash, SignatureContent};

use super::limits::QUOTED_CHARS_MAX;
use super::rejection::Rejection;

const CERTIFICATE_ANNOTATION: &str = "dev.sigstore.cosign/certificate";
const LOG_ENTRY_ANNOTATION: &str = "dev.sigstore.cosign/bundle";
const TIMESTAMP_ANNOTATION: &str = "dev.sigstore.cosign/rfc3161timestamp";

/// Verifies a Sigstore bundle whose envelope must sign `message`.
pub(super) fn verify_bundle(
    rule: &Rule,
    subject: &str,
    content: &[u8],
    message: &[u8],
) -> Result<(), Rejection> {
    let trust = rule.keyless.as_ref().ok_or(Rejection::UntrustedKey)?;
    let bundle: Bundle = serde_json::from_slice(content)?;
    // The caller reads the statement with its own parser, so both must have found the same one.
    match &bundle.content {
        SignatureContent::DsseEnvelope(envelope) if envelope.pae() == message => {}
        _ => return Err(Rejection::Malformed),
    }
    let digest = subject.strip_prefix("sha256:");
    let digest = digest.and_then(|hex| Sha256Hash::from_hex(hex).ok());
    let digest = digest.ok_or(Rejection::Unsupported("digest algorithm"))?;
    verify(trust, digest.into(), &bundle)
}

/// Verifies a signature in cosign's older format, which keeps the evidence in annotations.
pub(super) fn verify_annotated(
    rule: &Rule,
    layer: &Descriptor,
    payload: &[u8],
    signature: &[u8],
) -> Result<(), Rejection> {
    let trust = rule.keyless.as_ref().ok_or(Rejection::UntrustedKey)?;
    let annotation = |name| layer.annotations.get(name).filter(|it| !it.is_empty());
    let parsed = |name| annotation(name).map(|it| serde_json::from_str::<Value>(it));
    let certificate = annotation(CERTIFICATE_ANNOTATION).ok_or(Rejection::UntrustedKey)?;
    let certificate = DerCertificate::from_pem(certificate).map_err(|_| Rejection::Malformed)?;
    let entry = parsed(LOG_ENTRY_ANNOTATION).transpose()?;
    let entry = entry.as_ref().map(log_entry).transpose()?;
    let timestamp = parsed(TIMESTAMP_ANNOTATION).transpose()?;
    let timestamp = timestamp.map(|it| json!({"signedTimestamp": it["SignedRFC3161Timestamp"]}));
    // The annotation has a promise of inclusion but no proof, which only version 0.1 allows. That
    // version in turn requires an entry.
    let version = if entry.is_some() { "0.1" } else { "0.2" };
    let bundle = json!({
        "mediaType": format!("application/vnd.dev.sigstore.bundle+json;version={version}"),
        "verificationMaterial": {
            "x509CertificateChain": {"certificates": [{"rawBytes": certificate}]},
            "tlogEntries": entry.as_slice(),
            "timestampVerificationData": {"rfc3161Timestamps": timestamp.as_slice()},
        },
        "messageSignature": {"signature": STANDARD.encode(signature)},
    });
    verify(
        trust,
        payload.into(),
        &serde_json::from_str(&bundle.to_string())?,
    )
}

/// Converts Rekor's response to a log entry of a bundle.
fn log_entry(annotation: &Value) -> Result<Value, Rejection> {
    let entry = &annotation["Payload"];
    let log = entry["logID"].as_str().map(Sha256Hash::from_hex);
    let log = log.and_then(Result::ok).ok_or(Rejection::Malformed)?;
    Ok(json!({
        "logIndex": entry["logIndex"].to_string(),
        "logId": {"keyId": STANDARD.encode(log.as_bytes())},
        "kindVersion": {"kind": "hashedrekord", "version": "0.0.1"},
        "integratedTime": entry["integratedTime"].to_string(),
        "inclusionPromise": {"signedEntryTimestamp": annotation["SignedEntryTimestamp"]},
        "canonicalizedBody": entry["body"],
    }))
}

fn verify(trust: &Keyless, signed: Artifact<'_>, bundle: &Bundle) -> Result<(), Rejection> {
    if bundle.signing_certificate().is_none() {
        return Err(Rejection::UntrustedKey);
    }
    let verified = trust.verifier.verify(signed, bundle, &trust.evidence);
    let verified = verified.map_err(|error| match error {
        Error::ArtifactMismatch { .. } => Rejection::OtherImage,
        other => Rejection::Unverified(quote(&other.to_string())),
    })?;
    let issuer = verified.issuer().unwrap_or_default();
    let subject = verified.identity().map_or("", |it| it.as_str());
    if !subject.is_empty() && trust.trusts(issuer, subject) {
        return Ok(());
    }
    Err(Rejection::UntrustedSigner {
        subject: quote(subject),
        issuer: quote(issuer),
    })
}

/// Bounds text from a signature, which is cached and shown to clients.
fn quote(text: &str) -> String {
    let printable = text.chars().filter(|it| !it.is_control());
    printable.take(QUOTED_CHARS_MAX).collect()
}
