//! Validates the certificate chain of a notation signature.

use std::time::Duration;

use roadstead_config::signatures::Rule;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{ALL_VERIFICATION_ALGS, EndEntityCert, KeyUsage, anchor_from_trusted_cert};
use x509_parser::prelude::X509Certificate;

use super::limits::CHAIN_LENGTH_MAX;
use super::rejection::{Rejection, ValidUntil};

/// The extended key usage 1.3.6.1.5.5.7.3.3.
const CODE_SIGNING: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 3];

/// The holder of a trusted signing certificate.
pub(super) struct Signer {
    pub(super) public_key: Vec<u8>,
    pub(super) valid_until: ValidUntil,
}

/// Checks that the rule trusts the first certificate of `chain` at the Unix time `now`.
pub(super) fn verify(
    rule: &Rule,
    chain: &[CertificateDer<'_>],
    now: i64,
) -> Result<Signer, Rejection> {
    let (leaf, intermediates) = chain
        .split_first()
        .filter(|_| chain.len() <= CHAIN_LENGTH_MAX)
        .ok_or(Rejection::Malformed)?;
    let mut result = Err(Rejection::UntrustedCertificate);
    for root in &rule.trust_store {
        result = result.or_else(|closest| {
            verify_path(leaf, intermediates, root, now).map_err(|rejection| rejection.max(closest))
        });
    }
    let valid_until = result?;
    let leaf = parse(leaf)?;
    if !matches!(leaf.key_usage(), Ok(Some(usage)) if usage.value.digital_signature()) {
        return Err(Rejection::CertificateUsage);
    }
    if !rule
        .identities
        .iter()
        .any(|identity| identity.matches(leaf.subject()))
    {
        return Err(Rejection::UntrustedIdentity(format!(
            "{:.256}",
            leaf.subject().to_string()
        )));
    }
    Ok(Signer {
        public_key: leaf.public_key().raw.to_vec(),
        valid_until,
    })
}

fn verify_path(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    root: &CertificateDer<'_>,
    now: i64,
) -> Result<ValidUntil, Rejection> {
    // webpki checks neither the basic constraints nor the validity of a trust anchor.
    if root.as_ref() != leaf.as_ref() && !parse(root)?.is_ca() {
        return Err(Rejection::UntrustedCertificate);
    }
    let anchors = [anchor_from_trusted_cert(root)?];
    let end_entity = EndEntityCert::try_from(leaf)?;
    let time = UnixTime::since_unix_epoch(Duration::from_secs(now.unsigned_abs()));
    let usage = KeyUsage::required_if_present(CODE_SIGNING);
    let path = end_entity.verify_for_usage(
        ALL_VERIFICATION_ALGS,
        &anchors,
        intermediates,
        time,
        usage,
        None,
        None,
    )?;
    let mut valid_until = check_validity(root, now)?.min(check_validity(leaf, now)?);
    for certificate in path.intermediate_certificates() {
        valid_until = valid_until.min(check_validity(&certificate.der(), now)?);
    }
    Ok(valid_until)
}

fn check_validity(der: &[u8], now: i64) -> Result<ValidUntil, Rejection> {
    let certificate = parse(der)?;
    let validity = certificate.validity();
    if now < validity.not_before.timestamp() {
        Err(Rejection::CertificateNotYetValid)
    } else if now > validity.not_after.timestamp() {
        Err(Rejection::CertificateExpired)
    } else {
        Ok(validity.not_after.timestamp())
    }
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Rejection> {
    let (_, certificate) =
        x509_parser::parse_x509_certificate(der).map_err(|_| Rejection::Malformed)?;
    Ok(certificate)
}

impl From<webpki::Error> for Rejection {
    fn from(error: webpki::Error) -> Self {
        use webpki::Error as E;
        match error {
            E::CertExpired { .. } => Self::CertificateExpired,
            E::CertNotValidYet { .. } => Self::CertificateNotYetValid,
            E::CaUsedAsEndEntity | E::RequiredEkuNotFoundContext(_) => Self::CertificateUsage,
            _ => Self::UntrustedCertificate,
        }
    }
}
