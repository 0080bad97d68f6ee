//! What a manifest contains at any depth, and the block list's judgment of that.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::read;
use roadstead_proto::Manifest;
use roadstead_proto::media_type::{DOCKER_MANIFEST_LIST, OCI_IMAGE_INDEX};
use roadstead_registry::manifests::omitted;
use roadstead_registry::policy::gate_rules::Rule;
use roadstead_remote::image::Platform;
use serde::Deserialize;
use serde_json::Value;

use super::results::Proof;
use crate::Violation;
use crate::limits::{IMAGE_MANIFESTS_MAX, PLATFORMS_NAMED_MAX};

/// The manifests of an image, which is one manifest or an index.
#[derive(Default)]
pub(crate) struct Image {
    /// The stored manifests that are not indexes.
    pub(crate) platforms: Vec<String>,
    pub(crate) indexes: Vec<String>,
    /// The listed manifests that are not stored, as in a pull-through cache.
    pub(crate) missing: Vec<String>,
    /// Those of them that a copy has left out on purpose.
    omitted: BTreeSet<String>,
}

impl Image {
    pub(crate) fn read(
        view: &dyn View,
        repository: &str,
        digest: &str,
    ) -> Result<Result<Self, Violation>, Fault> {
        let (mut image, mut pending) = (Self::default(), vec![digest.to_owned()]);
        let mut known = BTreeSet::from([digest.to_owned()]);
        while let Some(digest) = pending.pop() {
            let Some(row) = read::manifest(view, repository, &digest)? else {
                image.missing.push(digest);
                continue;
            };
            if !matches!(&*row.media_type, OCI_IMAGE_INDEX | DOCKER_MANIFEST_LIST) {
                image.platforms.push(digest);
                continue;
            }
            let body = read::manifest_body(view, repository, &digest)?;
            let Ok(index) = Manifest::parse(&body, row.media_type.parse().ok().as_ref()) else {
                let reason = format!("cannot be checked: the index {digest} is malformed");
                return Ok(Err(Violation::Other(reason)));
            };
            let children = index.requirements().into_iter().rev();
            let children = children
                .filter(|it| it.is_manifest)
                .map(|it| it.digest.to_string());
            pending.extend(children.filter(|child| known.insert(child.clone())));
            image.indexes.push(digest);
            let omitted = omitted::of_row(view, repository, &row)?;
            image.omitted.extend(omitted.into_keys());
            if known.len() > IMAGE_MANIFESTS_MAX {
                return Ok(Err(Violation::Other(format!(
                    "cannot be checked: it has more than {IMAGE_MANIFESTS_MAX} manifests"
                ))));
            }
        }
        Ok(Ok(image))
    }

    /// Returns the missing manifests that clients expect to find here.
    pub(crate) fn expected(&self) -> impl Iterator<Item = &String> {
        self.missing.iter().filter(|it| !self.omitted.contains(*it))
    }

    /// Returns the platform of each manifest that an index names one for.
    fn names(&self, view: &dyn View, repository: &str) -> Result<BTreeMap<String, String>, Fault> {
        let mut names = BTreeMap::new();
        for index in &self.indexes {
            let body = read::manifest_body(view, repository, index)?;
            let index: Value = serde_json::from_slice(&body).unwrap_or_default();
            for entry in index["manifests"].as_array().into_iter().flatten() {
                let platform = Platform::deserialize(&entry["platform"]).ok();
                let digest = entry["digest"].as_str().map(str::to_owned);
                names.extend(digest.zip(platform.and_then(|platform| platform.name())));
            }
        }
        Ok(names)
    }

    /// Returns the digest and the platform of each stored manifest below an index.
    pub(crate) fn children(
        &self,
        view: &dyn View,
        repository: &str,
    ) -> Result<Vec<(String, String)>, Fault> {
        let mut names = self.names(view, repository)?;
        let named = |digest: &String| {
            let name = names.remove(digest);
            (digest.clone(), name.unwrap_or("unknown/unknown".to_owned()))
        };
        // The first manifest is the image itself.
        let manifests = self.indexes.iter().chain(&self.platforms).skip(1);
        Ok(manifests.map(named).collect())
    }
}

/// Returns the platforms that an index lists, but that are neither stored nor omitted on purpose.
pub fn missing_platforms(
    view: &dyn View,
    repository: &str,
    digest: &str,
) -> Result<Vec<String>, Fault> {
    let image = Image::read(view, repository, digest)?.unwrap_or_default();
    if image.expected().next().is_none() {
        return Ok(Vec::new());
    }
    let mut names = image.names(view, repository)?;
    let missing = image.expected().filter_map(|digest| names.remove(digest));
    Ok(missing.take(PLATFORMS_NAMED_MAX).collect())
}

/// Fails a manifest that is blocked, or that contains a blocked manifest or blob.
pub(crate) fn judge_blocklist(
    view: &dyn View,
    rule: &Rule,
    repository: &str,
    digest: &str,
    now_unix_ms: u64,
) -> Result<Result<Proof, Violation>, Fault> {
    if let Some(suffix) = rule.blocks(digest) {
        return Ok(Err(Violation::Other(format!("is blocked{suffix}"))));
    }
    let image = match Image::read(view, repository, digest)? {
        Ok(image) => image,
        Err(violation) => return Ok(Err(violation)),
    };
    for manifest in image.indexes.iter().chain(&image.platforms) {
        let contents = view.row(&keys::contents(repository, manifest))?;
        for content in contents.unwrap_or_default().digests {
            if let Some(suffix) = rule.blocks(&content) {
                let reason = format!("contains {content}, which is blocked{suffix}");
                return Ok(Err(Violation::Other(reason)));
            }
        }
    }
    Ok(Ok(Proof::at(now_unix_ms).while_missing(image.missing)))
}
