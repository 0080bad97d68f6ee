//! The parts of a stored manifest that are displayed.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::read;
use roadstead_proto::Digest;
use roadstead_remote::image::Platform;
use serde::Deserialize;

use crate::browse::limits::{DEPTH_MAX, PREDICATE_TYPES_MAX, SUMMARY_BYTES_MAX};
use crate::browse::text::short_name;

/// The annotations that name the predicate type of an attestation: those of BuildKit, of cosign's
/// tags and of Sigstore bundles.
const PREDICATE_TYPES: [&str; 3] = [
    "in-toto.io/predicate-type",
    "predicateType",
    BUNDLE_PREDICATE,
];
pub(crate) const BUNDLE_PREDICATE: &str = "dev.sigstore.bundle.predicateType";

#[derive(Debug, Default, Deserialize)]
pub(crate) struct Document {
    pub(crate) config: Option<Entry>,
    layers: Option<Vec<Entry>>,
    manifests: Option<Vec<Entry>>,
    annotations: Option<BTreeMap<String, String>>,
}

/// A descriptor.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Entry {
    media_type: Option<String>,
    pub(crate) digest: Digest,
    #[serde(default)]
    pub(crate) size: u64,
    annotations: Option<BTreeMap<String, String>>,
    platform: Option<Platform>,
}

impl Entry {
    pub(crate) fn media_type(&self) -> &str {
        self.media_type.as_deref().unwrap_or_default()
    }

    pub(crate) fn annotation(&self, name: &str) -> Option<&str> {
        self.annotations.as_ref()?.get(name).map(String::as_str)
    }

    pub(crate) fn platform(&self) -> Option<String> {
        self.platform.as_ref()?.name()
    }

    /// The image that this index entry describes, if it is a BuildKit attestation.
    pub(crate) fn attested(&self) -> Option<&str> {
        self.annotation(roadstead_proto::platform::ATTESTED)
    }
}

impl Document {
    /// Parses a manifest and deducts its size from `budget`. Returns `None` if it is missing,
    /// malformed or over the budget.
    pub(crate) fn read(
        view: &dyn View,
        repository: &str,
        digest: &str,
        budget: &mut u64,
    ) -> Result<Option<Self>, Fault> {
        let row = read::manifest(view, repository, digest)?;
        let Some(left) = row.and_then(|row| budget.checked_sub(row.size)) else {
            return Ok(None);
        };
        *budget = left;
        Ok(serde_json::from_slice(&read::manifest_body(view, repository, digest)?).ok())
    }

    /// A manifest that is small enough for a listing, or else an empty one.
    pub(crate) fn brief(view: &dyn View, repository: &str, digest: &str) -> Result<Self, Fault> {
        let mut budget = SUMMARY_BYTES_MAX;
        Ok(Self::read(view, repository, digest, &mut budget)?.unwrap_or_default())
    }

    pub(crate) fn layers(&self) -> &[Entry] {
        self.layers.as_deref().unwrap_or_default()
    }

    pub(crate) fn manifests(&self) -> &[Entry] {
        self.manifests.as_deref().unwrap_or_default()
    }

    /// The platform that this index names for a manifest, or for the image that it attests.
    pub(crate) fn platform_of(&self, digest: &str) -> Option<String> {
        let entry = |digest: &str| {
            self.manifests()
                .iter()
                .find(|it| it.digest.as_str() == digest)
        };
        entry(entry(digest)?.attested().unwrap_or(digest))?.platform()
    }

    /// The predicate type of one of the layers, if that is an attestation.
    pub(crate) fn predicate_type<'a>(&'a self, layer: &'a Entry) -> Option<&'a str> {
        let mut sources = [&layer.annotations, &self.annotations]
            .into_iter()
            .flatten();
        let found = sources.find_map(|all| PREDICATE_TYPES.iter().find_map(|name| all.get(*name)));
        found.map(String::as_str)
    }

    /// The first distinct predicate types of the layers.
    pub(crate) fn predicate_types(&self) -> Vec<String> {
        let types = self
            .layers()
            .iter()
            .filter_map(|it| self.predicate_type(it));
        let types = BTreeSet::from_iter(types).into_iter();
        types.take(PREDICATE_TYPES_MAX).map(short_name).collect()
    }
}

/// The bytes of the distinct configs and layers of a manifest and its stored children.
pub(crate) fn size(view: &dyn View, repository: &str, digest: &str) -> Result<Option<u64>, Fault> {
    let mut budget = SUMMARY_BYTES_MAX;
    let mut blobs = BTreeMap::<String, u64>::new();
    let mut pending = vec![(digest.to_owned(), 0)];
    while let Some((digest, depth)) = pending.pop() {
        let document = match Document::read(view, repository, &digest, &mut budget)? {
            Some(document) if depth <= DEPTH_MAX => document,
            None if read::manifest(view, repository, &digest)?.is_none() => {
                // A BuildKit cache is an index of blobs.
                let blob = read::blob(view, repository, &digest)?;
                blobs.extend(blob.map(|row| (digest, row.blob.size)));
                continue;
            }
            _ => return Ok(None),
        };
        let content = document.config.iter().chain(document.layers());
        blobs.extend(content.map(|entry| (entry.digest.to_string(), entry.size)));
        let children = document.manifests().iter();
        pending.extend(children.map(|child| (child.digest.to_string(), depth + 1)));
    }
    Ok(blobs.into_values().try_fold(0, u64::checked_add))
}
