//! Tags that are named after a digest, as notation and `cosign copy` write them.
//!
//! Retention does not count them, and removes them with their image. A bundle does the same.

use std::collections::HashMap;

use roadstead_proto::digest_tag::{DigestTag, cosign_subject, referrers_subject};
use roadstead_proto::{Digest, Tag};

use crate::contents::Entry;

fn parse(root: &Entry) -> Option<DigestTag> {
    DigestTag::parse(root.tag.as_ref()?.as_str())
}

pub(crate) fn is_digest_tag(root: &Entry) -> bool {
    parse(root).is_some()
}

/// Returns whether a tag holds the signatures or referrers of another manifest.
pub(crate) fn is_attachment(root: &Entry) -> bool {
    let tag = root.tag.as_ref().map_or("", Tag::as_str);
    let subject = cosign_subject(tag).or_else(|| referrers_subject(tag));
    subject.is_some_and(|subject| subject != root.digest)
}

/// For each manifest of one repository, whether all the images that contain it have expired.
#[derive(Clone, Default)]
pub(crate) struct Subjects<'a>(HashMap<&'a str, bool>);

impl<'a> Subjects<'a> {
    pub(crate) fn add(
        &mut self,
        root: &Entry,
        manifests: impl Iterator<Item = &'a Digest>,
        is_expired: bool,
    ) {
        if is_digest_tag(root) {
            return;
        }
        for digest in manifests {
            *self.0.entry(digest.as_str()).or_insert(true) &= is_expired;
        }
    }

    /// Returns whether a tag is named after a manifest that only expired images contain.
    pub(crate) fn has_expired(&self, root: &Entry) -> bool {
        parse(root).is_some_and(|tag| self.0.get(tag.subject.as_str()) == Some(&true))
    }
}
