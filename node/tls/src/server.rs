//! Verifies the certificates of servers.

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    WantsClientCert, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, RootCertStore,
    SignatureScheme,
};
use sha2::{Digest, Sha256};
use x509_parser::prelude::X509Certificate;

use crate::certificate::{anchors, is_version_1, parse, refusal, verify_trusted};
use crate::handshake;

/// Accepts a server whose certificate chains to a trusted certificate, or is one.
#[derive(Debug)]
pub struct ServerVerifier {
    roots: RootCertStore,
    fingerprints: HashSet<[u8; 32]>,
}

impl ServerVerifier {
    /// Trusts only `trusted`.
    ///
    /// # Errors
    /// If a certificate is malformed.
    pub fn only(trusted: &[CertificateDer<'_>]) -> Result<Self, Error> {
        let roots = anchors(trusted)?;
        let fingerprints = trusted.iter().map(fingerprint).collect();
        Ok(Self {
            roots,
            fingerprints,
        })
    }

    /// Trusts `trusted` and the system's certificates, which `SSL_CERT_FILE` and `SSL_CERT_DIR`
    /// override.
    ///
    /// # Errors
    /// If a certificate in `trusted` is malformed.
    pub fn with_system(trusted: &[CertificateDer<'_>]) -> Result<Self, Error> {
        let mut verifier = Self::only(trusted)?;
        let system = rustls_native_certs::load_native_certs().certs;
        verifier.fingerprints.extend(system.iter().map(fingerprint));
        verifier.roots.add_parsable_certificates(system);
        Ok(verifier)
    }

    /// Starts a client configuration that uses this verifier.
    ///
    /// # Errors
    /// If the cryptography provider supports no safe protocol version.
    pub fn builder(self) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, Error> {
        Ok(
            ClientConfig::builder_with_provider(default_provider().into())
                .with_safe_default_protocol_versions()?
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(self)),
        )
    }

    /// A configuration without a client certificate that offers these ALPN protocols.
    ///
    /// # Errors
    /// As [`Self::builder`].
    pub fn config(self, protocols: &[&str]) -> Result<ClientConfig, Error> {
        let mut config = self.builder()?.with_no_client_auth();
        config.alpn_protocols = protocols.iter().map(|it| it.as_bytes().to_vec()).collect();
        Ok(config)
    }

    fn verify_chain(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let leaf = ParsedCertificate::try_from(leaf)?;
        let all = handshake::algorithms().all;
        verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, intermediates, now, all)?;
        verify_server_name(&leaf, name)
    }

    /// Replaces webpki's error where it does not say what to do.
    fn explain(&self, leaf: &CertificateDer<'_>, error: Error) -> Error {
        if self.fingerprints.is_empty() {
            refusal("no certificate is trusted; install ca-certificates or set SSL_CERT_FILE")
        } else if is_version_1(leaf) {
            refusal(
                "the server has an X.509 version 1 certificate; trust that certificate itself, or \
                 reissue it as version 3 with a subjectAltName",
            )
        } else if parse(leaf).is_ok_and(|leaf| leaf.is_ca()) {
            CertificateError::UnknownIssuer.into()
        } else if is_about_name(&error)
            && parse(leaf).is_ok_and(|leaf| matches!(leaf.subject_alternative_name(), Ok(None)))
        {
            refusal(
                "the server's certificate has no subjectAltName; reissue it with one, or set `ca` to that \
                 certificate itself instead of its issuer, and connect to its common name",
            )
        } else {
            error
        }
    }
}

fn is_about_name(error: &Error) -> bool {
    use CertificateError::{NotValidForName, NotValidForNameContext};
    matches!(
        error,
        Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })
    )
}

fn fingerprint(certificate: &CertificateDer<'_>) -> [u8; 32] {
    Sha256::digest(certificate).into()
}

/// `openssl req -x509` writes no alternative names by default. The common name of a certificate
/// that is itself trusted is then safe to use, because no CA's name constraints apply.
fn verify_trusted_name(
    der: &CertificateDer<'_>,
    certificate: &X509Certificate<'_>,
    name: &ServerName<'_>,
) -> Result<(), Error> {
    if !matches!(certificate.subject_alternative_name(), Ok(None)) {
        return verify_server_name(&ParsedCertificate::try_from(der)?, name);
    }
    let is_match = |common: &str| match name {
        ServerName::IpAddress(address) => common.parse() == Ok(IpAddr::from(*address)),
        _ => common.eq_ignore_ascii_case(name.to_str().trim_end_matches('.')),
    };
    let mut common_names = certificate.subject().iter_common_name();
    if common_names.any(|it| it.as_str().is_ok_and(is_match)) {
        Ok(())
    } else {
        Err(CertificateError::NotValidForName.into())
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Err(error) = self.verify_chain(leaf, intermediates, name, now) {
            if !self.fingerprints.contains(&fingerprint(leaf)) {
                return Err(self.explain(leaf, error));
            }
            let certificate = parse(leaf)?;
            verify_trusted(&certificate, now, |usage| usage.server_auth)?;
            verify_trusted_name(leaf, &certificate, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        handshake::verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        handshake::verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        handshake::algorithms().supported_schemes()
    }
}
