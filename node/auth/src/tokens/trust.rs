//! The keys that an external token server may sign with.

use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use data_encoding::BASE32_NOPAD;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse, ThumbprintHash};
use jsonwebtoken::{DecodingKey, Header};
use roadstead_cluster::conditions::Board;
use roadstead_tls::{VERSION_1_ADVICE, is_version_1, verify_version_1};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest, Sha256};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter};
use x509_parser::oid_registry::{
    OID_KEY_TYPE_EC_PUBLIC_KEY, OID_PKCS1_RSAENCRYPTION, OID_SIG_ED25519,
};
use x509_parser::parse_x509_certificate;
use x509_parser::x509::SubjectPublicKeyInfo;

use super::token::UNTRUSTED;
use crate::AuthError;

/// A JSON Web Key Set whose keys have yet to be checked.
#[derive(Deserialize)]
struct KeySet {
    keys: Vec<Value>,
}

#[derive(Default)]
pub(crate) struct TrustedKeys {
    roots: Vec<CertificateDer<'static>>,
    by_id: HashMap<String, DecodingKey>,
}

impl TrustedKeys {
    /// Trusts each valid certificate as a CA, and its key under both styles of key ID. Returns the
    /// first problem.
    pub(crate) fn add_bundle(&mut self, pem: &str) -> Result<(), String> {
        let mut result = Ok(());
        let pem = roadstead_tls::normalize(pem.as_bytes());
        // Each block is parsed alone, because the parser cannot continue after an error.
        let blocks = pem.split_inclusive("-----END CERTIFICATE-----");
        let certificates =
            blocks.filter_map(|block| CertificateDer::pem_slice_iter(block.as_bytes()).next());
        for (der, number) in certificates.zip(1..) {
            if der.ok().and_then(|der| self.add_certificate(der)).is_none() {
                result = result.and(Err(format!("certificate {number} is malformed")));
            }
        }
        if self.roots.is_empty() {
            return result.and(Err("contains no PEM certificate".to_owned()));
        }
        result
    }

    fn add_certificate(&mut self, der: CertificateDer<'static>) -> Option<()> {
        let (_, certificate) = parse_x509_certificate(&der).ok()?;
        if let Some(key) = decoding_key(certificate.public_key()) {
            let jwk = Jwk::from_decoding_key(&key, None).ok();
            self.insert(
                &key,
                [
                    jwk.as_ref().and_then(thumbprint),
                    Some(libtrust_id(certificate.public_key().raw)),
                ],
            );
        }
        self.roots.push(der);
        Some(())
    }

    pub(crate) fn report_expiry(&self, board: &Board) {
        let name = "a certificate in `auth.token.rootcertbundle`";
        board.set_certificates(name, false, &self.roots);
    }

    /// Trusts each valid key. Returns the first problem.
    pub(crate) fn add_jwks(&mut self, json: &str) -> Result<(), String> {
        // The parser's message could quote a symmetric key.
        let set: KeySet = serde_json::from_str(json).map_err(|error| {
            format!(
                "invalid JSON Web Key Set at line {}, column {}",
                error.line(),
                error.column()
            )
        })?;
        let mut result = Ok(());
        for (jwk, number) in set.keys.iter().zip(1..) {
            if self.add_jwk(jwk).is_none() {
                let problem = format!("key {number} is malformed or of an unsupported type");
                result = result.and(Err(problem));
            }
        }
        if self.by_id.is_empty() {
            return result.and(Err("contains no signing key".to_owned()));
        }
        result
    }

    fn add_jwk(&mut self, jwk: &Value) -> Option<()> {
        let jwk = Jwk::deserialize(jwk).ok()?;
        if jwk.common.public_key_use != Some(PublicKeyUse::Encryption) {
            let key = DecodingKey::from_jwk(&jwk).ok()?;
            self.insert(&key, [jwk.common.key_id.clone(), thumbprint(&jwk)]);
        }
        Some(())
    }

