//! Certificates and private keys in PEM files. Errors never quote file contents.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use chrono::Utc;
use roadstead_tls::normalize;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey};
use x509_parser::parse_x509_certificate;

/// The path and contents of a file.
type PemFile<'a> = (&'a Path, &'a [u8]);

/// A certificate chain with its private key.
#[derive(Debug)]
pub(super) struct Certificate {
    pub(super) key: Arc<CertifiedKey>,
    /// The validity period of the leaf in Unix seconds.
    pub(super) validity: Range<i64>,
}

impl Certificate {
    /// Parses both files, which may be the same, and checks that they belong together.
    pub(super) fn parse(chain_file: PemFile<'_>, key_file: PemFile<'_>) -> Result<Self, String> {
        let (path, key_path) = (chain_file.0.display(), key_file.0.display());
        let chain = certificates(chain_file)?;
        let key = private_key(key_file.1).map_err(|cause| format!("{key_path}: {cause}"))?;
        let (_, leaf) =
            parse_x509_certificate(&chain[0]).map_err(|error| format!("{path}: {error}"))?;
        if key
            .public_key()
            .is_none_or(|public| *public != *leaf.public_key().raw)
        {
            return Err(format!(
                "{key_path}: the private key does not match the first certificate in {path}"
            ));
        }
        let (not_before, not_after) = (leaf.validity().not_before, leaf.validity().not_after);
        let validity = not_before.timestamp()..not_after.timestamp();
        if !validity.contains(&Utc::now().timestamp()) {
            tracing::warn!(%path, %not_before, %not_after, "certificate expired or not yet valid");
        }
        Ok(Self {
            key: Arc::new(CertifiedKey::new(chain, key)),
            validity,
        })
    }
}

/// Parses all certificates of a file. Fails if there are none.
pub(super) fn certificates(
    (path, contents): PemFile<'_>,
) -> Result<Vec<CertificateDer<'static>>, String> {
    roadstead_tls::certificates(contents).map_err(|reason| format!("{}: {reason}", path.display()))
}

fn private_key(contents: &[u8]) -> Result<Arc<dyn SigningKey>, &'static str> {
    let text = normalize(contents);
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err("the private key is encrypted; decrypt it with `openssl pkey`");
    }
    let der = PrivateKeyDer::from_pem_slice(text.as_bytes())
        .map_err(|_| "no complete PEM private key (PKCS#1, PKCS#8 or SEC1) found")?;
    any_supported_type(&der).map_err(
        |_| "unsupported private key; use RSA of 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bundle() -> String {
        let issued = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        issued.cert.pem() + &issued.signing_key.serialize_pem()
    }

    fn parse(contents: &[u8]) -> Result<Certificate, String> {
        let file = (Path::new("tls.pem"), contents);
        Certificate::parse(file, file)
    }

    #[test]
    fn accepts_common_pem_encodings_and_whitespace() {
        let text = bundle();
        let expected = parse(text.as_bytes()).unwrap();
        let marked = format!("\u{feff}{text}");
        for variant in [
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.into_bytes(),
            text.replace('\n', "\r\n").into_bytes(),
            text.replace('\n', " \n\n    ").into_bytes(),
            text.replace("-\n-", "--").trim().into(),
            format!("Bag Attributes\n  friendlyName: café\n{text}").into_bytes(),
        ] {
            assert_eq!(parse(&variant).unwrap().key.cert, expected.key.cert);
        }
    }

    #[test]
    fn every_truncation_is_refused_with_the_file_name() {
        let text = bundle();
        for length in 0..text.trim().len() {
            let error = parse(&text.as_bytes()[..length]).unwrap_err();
            assert!(error.starts_with("tls.pem: "), "{error}");
        }
    }
}
