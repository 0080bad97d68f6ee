//! Verifies the certificates of clients.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};

use crate::certificate::{
    anchors, is_authority, is_version_1, parse, verify_trusted, verify_version_1,
};
use crate::handshake;

/// Accepts a client whose certificate chains to a trusted certificate, or is one.
#[derive(Debug)]
pub struct ClientVerifier {
    /// Absent if no trusted certificate is a CA.
    chains: Option<Arc<dyn ClientCertVerifier>>,
    hints: Vec<DistinguishedName>,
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
        let verifier = |roots: RootCertStore| {
            WebPkiClientVerifier::builder_with_provider(roots.into(), default_provider().into())
                .build()
                .map_err(|error| Error::General(error.to_string()))
        };
        let anchors = Some(anchors(&trusted)?).filter(|anchors| !anchors.is_empty());
        Ok(Self {
            hints: verifier(roots)?.root_hint_subjects().to_vec(),
            chains: anchors.map(verifier).transpose()?,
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
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verify_chain = || match &self.chains {
            Some(chains) => chains.verify_client_cert(leaf, intermediates, now),
            None => Err(rustls::CertificateError::UnknownIssuer.into()),
        };
        if self.is_verified
            && let Err(error) = verify_chain()
        {
            if self.trusted.iter().any(|it| it.as_ref() == leaf.as_ref()) {
                verify_trusted(&parse(leaf)?, now, |usage| usage.client_auth)?;
            } else if is_version_1(leaf) {
                let issuers = self.trusted.iter().filter(|it| is_authority(it)).cloned();
                verify_version_1(leaf, &Vec::from_iter(issuers), now)?;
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
