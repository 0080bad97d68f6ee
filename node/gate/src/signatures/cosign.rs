//! Verifies cosign signatures, and checks that they are for the image.
//!
//! <https://github.com/sigstore/cosign/tree/main/specs>

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use roadstead_config::signatures::Rule;
use roadstead_proto::Descriptor;
use serde::Deserialize;
use serde_json::Value;

use super::keyless;
use super::rejection::Rejection;

pub(super) const ARTIFACT_TYPE: &str = "application/vnd.dev.cosign.artifact.sig.v1+json";
/// Starts the media type of every version of the Sigstore bundle.
pub(super) const BUNDLE_PREFIX: &str = "application/vnd.dev.sigstore.bundle";
/// Distinguishes the bundles of `cosign sign` from those of `cosign attest`.
pub(super) const SIGN_PREDICATE: &str = "https://sigstore.dev/cosign/sign/v1";
pub(super) const PREDICATE_ANNOTATION: &str = "dev.sigstore.bundle.predicateType";
const SIGNATURE_ANNOTATION: &str = "dev.cosignproject.cosign/signature";
const IN_TOTO: &str = "application/vnd.in-toto+json";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Bundle {
    dsse_envelope: Envelope,
}

#[derive(Deserialize)]
struct Envelope {
    payload: String,
    /// The bundle format allows exactly one.
    signatures: [Signature; 1],
}

#[derive(Deserialize)]
struct Signature {
    sig: String,
}

/// Verifies one layer of a signature manifest against the digest `subject`.
pub(super) fn verify(
    rule: &Rule,
    subject: &str,
    layer: &Descriptor,
    content: &[u8],
) -> Result<(), Rejection> {
    if layer.media_type.as_str().starts_with(BUNDLE_PREFIX) {
        return verify_bundle(rule, subject, content);
    }
    let signature = layer.annotations.get(SIGNATURE_ANNOTATION);
    let signature = decode(signature.ok_or(Rejection::Malformed)?)?;
    if !has_trusted_key(rule, content, &signature) {
        keyless::verify_annotated(rule, layer, content, &signature)?;
    }
    let payload: Value = serde_json::from_slice(content)?;
    if payload["critical"]["type"] != "cosign container image signature" {
        return Err(Rejection::Unsupported("payload type"));
    }
    if payload["critical"]["image"]["docker-manifest-digest"] != subject {
        return Err(Rejection::OtherImage);
    }
    Ok(())
}

fn verify_bundle(rule: &Rule, subject: &str, content: &[u8]) -> Result<(), Rejection> {
    let envelope = serde_json::from_slice::<Bundle>(content)?.dsse_envelope;
    let payload = STANDARD.decode(&envelope.payload)?;
    // DSSE signs the payload type too, so an envelope of any other type fails here.
    let header = format!("DSSEv1 {} {IN_TOTO} {} ", IN_TOTO.len(), payload.len());
    let message = [header.as_bytes(), payload.as_slice()].concat();
    if !has_trusted_key(rule, &message, &decode(&envelope.signatures[0].sig)?) {
        keyless::verify_bundle(rule, subject, content, &message)?;
    }
    let statement: Value = serde_json::from_slice(&payload)?;
    if statement["predicateType"] != SIGN_PREDICATE {
        return Err(Rejection::Unsigned);
    }
    let (algorithm, hex) = subject.split_once(':').ok_or(Rejection::OtherImage)?;
    let mut subjects = statement["subject"].as_array().into_iter().flatten();
    if !subjects.any(|subject| subject["digest"][algorithm] == hex) {
        return Err(Rejection::OtherImage);
    }
    Ok(())
}

fn decode(signature: &str) -> Result<Vec<u8>, Rejection> {
    // `cosign attach signature` keeps the line breaks of a file.
    Ok(STANDARD.decode(signature.replace(['\r', '\n'], ""))?)
}

fn has_trusted_key(rule: &Rule, message: &[u8], signature: &[u8]) -> bool {
    rule.keys.iter().any(|key| key.verifies(message, signature))
}
