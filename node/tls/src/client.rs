//! Verifies the certificates of clients.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};

use crate::certificate::{is_version_1, parse, verify_trusted, verify_version_1};
use crate::handshake;

/// Accepts a client whose certificate chains to a trusted certificate, or is one.
#[derive(Debug)]
pub struct ClientVerifier {
    chains: Arc<dyn ClientCertVerifier>,
    trusted: Vec<CertificateDer<'static>>,
    is_required: bool,
    is_verified: bool,
}

impl ClientVerifier {
    /// Requires a certificate, and trusts only `trusted`.
    ///
    /// # Errors
    /// If `trusted` is empty, or a certificate is malformed.
    pub fn new(trusted: Vec<CertificateDer<'static>>) -> Result<Self, Error> {
        let mut roots = RootCertStore::empty();
        for certificate in &trusted {
            roots.add(certificate.clone())?;
        }
        let chains =
            WebPkiClientVerifier::builder_with_provider(roots.into(), default_provider().into())
                .build()
                .map_err(|error| Error::General(error.to_string()))?;
        Ok(Self {
            chains,
            trusted,
            is_required: true,
            is_verified: true,
        })
    }

    /// Sets whether a client must present a certificate.
    #[must_use]
    pub fn required(self, is_required: bool) -> Self {
        Self {
            is_required,
            ..self
        }
    }

    /// Sets whether the certificate must be trusted. The client must hold its key in any case.
    #[must_use]
    pub fn verified(self, is_verified: bool) -> Self {
        Self {
            is_verified,
            ..self
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chains.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.is_verified
            && let Err(error) = self.chains.verify_client_cert(leaf, intermediates, now)
        {
            if self.trusted.iter().any(|it| it.as_ref() == leaf.as_ref()) {
                verify_trusted(&parse(leaf)?, now, |usage| usage.client_auth)?;
            } else if is_version_1(leaf) {
                verify_version_1(leaf, &self.trusted, now)?;
            } else {
                return Err(error);
            }
        }
        Ok(ClientCertVerified::assertion())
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
