//! The `ca` of a webhook or another registry.

use std::path::PathBuf;

use roadstead_tls::{ServerVerifier, certificates};
use rustls::pki_types::CertificateDer;

use super::reader::{Section, expected};
use super::schema::Key;

pub(super) const CA: Key = Key::string(
    "ca",
    "Additional certificates to trust, as PEM text. The configuration file can also name a PEM file.",
);

/// Certificates to trust in addition to the system's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ca {
    File(PathBuf),
    Inline(Vec<CertificateDer<'static>>),
}

impl Ca {
    /// Returns `None` if the key is absent, empty or invalid.
    pub(super) fn read(section: &mut Section<'_>) -> Option<Self> {
        let node = section.node("ca").filter(|node| node.takes_effect())?;
        let text = section.string(
            "ca",
            expected("PEM text or a path", "/etc/roadstead/ca.pem"),
        )?;
        if !is_inline(&text) {
            return Some(Self::File(text.into()));
        }
        match parse(&text) {
            Ok(trusted) => Some(Self::Inline(trusted)),
            Err(reason) => {
                let message = format!("{} is invalid: {reason}", section.name("ca"));
                section.report().error(&node.origin, message);
                None
            }
        }
    }
}

/// Tells PEM text from a path.
pub(super) fn is_inline(text: &str) -> bool {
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
