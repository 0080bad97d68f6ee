//! Client certificates.

use std::sync::Arc;

use roadstead_cluster::conditions::Board;
use roadstead_cluster::reload::Partial;
use roadstead_config::HttpTls;
use roadstead_tls::ClientVerifier;
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use x509_parser::parse_x509_certificate;
use x509_parser::x509::AttributeTypeAndValue;

use super::certificate::certificates;

/// Connection data: the subject of a client certificate verified against `http.tls.clientcas`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    pub common_name: String,
    pub organizations: Vec<String>,
}

impl PeerIdentity {
    /// Extracts the identity. Returns `None` unless the subject has exactly one common name.
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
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

/// Builds the verifier from the valid certificates in the `clientcas` files.
pub(super) fn verifier(
    board: &Board,
    settings: &HttpTls,
    files: &[Vec<u8>],
) -> Result<Partial<Arc<dyn ClientCertVerifier>>, String> {
    if files.is_empty() {
        return Ok(Partial::whole(WebPkiClientVerifier::no_client_auth()));
    }
    let mut trusted = Vec::new();
    let mut problem = None;
    for (path, contents) in settings.client_cas.iter().zip(files) {
        problem = problem.or(certificates((path, contents)).err());
        let text = roadstead_tls::normalize(contents);
        let blocks = text.split_inclusive("-----END CERTIFICATE-----");
        let valid = blocks.filter_map(|block| certificates((path, block.as_bytes())).ok());
        trusted.extend(valid.flatten());
    }
    let mut roots = trusted.clone();
    if roots.is_empty() {
        // A verifier needs a root. Nobody has the key of this one.
        let unused = rcgen::generate_simple_self_signed(Vec::new());
        roots.push(unused.map_err(|error| error.to_string())?.cert.into());
    }
    let verifier = ClientVerifier::new(roots)
        .map_err(|error| format!("http.tls.clientcas: {error}"))?
        .required(settings.client_auth.is_required)
        .verified(settings.client_auth.is_verified);
    board.set_certificates("a certificate in `http.tls.clientcas`", false, &trusted);
    let value: Arc<dyn ClientCertVerifier> = Arc::new(verifier);
    Ok(Partial { value, problem })
}
