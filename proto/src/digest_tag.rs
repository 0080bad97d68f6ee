//! Tags that are named after a digest, such as `sha256-<hex>.sig`.

use crate::{Digest, Tag};

/// What a [`DigestTag`] holds, according to its suffix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Suffix {
    /// The referrers on a registry without the referrers API, or the manifest itself.
    None,
    /// Cosign's signatures, one in each layer.
    Signatures,
    /// Cosign's attestations, one in each layer.
    Attestations,
    /// Cosign's SBOM.
    Sbom,
    /// The attachment of an unknown tool.
    Other,
}

const COSIGN: [(&str, Suffix); 3] = [
    ("sig", Suffix::Signatures),
    ("att", Suffix::Attestations),
    ("sbom", Suffix::Sbom),
];

/// A parsed tag. The state machine relies on which tags parse, so that must not change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DigestTag {
    /// The digest in the name. It is not always valid: a tag has only 64 digits of a SHA-512 digest.
    pub subject: String,
    /// What follows the digest.
    pub suffix: Suffix,
}

impl DigestTag {
    /// Returns `None` for an ordinary tag.
    pub fn parse(tag: &str) -> Option<Self> {
        let (stem, suffix) = match tag.split_once('.') {
            None => (tag, Suffix::None),
            Some((stem, text)) => {
                let known = COSIGN.iter().find(|(name, _)| *name == text);
                (stem, known.map_or(Suffix::Other, |(_, suffix)| *suffix))
            }
        };
        let (algorithm, hex) = stem.split_once('-')?;
        let is_digest = matches!(algorithm, "sha256" | "sha512")
            && hex.len() == 64
            && hex.bytes().all(|byte| byte.is_ascii_hexdigit());
        let subject = is_digest.then(|| format!("{algorithm}:{hex}"))?;
        Some(Self { subject, suffix })
    }
}

/// Returns the digest that a tag with one of these suffixes is named after.
pub fn subject_of(tag: &str, suffixes: &[Suffix]) -> Option<Digest> {
    let parsed = DigestTag::parse(tag).filter(|parsed| suffixes.contains(&parsed.suffix))?;
    parsed.subject.parse().ok()
}

/// Returns the manifest that one of cosign's tags belongs to.
pub fn cosign_subject(tag: &str) -> Option<Digest> {
    subject_of(tag, &COSIGN.map(|(_, suffix)| suffix))
}

/// Returns the digest in a tag without a suffix.
pub fn referrers_subject(tag: &str) -> Option<Digest> {
    subject_of(tag, &[Suffix::None])
}

/// Returns whether cosign or the referrers tag schema uses a tag.
pub fn is_attachment_tag(tag: &str) -> bool {
    cosign_subject(tag).is_some() || referrers_subject(tag).is_some()
}

/// Returns whether each layer under a tag is a signature or an attestation of its own.
pub fn lists_signatures(tag: &str) -> bool {
    subject_of(tag, &[Suffix::Signatures, Suffix::Attestations]).is_some()
}

/// Returns the tag of a manifest in the referrers tag schema.
pub fn referrers_tag(subject: &str) -> String {
    let (algorithm, hex) = subject.split_once(':').unwrap_or_default();
    format!("{algorithm}-{hex:.64}")
}

/// Returns the tags under which cosign attaches to a manifest.
pub fn cosign_tags(subject: &str) -> Vec<Tag> {
    let stem = subject.replacen(':', "-", 1);
    let names = COSIGN.map(|(suffix, _)| format!("{stem}.{suffix}"));
    names.iter().flat_map(|name| name.parse()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_digest_with_a_known_suffix_is_an_attachment() {
        let hex = "ab".repeat(32);
        for (tag, suffix, is_attachment) in [
            (format!("sha256-{hex}"), Some(Suffix::None), true),
            (format!("sha256-{hex}.sig"), Some(Suffix::Signatures), true),
            (format!("sha256-{hex}.sbom"), Some(Suffix::Sbom), true),
            (format!("sha256-{hex}.x.sig"), Some(Suffix::Other), false),
            (format!("sha256-{hex}."), Some(Suffix::Other), false),
            (format!("sha512-{hex}"), Some(Suffix::None), false),
            (format!("sha256-{}.sig", "z".repeat(64)), None, false),
            ("sha256-nightly".to_owned(), None, false),
        ] {
            assert_eq!(
                DigestTag::parse(&tag).map(|parsed| parsed.suffix),
                suffix,
                "{tag}"
            );
            assert_eq!(is_attachment_tag(&tag), is_attachment, "{tag}");
        }
    }
}
