//! Verifies Notary Project signatures in JWS and COSE envelopes.
//!
//! <https://github.com/notaryproject/specifications/blob/main/specs/signature-specification.md>

use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use chrono::{DateTime, Utc};
use coset::cbor::Value as Cbor;
use coset::{
    ContentType, CoseSign1, Header, Label, RegisteredLabelWithPrivate, TaggedCborSerializable, iana,
};
use roadstead_config::signatures::Rule;
use roadstead_proto::Descriptor;
use rustls::pki_types::CertificateDer;
use serde::Deserialize;
use serde_json::Value;

use super::certificates;
use super::limits::CBOR_DEPTH_MAX;
use super::rejection::{Rejection, ValidUntil};

pub(super) const ARTIFACT_TYPE: &str = "application/vnd.cncf.notary.signature";
const PAYLOAD_TYPE: &str = "application/vnd.cncf.notary.payload.v1+json";
const SCHEME: &str = "io.cncf.notary.signingScheme";
const EXPIRY: &str = "io.cncf.notary.expiry";
const COUNTERSIGNATURE: i64 = 7;
const X5CHAIN: i64 = 33;

/// The allowed algorithms, with their JWS and COSE identifiers.
static ALGORITHMS: [(&str, iana::Algorithm, &dyn VerificationAlgorithm); 6] = [
    (
        "PS256",
        iana::Algorithm::PS256,
        &signature::RSA_PSS_2048_8192_SHA256,
    ),
    (
        "PS384",
        iana::Algorithm::PS384,
        &signature::RSA_PSS_2048_8192_SHA384,
    ),
    (
        "PS512",
        iana::Algorithm::PS512,
        &signature::RSA_PSS_2048_8192_SHA512,
    ),
    (
        "ES256",
        iana::Algorithm::ES256,
        &signature::ECDSA_P256_SHA256_FIXED,
    ),
    (
        "ES384",
        iana::Algorithm::ES384,
        &signature::ECDSA_P384_SHA384_FIXED,
    ),
    (
        "ES512",
        iana::Algorithm::ES512,
        &signature::ECDSA_P521_SHA512_FIXED,
    ),
];

/// The fields that both formats have.
struct Envelope {
    algorithm: Option<&'static dyn VerificationAlgorithm>,
    content_type: String,
    scheme: String,
    has_unknown_critical_header: bool,
    expiry: Option<i64>,
    chain: Vec<CertificateDer<'static>>,
    payload: Vec<u8>,
    /// The protected headers and the payload, as they were signed.
    message: Vec<u8>,
    signature: Vec<u8>,
}

/// Verifies one layer of a signature manifest against the digest `subject` at the Unix time `now`.
pub(super) fn verify(
    rule: &Rule,
    subject: &str,
    layer: &Descriptor,
    content: &[u8],
    now: i64,
) -> Result<ValidUntil, Rejection> {
    let envelope = match layer.media_type.as_str() {
        "application/jose+json" => parse_jws(content)?,
        "application/cose" => parse_cose(content).ok_or(Rejection::Malformed)?,
        _ => return Err(Rejection::Unsupported("envelope type")),
    };
    if envelope.scheme != "notary.x509" {
        return Err(Rejection::Unsupported("signing scheme"));
    }
    if envelope.has_unknown_critical_header {
        return Err(Rejection::Unsupported("critical header"));
    }
    if envelope.content_type != PAYLOAD_TYPE {
        return Err(Rejection::Unsupported("payload type"));
    }
    let algorithm = envelope
        .algorithm
        .ok_or(Rejection::Unsupported("algorithm"))?;
    let signer = certificates::verify(rule, &envelope.chain, now)?;
    UnparsedPublicKey::new(algorithm, signer.public_key)
        .verify(&envelope.message, &envelope.signature)
        .map_err(|_| Rejection::Invalid)?;
    let payload: Value = serde_json::from_slice(&envelope.payload)?;
    if payload["targetArtifact"]["digest"] != subject {
        return Err(Rejection::OtherImage);
    }
    match envelope.expiry {
        Some(expiry) if expiry <= now => Err(Rejection::Expired),
        Some(expiry) => Ok(signer.valid_until.min(expiry)),
        None => Ok(signer.valid_until),
    }
}

fn is_known_header(name: &str) -> bool {
    matches!(name, SCHEME | EXPIRY)
}

