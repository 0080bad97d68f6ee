//! Parses trusted public keys and certificates.

use aws_lc_rs::signature::{self, ParsedPublicKey, VerificationAlgorithm};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer};
use x509_parser::parse_x509_certificate;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};
use x509_parser::public_key::PublicKey as KeyType;

use super::limits::RSA_BITS;

/// The hash depends on the version of cosign and on the key management service. Ed25519 is absent
/// because cosign signs with its prehashed variant, which aws-lc-rs does not offer.
static COSIGN_ALGORITHMS: [&dyn VerificationAlgorithm; 8] = [
    &signature::ECDSA_P256_SHA256_ASN1,
    &signature::ECDSA_P384_SHA256_ASN1,
    &signature::ECDSA_P384_SHA384_ASN1,
    &signature::ECDSA_P521_SHA256_ASN1,
    &signature::ECDSA_P521_SHA512_ASN1,
    &signature::RSA_PKCS1_2048_8192_SHA256,
    &signature::RSA_PKCS1_2048_8192_SHA384,
    &signature::RSA_PKCS1_2048_8192_SHA512,
];

/// A cosign public key, parsed once for each algorithm that it supports.
#[derive(Debug)]
pub struct PublicKey(Vec<ParsedPublicKey>);

impl PublicKey {
    fn parse(der: &[u8]) -> Option<Self> {
        let (_, info) = SubjectPublicKeyInfo::from_der(der).ok()?;
        if matches!(info.parsed(), Ok(KeyType::RSA(key)) if !RSA_BITS.contains(&key.key_size())) {
            return None;
        }
        let keys: Vec<_> = COSIGN_ALGORITHMS
            .iter()
            .filter_map(|algorithm| ParsedPublicKey::new(*algorithm, der).ok())
            .collect();
        (!keys.is_empty()).then_some(Self(keys))
    }

    pub fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        self.0
            .iter()
            .any(|key| key.verify_sig(message, signature).is_ok())
    }
}

pub fn public_keys(text: &str) -> Result<Vec<PublicKey>, String> {
    const UNSUPPORTED: &str = "unsupported public key; use ECDSA (P-256, P-384 or P-521), \
                               or RSA with 2048 to 8192 bits";
    let encoded = blocks::<SubjectPublicKeyInfoDer<'static>>(text, "PUBLIC KEY")?;
    let keys: Option<_> = encoded.iter().map(|der| PublicKey::parse(der)).collect();
    keys.ok_or_else(|| UNSUPPORTED.to_owned())
}

pub(super) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let certificates = blocks::<CertificateDer<'static>>(text, "CERTIFICATE")?;
    for der in &certificates {
        let (_, certificate) =
            parse_x509_certificate(der).map_err(|error| format!("invalid certificate: {error}"))?;
        let subject = certificate.subject();
        if !certificate.is_ca() && subject.as_raw() != certificate.issuer().as_raw() {
            return Err(format!(
                "{subject} is neither a CA nor self-signed; use its CA's certificate"
            ));
        }
    }
    Ok(certificates)
}

fn blocks<T: PemObject>(text: &str, label: &str) -> Result<Vec<T>, String> {
    // The text is replicated, and `policy show` prints it.
    if text.contains("PRIVATE KEY") {
        return Err("found a private key; use only the public key or certificate".to_owned());
    }
    match T::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(blocks) if !blocks.is_empty() && blocks.len() == text.matches("-----BEGIN").count() => {
            Ok(blocks)
        }
        _ => Err(format!(
            "expected complete PEM blocks that start with -----BEGIN {label}-----"
        )),
    }
}

/// Converts a binary certificate, which notation's own trust stores also accept.
pub(super) fn der_to_pem(bytes: &[u8]) -> Option<String> {
    parse_x509_certificate(bytes)
        .ok()
        .filter(|(rest, _)| rest.is_empty())?;
    let lines: Vec<_> = bytes.chunks(48).map(|line| STANDARD.encode(line)).collect();
    let body = lines.join("\n");
    Some(format!(
        "-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n"
    ))
}
