//! Combines cosign's tags at the source and the target, so that the target loses no signature.
//!
//! Cosign keeps all signatures of an image as the layers of one manifest, and attestations too.

use std::collections::HashSet;

use bytes::Bytes;
use roadstead_proto::media_type::OCI_IMAGE_MANIFEST;
use roadstead_proto::{Algorithm, Tag};
use serde_json::{Value, json};

use crate::content::registry::signature_tags::{layers, signature};

const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";

/// What a copy does with one of cosign's tags.
#[derive(Debug, PartialEq)]
pub(super) enum Update {
    Keep,
    Replace,
    /// Each side has a signature that the other lacks. This is an OCI manifest with all of them.
    Merge {
        manifest: Bytes,
        config: Bytes,
    },
}

impl Update {
    /// Compares the manifest that the target has under `tag` with that of the source.
    pub(super) fn of(tag: &Tag, existing: &[u8], incoming: &[u8]) -> Self {
        if existing == incoming {
            return Self::Keep;
        } else if tag.as_str().ends_with(".sbom") {
            // An image has one such SBOM.
            return Self::Replace;
        }
        let (mut merged, incoming) = (layers(existing), layers(incoming));
        let [known, offered] =
            [&merged, &incoming].map(|all| all.iter().map(signature).collect::<HashSet<_>>());
        if offered.is_subset(&known) {
            return Self::Keep;
        } else if known.is_subset(&offered) {
            return Self::Replace;
        }
        merged.extend(
            incoming
                .into_iter()
                .filter(|it| !known.contains(&signature(it))),
        );
        Self::merge(&merged)
    }

    /// The config lists the layers, as cosign's does.
    fn merge(layers: &[Value]) -> Self {
        let digests = Vec::from_iter(layers.iter().map(|it| &it["digest"]));
        let rootfs = json!({ "type": "layers", "diff_ids": digests });
        let config = json!({ "architecture": "", "os": "", "config": {}, "rootfs": rootfs });
        let config = config.to_string();
        let digest = Algorithm::Sha256.digest(config.as_bytes());
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": OCI_IMAGE_MANIFEST,
            "config": { "mediaType": CONFIG_TYPE, "digest": digest.as_str(), "size": config.len() },
            "layers": layers,
        });
        Self::Merge {
            manifest: manifest.to_string().into(),
            config: config.into(),
        }
    }
}
