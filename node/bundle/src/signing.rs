//! Signs and verifies the list of contents, in the format of `cosign sign-blob`.

use std::path::Path;

use aws_lc_rs::signature::{ED25519, ParsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_config::signatures::{PublicKey, public_keys};
use rustls::SignatureScheme;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer};

use crate::limits::KEY_BYTES_MAX;
use crate::{Error, read_text};

const SCHEMES: [SignatureScheme; 5] = [
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ECDSA_NISTP521_SHA512,
    SignatureScheme::ED25519,
    SignatureScheme::RSA_PKCS1_SHA256,
];

const GENERATE: &str = "`openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256`";

/// A private key.
#[derive(Debug)]
pub struct Signer(Box<dyn rustls::sign::Signer>);

impl Signer {
    pub fn load(path: &Path) -> Result<Self, Error> {
        Self::parse(&read_text(path, KEY_BYTES_MAX)?).map_err(unusable(path))
    }

    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text.contains("ENCRYPTED SIGSTORE") || text.contains("ENCRYPTED COSIGN") {
            return Err(format!(
                "only cosign can read its encrypted keys; create a key for bundles with {GENERATE}"
            ));
        } else if text.contains("ENCRYPTED PRIVATE KEY") || text.contains("4,ENCRYPTED") {
            return Err(
                "the key is encrypted; pass the output of `openssl pkey -in FILE` to --sign -"
                    .to_owned(),
            );
        }
        let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).ok();
        let key = key.and_then(|it| any_supported_type(&it).ok()?.choose_scheme(&SCHEMES));
        key.map(Self).ok_or_else(|| {
            format!(
                "expected a private ECDSA, Ed25519 or RSA key in PEM format, as from {GENERATE}"
            )
        })
    }

    /// Returns the content of the signature file.
    pub(crate) fn sign(&self, message: &[u8]) -> Result<String, Error> {
        let signature = self.0.sign(message);
        let signature = signature.map_err(|error| Error::Usage(format!("cannot sign: {error}")))?;
        Ok(STANDARD.encode(signature))
    }
}

/// The public keys of which one must have signed a bundle.
#[derive(Debug, Default)]
pub struct TrustedKeys {
    cosign: Vec<PublicKey>,
    /// Signature rules do not accept these, because cosign uses another variant of the algorithm.
    ed25519: Vec<ParsedPublicKey>,
}

impl TrustedKeys {
    pub fn load(path: &Path) -> Result<Self, Error> {
        Self::parse(&read_text(path, KEY_BYTES_MAX)?).map_err(unusable(path))
    }

    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut keys = Self::default();
        let blocks = text.trim_end().split_inclusive("-----END PUBLIC KEY-----");
        for block in blocks {
            let der = SubjectPublicKeyInfoDer::from_pem_slice(block.as_bytes()).ok();
            match der.and_then(|der| ParsedPublicKey::new(&ED25519, der.as_ref()).ok()) {
                Some(key) => keys.ed25519.push(key),
                None => keys.cosign.extend(public_keys(block)?),
            }
        }
        if keys.cosign.is_empty() && keys.ed25519.is_empty() {
            return Err("the file is empty".to_owned());
        }
        Ok(keys)
    }

    pub(crate) fn verify(&self, message: &[u8], signature_file: &[u8]) -> bool {
        let mut encoded = signature_file.to_vec();
        encoded.retain(|byte| !byte.is_ascii_whitespace());
        STANDARD.decode(encoded).is_ok_and(|signature| {
            let verifies = |key: &ParsedPublicKey| key.verify_sig(message, &signature).is_ok();
            self.cosign
                .iter()
                .any(|it| it.verifies(message, &signature))
                || self.ed25519.iter().any(verifies)
        })
    }
}

fn unusable(path: &Path) -> impl Fn(String) -> Error {
    move |reason| Error::Usage(format!("{}: {reason}", path.display()))
}
