//! Client certificates.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use x509_parser::parse_x509_certificate;
use x509_parser::x509::AttributeTypeAndValue;

use super::certificate::certificates;
use crate::config::HttpTls;

/// Connection data: the subject of a client certificate verified against `http.tls.clientcas`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerIdentity {
    pub(crate) common_name: String,
    pub(crate) organizations: Vec<String>,
}

impl PeerIdentity {
    /// `None` unless the subject has exactly one common name.
    pub(super) fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, certificate) = parse_x509_certificate(certificate).ok()?;
        let text = |value: &AttributeTypeAndValue<'_>| {
            value
                .as_str()
                .ok()
                .filter(|text| !text.is_empty())
                .map(str::to_owned)
        };
        let subject = certificate.subject();
        let [name] = subject.iter_common_name().collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(Self {
            common_name: text(name)?,
            organizations: subject.iter_organization().filter_map(text).collect(),
        })
    }
}

/// Builds the verifier from the contents of the `clientcas` files.
pub(super) fn verifier(
    settings: &HttpTls,
    files: &[Vec<u8>],
) -> Result<Arc<dyn ClientCertVerifier>, String> {
    if files.is_empty() {
        return Ok(WebPkiClientVerifier::no_client_auth());
    }
    let mut roots = RootCertStore::empty();
    for (path, contents) in settings.client_cas.iter().zip(files) {
        for certificate in certificates((path, contents))? {
            roots
                .add(certificate)
                .map_err(|error| format!("{}: {error}", path.display()))?;
        }
    }
    let mut builder =
        WebPkiClientVerifier::builder_with_provider(roots.into(), default_provider().into());
    if !settings.client_auth.is_required {
        builder = builder.allow_unauthenticated();
    }
    let verifier = builder.build().map_err(|error| error.to_string())?;
    Ok(if settings.client_auth.is_verified {
        verifier
    } else {
        Arc::new(AnyIssuer(verifier))
    })
}

/// Checks that the client holds the certificate's key, but not who issued the certificate.
#[derive(Debug)]
struct AnyIssuer(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for AnyIssuer {
    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