    fn insert(&mut self, key: &DecodingKey, ids: [Option<String>; 2]) {
        self.by_id
            .extend(ids.into_iter().flatten().map(|id| (id, key.clone())));
    }

    /// The trusted key that a token names. An embedded JWK only selects a key.
    pub(crate) fn find(&self, header: &Header) -> Result<DecodingKey, AuthError> {
        let jwk = header.jwk.as_ref();
        let chain = header
            .x5c
            .as_ref()
            .or_else(|| jwk?.common.x509_chain.as_ref());
        let chain = chain
            .and_then(|chain| decode_chain(chain))
            .unwrap_or_default();
        if let Some(key) = self.verify_chain(&chain) {
            return Ok(key);
        }
        let ids = [
            jwk.and_then(|jwk| jwk.common.key_id.clone()),
            jwk.and_then(thumbprint),
            header.kid.clone(),
        ];
        ids.iter()
            .flatten()
            .find_map(|id| self.by_id.get(id))
            .cloned()
            .ok_or_else(|| match chain.first() {
                Some(leaf) if is_version_1(leaf) => AuthError::InvalidToken(VERSION_1_ADVICE),
                _ => UNTRUSTED,
            })
    }

    fn verify_chain(&self, chain: &[CertificateDer<'static>]) -> Option<DecodingKey> {
        let (leaf, intermediates) = chain.split_first()?;
        if !self.roots.contains(leaf)
            && verify_version_1(leaf, &self.roots, UnixTime::now()).is_err()
        {
            let anchors: Vec<_> = self
                .roots
                .iter()
                .filter(|root| {
                    parse_x509_certificate(root)
                        .is_ok_and(|(_, root)| root.is_ca() && root.validity().is_valid())
                })
                .filter_map(|root| webpki::anchor_from_trusted_cert(root).ok())
                .collect();
            let algorithms = webpki::ALL_VERIFICATION_ALGS;
            EndEntityCert::try_from(leaf)
                .ok()?
                .verify_for_usage(
                    algorithms,
                    &anchors,
                    intermediates,
                    UnixTime::now(),
                    AnyUsage,
                    None,
                    None,
                )
                .ok()?;
        }
        let (_, leaf) = parse_x509_certificate(leaf).ok()?;
        decoding_key(leaf.public_key()).filter(|_| leaf.validity().is_valid())
    }
}

fn decode_chain(chain: &[String]) -> Option<Vec<CertificateDer<'static>>> {
    let decode = |text| STANDARD.decode(text).ok().map(CertificateDer::from);
    chain.iter().map(decode).collect()
}

/// No extended key usage is defined for signing tokens.
struct AnyUsage;

impl ExtendedKeyUsageValidator for AnyUsage {
    fn validate(&self, _usages: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}

fn decoding_key(info: &SubjectPublicKeyInfo<'_>) -> Option<DecodingKey> {
    let bytes = &info.subject_public_key.data;
    match &info.algorithm.algorithm {
        oid if *oid == OID_PKCS1_RSAENCRYPTION => Some(DecodingKey::from_rsa_der(bytes)),
        oid if *oid == OID_KEY_TYPE_EC_PUBLIC_KEY => Some(DecodingKey::from_ec_der(bytes)),
        oid if *oid == OID_SIG_ED25519 => Some(DecodingKey::from_ed_der(bytes)),
        _ => None,
    }
}

/// The key ID of Distribution 3 (RFC 7638).
fn thumbprint(jwk: &Jwk) -> Option<String> {
    jwk.thumbprint(ThumbprintHash::SHA256).ok()
}

/// The key ID of Distribution 2: 240 bits of the key's hash, in 12 groups of base32.
fn libtrust_id(public_key_info: &[u8]) -> String {
    let text = BASE32_NOPAD.encode(&Sha256::digest(public_key_info)[..30]);
    let groups: Vec<_> = text
        .as_bytes()
        .chunks(4)
        .map(String::from_utf8_lossy)
        .collect();
    groups.join(":")
}
