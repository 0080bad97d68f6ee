//! Checks of the certificates that webpki does not accept as end entities.

use std::sync::Arc;

use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use rustls::{CertificateError, Error, OtherError};
use webpki::{ALL_VERIFICATION_ALGS, RawPublicKeyEntity};
use x509_parser::extensions::ExtendedKeyUsage;
use x509_parser::prelude::{X509Certificate, X509Version};

/// Explains why a version 1 certificate is refused.
pub const VERSION_1_ADVICE: &str = "the X.509 version 1 certificate is not trusted; trust the CA \
                                    that issued it directly, or reissue it as version 3";

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    match x509_parser::parse_x509_certificate(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(CertificateError::BadEncoding.into()),
    }
}

pub(crate) fn refusal(reason: &str) -> Error {
    let reason: Box<dyn std::error::Error + Send + Sync> = reason.into();
    CertificateError::Other(OtherError(Arc::from(reason))).into()
}

/// Whether a certificate has X.509 version 1, as `openssl x509 -req` issues before OpenSSL 3.2.
pub fn is_version_1(der: &[u8]) -> bool {
    parse(der).is_ok_and(|certificate| certificate.version() == X509Version::V1)
}

fn check_validity(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let validity = certificate.validity();
    if now < validity.not_before.timestamp() {
        Err(CertificateError::NotValidYet.into())
    } else if now > validity.not_after.timestamp() {
        Err(CertificateError::Expired.into())
    } else {
        Ok(())
    }
}

/// Checks the validity period and the purpose of a certificate that is itself trusted.
pub(crate) fn verify_trusted(
    certificate: &X509Certificate<'_>,
    now: UnixTime,
    has_purpose: fn(&ExtendedKeyUsage<'_>) -> bool,
) -> Result<(), Error> {
    check_validity(certificate, now)?;
    match certificate.extended_key_usage() {
        Ok(None) => Ok(()),
        Ok(Some(usage)) if usage.value.any || has_purpose(usage.value) => Ok(()),
        _ => Err(CertificateError::InvalidPurpose.into()),
    }
}

/// Checks that a version 1 certificate is valid, and that one of `authorities` issued it directly.
///
/// # Errors
/// If the certificate is not trusted.
pub fn verify_version_1(
    der: &[u8],
    authorities: &[CertificateDer<'_>],
    now: UnixTime,
) -> Result<(), Error> {
    let certificate = parse(der)?;
    if certificate.version() != X509Version::V1 || !certificate.extensions().is_empty() {
        return Err(CertificateError::BadEncoding.into());
    }
    check_validity(&certificate, now)?;
    let mut authorities = authorities.iter().filter_map(|der| parse(der).ok());
    if authorities.any(|ca| may_issue(&ca, now) && has_signed(&ca, &certificate)) {
        Ok(())
    } else {
        Err(refusal(VERSION_1_ADVICE))
    }
}

/// Only webpki evaluates name constraints, so a CA that has any is left to it.
fn may_issue(authority: &X509Certificate<'_>, now: UnixTime) -> bool {
    let is_version_1_root =
        authority.version() == X509Version::V1 && authority.subject() == authority.issuer();
    (authority.is_ca() || is_version_1_root)
        && check_validity(authority, now).is_ok()
        && matches!(authority.name_constraints(), Ok(None))
}

/// webpki's algorithms exclude SHA-1 and short RSA keys.
fn has_signed(authority: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    let key = SubjectPublicKeyInfoDer::from(authority.public_key().raw);
    let message: &[u8] = certificate.tbs_certificate.as_ref();
    let signature: &[u8] = &certificate.signature_value.data;
    authority.subject().as_raw() == certificate.issuer().as_raw()
        && RawPublicKeyEntity::try_from(&key).is_ok_and(|key| {
            ALL_VERIFICATION_ALGS
                .iter()
                .any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
        })
}

/// Whether a trusted certificate may vouch for others. webpki ignores the constraints of an anchor,
/// so the holder of a trusted leaf could otherwise issue any identity.
pub(crate) fn is_authority(der: &CertificateDer<'_>) -> bool {
    parse(der).is_ok_and(|certificate| match certificate.basic_constraints() {
        Ok(Some(constraints)) => constraints.value.ca,
        Ok(None) => certificate.subject() == certificate.issuer(),
        Err(_) => false,
    })
}

/// The trust anchors among `trusted`. Fails if any certificate is malformed.
pub(crate) fn anchors(trusted: &[CertificateDer<'_>]) -> Result<rustls::RootCertStore, Error> {
    let mut roots = rustls::RootCertStore::empty();
    for certificate in trusted {
        roots.add(certificate.clone())?;
        if !is_authority(certificate) {
            roots.roots.pop();
        }
    }
    Ok(roots)
}