#[derive(Deserialize)]
struct Jws {
    protected: String,
    header: UnprotectedHeaders,
    payload: String,
    signature: String,
}

#[derive(Deserialize)]
struct UnprotectedHeaders {
    x5c: Vec<String>,
}

#[derive(Deserialize)]
struct ProtectedHeaders {
    alg: String,
    cty: String,
    crit: Vec<String>,
    #[serde(rename = "io.cncf.notary.signingScheme")]
    scheme: String,
    #[serde(rename = "io.cncf.notary.expiry")]
    expiry: Option<DateTime<Utc>>,
}

fn parse_jws(content: &[u8]) -> Result<Envelope, Rejection> {
    let jws: Jws = serde_json::from_slice(content)?;
    let headers: ProtectedHeaders =
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(&jws.protected)?)?;
    let algorithm = ALGORITHMS.iter().find(|(name, ..)| *name == headers.alg);
    let chain = jws
        .header
        .x5c
        .iter()
        .map(|text| STANDARD.decode(text).map(CertificateDer::from));
    Ok(Envelope {
        algorithm: algorithm.map(|(.., algorithm)| *algorithm),
        content_type: headers.cty,
        scheme: headers.scheme,
        has_unknown_critical_header: !headers.crit.iter().all(|name| is_known_header(name)),
        expiry: headers.expiry.map(|time| time.timestamp()),
        chain: chain.collect::<Result<_, _>>()?,
        payload: URL_SAFE_NO_PAD.decode(&jws.payload)?,
        message: format!("{}.{}", jws.protected, jws.payload).into_bytes(),
        signature: URL_SAFE_NO_PAD.decode(&jws.signature)?,
    })
}

fn parse_cose(content: &[u8]) -> Option<Envelope> {
    use RegisteredLabelWithPrivate::{Assigned, Text};
    if !is_flat_cose(content) {
        return None;
    }
    let cose = CoseSign1::from_tagged_slice(content).ok()?;
    let headers = &cose.protected.header;
    let protected = |name: &str| cose_header(headers, &Label::Text(name.to_owned()));
    let algorithm = ALGORITHMS
        .iter()
        .find(|(_, id, _)| headers.alg == Some(Assigned(*id)));
    let Some(ContentType::Text(content_type)) = &headers.content_type else {
        return None;
    };
    let expiry = match protected(EXPIRY) {
        Some(Cbor::Tag(1, seconds)) => Some(i64::try_from(seconds.as_integer()?).ok()?),
        Some(_) => return None,
        None => None,
    };
    let chain = cose_header(&cose.unprotected, &Label::Int(X5CHAIN))?.as_array()?;
    let chain = chain
        .iter()
        .map(|der| der.as_bytes().cloned().map(CertificateDer::from));
    Some(Envelope {
        algorithm: algorithm.map(|(.., algorithm)| *algorithm),
        content_type: content_type.clone(),
        scheme: protected(SCHEME)?.as_text()?.to_owned(),
        has_unknown_critical_header: !headers
            .crit
            .iter()
            .all(|label| matches!(label, Text(name) if is_known_header(name))),
        expiry,
        chain: chain.collect::<Option<_>>()?,
        message: cose.tbs_data(&[]),
        payload: cose.payload?,
        signature: cose.signature,
    })
}

/// Whether the envelope is shallow and has no COSE countersignature, which notation never writes.
/// `coset` follows nested countersignatures without a depth limit and could overflow the stack.
fn is_flat_cose(content: &[u8]) -> bool {
    let parse = |bytes: &[u8]| {
        coset::cbor::de::from_reader_with_recursion_limit::<Cbor, _>(bytes, CBOR_DEPTH_MAX).ok()
    };
    let is_flat = |headers: &Cbor| {
        headers.as_map().is_some_and(|map| {
            map.iter()
                .all(|(label, _)| *label != Cbor::from(COUNTERSIGNATURE))
        })
    };
    let Some(Cbor::Tag(_, message)) = parse(content) else {
        return false;
    };
    let Some([Cbor::Bytes(protected), unprotected, ..]) = message.as_array().map(Vec::as_slice)
    else {
        return false;
    };
    is_flat(unprotected) && parse(protected).as_ref().is_some_and(is_flat)
}

fn cose_header<'a>(headers: &'a Header, label: &Label) -> Option<&'a Cbor> {
    headers
        .rest
        .iter()
        .find_map(|(found, value)| (found == label).then_some(value))
}

#[cfg(test)]
mod tests;
