//! The `ca` of a webhook or another registry.

use std::path::PathBuf;

use roadstead_tls::{ServerVerifier, certificates};
use rustls::pki_types::CertificateDer;

use crate::reading::form;

/// Certificates to trust in addition to the system's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ca {
    File(PathBuf),
    Inline(Vec<CertificateDer<'static>>),
}

form!(PemOrFile: String => Ca, |text| {
    if !is_inline(&text) {
        return Ok(Ca::File(text.into()));
    }
    parse(&text).map(Ca::Inline).map_err(|reason| format!("is invalid: {reason}"))
});

/// Tells PEM text from a path.
pub(crate) fn is_inline(text: &str) -> bool {
    text.contains("-----BEGIN")
}

fn parse(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    // The text is stored and shown without encryption.
    if text.contains("PRIVATE KEY") {
        return Err("it contains a private key; give only certificates".to_owned());
    }
    let trusted = certificates(text.as_bytes())?;
    ServerVerifier::only(&trusted).map_err(|error| error.to_string())?;
    Ok(trusted)
}
