//! Finds the signatures of a manifest, and of the indexes that contain it, in the metadata.

use std::cmp::Reverse;
use std::collections::HashSet;

use roadstead_cluster::metadata::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View, keys};
use roadstead_cluster::read;
use roadstead_proto::media_type::{DOCKER_MANIFEST_LIST, OCI_IMAGE_INDEX};
use roadstead_proto::rpc::state::Manifest;

use super::limits::{INDEXES_MAX, REFERRERS_MAX, REFERRERS_PAGE, SIGNATURES_MAX};
use super::{cosign, notation};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Format {
    CosignTag,
    CosignReferrer,
    Notation,
}

/// A manifest that claims to be a signature.
#[derive(Debug, Clone, Hash)]
pub(super) struct Candidate {
    pub(super) digest: String,
    pub(super) format: Format,
    /// The digest that it must sign: the pulled manifest, or an index that contains it.
    pub(super) subject: String,
    pushed_at_unix_ms: u64,
}

impl Candidate {
    /// Whether the signature still applies to the manifest `pulled`. This runs on every pull, which
    /// has already checked the repository.
    pub(super) fn exists(
        &self,
        view: &dyn View,
        repository: &str,
        pulled: &str,
    ) -> Result<bool, Fault> {
        let is_stored = |digest: &str| {
            let row = view.row(&keys::manifest(repository, digest));
            row.map(|row| row.is_some_and(|row| !row.deleting))
        };
        if self.subject != pulled && !is_stored(&self.subject)? {
            return Ok(false);
        }
        if self.format != Format::CosignTag {
            return is_stored(&self.digest);
        }
        let tag = view.row(&keys::tag(repository, &signature_tag(&self.subject)))?;
        Ok(tag.is_some_and(|tag| tag.digest == self.digest)
            && !view.has(&keys::deletion(repository, &self.digest))?)
    }
}

/// Whether the manifest or an index that contains it has a signature, valid or not.
pub(super) fn is_signed(view: &dyn View, repository: &str, digest: &str) -> Result<bool, Fault> {
    Ok(!candidates(view, repository, digest)?.is_empty())
}

/// The signatures that could cover a manifest, newest first.
pub(super) fn candidates(
    view: &dyn View,
    repository: &str,
    digest: &str,
) -> Result<Vec<Candidate>, Fault> {
    let mut found = Vec::new();
    let mut searched = 0;
    for subject in with_indexes(view, repository, digest)? {
        let mut add = |digest, format, pushed_at_unix_ms| {
            found.push(Candidate {
                digest,
                format,
                subject: subject.clone(),
                pushed_at_unix_ms,
            });
        };
        if let Some(tag) = read::tag(view, repository, &signature_tag(&subject))? {
            add(tag.digest, Format::CosignTag, tag.updated_at_unix_ms);
        }
        let mut last: Option<String> = None;
        while searched < REFERRERS_MAX {
            let page =
                read::referrers(view, repository, &subject, last.as_deref(), REFERRERS_PAGE)?;
            searched += page.items.len();
            last = page.items.last().map(|referrer| referrer.digest.clone());
            for referrer in page.items {
                if let Some(format) = format_of(&referrer.manifest) {
                    add(referrer.digest, format, referrer.manifest.pushed_at_unix_ms);
                }
            }
            if !page.has_more {
                break;
            }
        }
    }
    found.sort_by_key(|candidate| Reverse(candidate.pushed_at_unix_ms));
    found.truncate(SIGNATURES_MAX);
    Ok(found)
}

/// The manifest, followed by the indexes that contain it at any depth.
pub(super) fn with_indexes(
    view: &dyn View,
    repository: &str,
    digest: &str,
) -> Result<Vec<String>, Fault> {
    let mut digests = vec![digest.to_owned()];
    let mut seen = HashSet::new();
    let (mut next, mut budget) = (0, INDEXES_MAX);
    while next < digests.len() && budget > 0 {
        let parents = view.keys(&keys::references(repository, &digests[next]), &[], budget)?;
        next += 1;
        budget -= parents.len();
        for parent in parents.iter().map(|key| keys::last_part(key)) {
            // An image that has the manifest's bytes as a layer does not cover it.
            let is_index = read::manifest(view, repository, &parent)?.is_some_and(|row| {
                matches!(
                    row.media_type.as_str(),
                    OCI_IMAGE_INDEX | DOCKER_MANIFEST_LIST
                )
            });
            if is_index && seen.insert(parent.clone()) {
                digests.push(parent);
            }
        }
    }
    Ok(digests)
}

fn format_of(referrer: &Manifest) -> Option<Format> {
    match referrer.artifact_type.as_str() {
        notation::ARTIFACT_TYPE => Some(Format::Notation),
        cosign::ARTIFACT_TYPE => Some(Format::CosignReferrer),
        bundle if bundle.starts_with(cosign::BUNDLE_PREFIX) => {
            let predicate = referrer.annotations.get(cosign::PREDICATE_ANNOTATION);
            predicate
                .is_none_or(|predicate| predicate == cosign::SIGN_PREDICATE)
                .then_some(Format::CosignReferrer)
        }
        _ => None,
    }
}

pub(super) fn signature_tag(digest: &str) -> String {
    digest.replacen(':', "-", 1) + ".sig"
}
