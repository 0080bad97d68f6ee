//! Verifies the certificates of servers.

use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    Resumption, WantsClientCert, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, SignatureScheme,
};
use x509_parser::prelude::X509Certificate;

use crate::certificate::{is_version_1, parse, refusal, verify_trusted};
use crate::handshake;
use crate::trust::{Source, Trusted};

/// Accepts a server whose certificate chains to a trusted certificate, or is one.
#[derive(Debug)]
pub struct ServerVerifier {
    sources: Vec<Arc<Source>>,
}

impl ServerVerifier {
    /// Trusts only `trusted`.
    ///
    /// # Errors
    /// If a certificate is malformed.
    pub fn only(trusted: &[CertificateDer<'_>]) -> Result<Self, Error> {
        Ok(Self {
            sources: vec![Source::fixed(trusted)?],
        })
    }

    /// Trusts only the certificates in a PEM file, and follows its changes. While the file is
    /// invalid, its previous certificates stay in use.
    ///
    /// # Errors
    /// If the file is unreadable or invalid now.
    pub fn following(path: &Path) -> io::Result<Self> {
        Ok(Self {
            sources: vec![Source::file(path)?],
        })
    }

    /// Also trusts the system's certificates, and follows their changes.
    #[must_use]
    pub fn and_system(mut self) -> Self {
        self.sources.push(Source::system());
        self
    }

    /// Trusts `trusted` and the system's certificates, which `SSL_CERT_FILE` and `SSL_CERT_DIR`
    /// override.
    ///
    /// # Errors
    /// If a certificate in `trusted` is malformed.
    pub fn with_system(trusted: &[CertificateDer<'_>]) -> Result<Self, Error> {
        Ok(Self::only(trusted)?.and_system())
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
        // A resumed session is not verified, so it would outlast the removal of its CA.
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}

fn verify_chain(
    trusted: &Trusted,
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    name: &ServerName<'_>,
    now: UnixTime,
) -> Result<(), Error> {
    let leaf = ParsedCertificate::try_from(leaf)?;
    let all = handshake::algorithms().all;
    verify_server_cert_signed_by_trust_anchor(&leaf, &trusted.roots, intermediates, now, all)?;
    verify_server_name(&leaf, name)
}

/// Replaces webpki's error where it does not say what to do.
fn explain(tried: &[Arc<Trusted>], leaf: &CertificateDer<'_>, error: Error) -> Error {
    if let Some(reason) = tried
        .iter()
        .find_map(|trusted| trusted.reload_error.as_ref())
    {
        refusal(&format!("{error}; {reason}"))
    } else if tried.iter().all(|trusted| trusted.is_empty()) {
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

fn is_about_name(error: &Error) -> bool {
    use CertificateError::{NotValidForName, NotValidForNameContext};
    matches!(
        error,
        Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })
    )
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
        let unknown_issuer = Error::from(CertificateError::UnknownIssuer);
        let mut error = unknown_issuer.clone();
        let mut tried = Vec::new();
        for source in &self.sources {
            let trusted = source.current();
            match verify_chain(&trusted, leaf, intermediates, name, now) {
                Ok(()) => return Ok(ServerCertVerified::assertion()),
                // The source that knows the issuer has the more specific error.
                Err(refused) if error == unknown_issuer => error = refused,
                Err(_) => {}
            }
            tried.push(trusted);
        }
        if !tried.iter().any(|trusted| trusted.contains(leaf)) {
            return Err(explain(&tried, leaf, error));
        }
        let certificate = parse(leaf)?;
        verify_trusted(&certificate, now, |usage| usage.server_auth)?;
        verify_trusted_name(leaf, &certificate, name)?;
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
