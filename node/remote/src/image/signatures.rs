//! Compares and merges cosign's signatures and attestations.
//!
//! Cosign keeps all signatures of an image as the layers of one manifest. If two sites sign the same
//! image, replacing one manifest with the other would lose a signature.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use roadstead_proto::{Algorithm, Descriptor, Digest};
use serde_json::{Value, json};

use crate::{Document, Error};

/// The layers of a manifest, by what identifies a signature: the digest of its payload, and its
/// annotations. Tools differ in the other fields that they write back.
#[derive(Debug, Clone, Default)]
pub struct Signatures(BTreeMap<String, Value>);

/// What a copy does with a tag that has another manifest at its target.
#[derive(Debug)]
pub enum Update {
    /// Both have the same signatures.
    Either,
    Keep,
    Replace,
    /// Neither has the right signatures.
    Merge(Rewritten),
}

/// A new manifest, and the config blob that must be stored before it.
#[derive(Debug)]
pub struct Rewritten {
    pub document: Document,
    pub config: Bytes,
    pub config_digest: Digest,
}

impl Signatures {
    pub fn of(manifest: &[u8]) -> Self {
        let manifest: Value = serde_json::from_slice(manifest).unwrap_or_default();
        let identified = |layer: &Value| {
            let annotations = layer["annotations"].as_object().into_iter().flatten();
            let identity = json!([layer["digest"], BTreeMap::from_iter(annotations)]);
            (identity.to_string(), layer.clone())
        };
        let layers = manifest["layers"].as_array().into_iter().flatten();
        Self(layers.map(identified).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether there are layers, and each has the annotation that cosign gives to its own.
    pub fn are_from_cosign(&self) -> bool {
        let is_signature =
            |layer: &Value| layer["annotations"]["dev.cosignproject.cosign/signature"].is_string();
        !self.is_empty() && self.0.values().all(is_signature)
    }

    pub fn includes(&self, other: &Self) -> bool {
        other.0.keys().all(|identity| self.0.contains_key(identity))
    }

    pub fn add(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub fn without(&self, other: &Self) -> Self {
        let mut rest = self.0.clone();
        rest.retain(|identity, _| !other.0.contains_key(identity));
        Self(rest)
    }

    /// Returns the short names by which sites refer to these signatures.
    pub(crate) fn fingerprints(&self) -> BTreeSet<String> {
        self.0.keys().map(|it| fingerprint(it)).collect()
    }

    /// Returns the signatures whose fingerprints match.
    pub(crate) fn select(&self, matches: impl Fn(&str) -> bool) -> Self {
        let mut selected = self.0.clone();
        selected.retain(|identity, _| matches(&fingerprint(identity)));
        Self(selected)
    }

    pub fn into_layers(self) -> Vec<Descriptor> {
        let layers = self.0.into_values().map(serde_json::from_value);
        layers.filter_map(Result::ok).collect()
    }

    /// Returns `base` with these signatures. The config lists them, as cosign's does.
    fn rewrite(self, base: &Document) -> Result<Rewritten, Error> {
        let digests = Vec::from_iter(self.0.values().map(|layer| &layer["digest"]));
        let rootfs = json!({ "type": "layers", "diff_ids": digests });
        let config = json!({ "architecture": "", "os": "", "config": {}, "rootfs": rootfs });
        let config = Bytes::from(config.to_string());
        let config_digest = Algorithm::Sha256.digest(&config);
        let mut fields: Value = serde_json::from_slice(&base.body).unwrap_or_default();
        fields["config"] = json!({
            "mediaType": fields["config"]["mediaType"],
            "digest": config_digest.as_str(),
            "size": config.len(),
        });
        fields["layers"] = self.0.into_values().collect();
        let media_type = Some(&base.manifest.media_type);
        let document = Document::parse(fields.to_string().into(), Algorithm::Sha256, media_type)?;
        Ok(Rewritten {
            document,
            config,
            config_digest,
        })
    }
}

fn fingerprint(identity: &str) -> String {
    Algorithm::Sha256.digest(identity.as_bytes()).to_string()
}

impl Update {
    /// The tag gets the signatures of both manifests, except those in `excluded`.
    pub fn of(
        existing: Option<&Document>,
        incoming: &Document,
        excluded: &Signatures,
    ) -> Result<Self, Error> {
        let known = existing.map_or_else(Signatures::default, |list| Signatures::of(&list.body));
        let offered = Signatures::of(&incoming.body);
        // Both sites choose the same base, so that concurrent merges have the same digest.
        let (base, mut all) = match existing {
            Some(existing) if existing.digest >= incoming.digest => (existing, offered.clone()),
            _ => (incoming, known.clone()),
        };
        all.add(Signatures::of(&base.body));
        let merged = all.without(excluded);
        let is_merged = |list: &Signatures| list.0.keys().eq(merged.0.keys());
        Ok(match (is_merged(&known), is_merged(&offered)) {
            (_, true) if existing.is_none() => Self::Replace,
            (true, true) => Self::Either,
            (true, false) => Self::Keep,
            (false, true) => Self::Replace,
            (false, false) => Self::Merge(merged.rewrite(base)?),
        })
    }
}

#[cfg(test)]
mod tests {
    use roadstead_proto::media_type::OCI_IMAGE_MANIFEST;

    use super::*;

    /// One signature for each letter. A capital is the same signature, as another tool writes it.
    fn signed_by(signers: &str) -> Document {
        let blob = json!({ "mediaType": "application/json", "digest": Algorithm::Sha256.digest(b"{}").as_str(), "size": 2 });
        let layers = Vec::from_iter(signers.chars().map(|signer| {
            let mut layer = blob.clone();
            layer["annotations"] = json!({ "signature": signer.to_ascii_lowercase() });
            if signer.is_uppercase() {
                layer["data"] = "e30=".into();
            }
            layer
        }));
        let manifest = json!({ "schemaVersion": 2, "mediaType": OCI_IMAGE_MANIFEST, "config": blob, "layers": layers });
        Document::parse(manifest.to_string().into(), Algorithm::Sha256, None).unwrap()
    }

    fn update(existing: &str, incoming: &str, excluded: &str) -> Update {
        let excluded = Signatures::of(&signed_by(excluded).body);
        let existing = (!existing.is_empty()).then(|| signed_by(existing));
        Update::of(existing.as_ref(), &signed_by(incoming), &excluded).unwrap()
    }

    #[test]
    fn a_rewritten_signature_is_the_same_signature() {
        assert!(matches!(update("ab", "BA", ""), Update::Either));
        assert!(matches!(update("ab", "A", ""), Update::Keep));
        assert!(matches!(update("a", "Ab", ""), Update::Replace));
        assert!(matches!(update("Ab", "b", "a"), Update::Replace));
    }

    #[test]
    fn an_excluded_signature_is_left_out() {
        assert!(matches!(update("a", "aB", "b"), Update::Keep));
        assert!(matches!(update("", "b", "b"), Update::Keep));
        assert!(matches!(update("", "a", "b"), Update::Replace));
        for existing in ["", "a"] {
            let Update::Merge(merged) = update(existing, "abc", "b") else {
                panic!("not merged")
            };
            assert_eq!(
                Signatures::of(&merged.document.body).fingerprints(),
                Signatures::of(&signed_by("ac").body).fingerprints()
            );
        }
    }

    #[test]
    fn both_sites_merge_to_one_digest() {
        let (Update::Merge(ours), Update::Merge(theirs)) =
            (update("ab", "Ac", ""), update("Ac", "ab", ""))
        else {
            panic!("not merged")
        };
        assert_eq!(ours.document.digest, theirs.document.digest);
        assert_eq!(ours.document.manifest.layers().len(), 3);
    }
}
