//! Client certificates.

use std::sync::Arc;

use roadstead_cluster::conditions::Board;
use roadstead_tls::ClientVerifier;
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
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
    /// Extracts the identity. Returns `None` unless the subject has exactly one common name.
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
    board: &Board,
    settings: &HttpTls,
    files: &[Vec<u8>],
) -> Result<Arc<dyn ClientCertVerifier>, String> {
    if files.is_empty() {
        return Ok(WebPkiClientVerifier::no_client_auth());
    }
    let mut trusted = Vec::new();
    for (path, contents) in settings.client_cas.iter().zip(files) {
        trusted.extend(certificates((path, contents))?);
    }
    let verifier = ClientVerifier::new(trusted.clone())
        .map_err(|error| format!("http.tls.clientcas: {error}"))?
        .required(settings.client_auth.is_required)
        .verified(settings.client_auth.is_verified);
    board.set_certificates("a certificate in `http.tls.clientcas`", false, &trusted);
    Ok(Arc::new(verifier))
}
