//! PEM files as editors and shells save them.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::certificate::parse;

/// Removes byte order marks, UTF-16 padding and indentation, and separates concatenated files.
pub fn normalize(contents: &[u8]) -> String {
    let ascii = contents.iter().filter(|byte| matches!(byte, 1..=127));
    let text: String = ascii.map(|byte| char::from(*byte)).collect();
    let text = text.replace("----------BEGIN", "-----\n-----BEGIN");
    text.split(['\r', '\n'])
        .flat_map(|line| [line.trim(), "\n"])
        .collect()
}

/// Parses the certificates of a PEM file.
///
/// # Errors
/// If there is none, or one is malformed.
pub fn certificates(contents: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = normalize(contents);
    let mut found = Vec::new();
    for (number, parsed) in (1..).zip(CertificateDer::pem_slice_iter(text.as_bytes())) {
        let valid = parsed.ok().filter(|der| parse(der).is_ok());
        found.push(valid.ok_or_else(|| format!("certificate {number} is truncated or corrupt"))?);
    }
    if found.is_empty() {
        return Err("no PEM certificate found".to_owned());
    }
    Ok(found)
}

/// Reads the certificates of a PEM file.
///
/// # Errors
/// If the file is unreadable, or as [`certificates`].
pub fn read_certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    certificates(&fs::read(path)?).map_err(|reason| io::Error::new(ErrorKind::InvalidData, reason))
}
