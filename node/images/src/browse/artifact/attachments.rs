//! Finds what is attached to a manifest: OCI referrers, cosign tags and BuildKit attestations.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::read;
use roadstead_proto::digest_tag::cosign_tags;
use serde::Serialize;
use utoipa::ToSchema;

use super::document::Document;
use crate::browse::Kind;
use crate::browse::limits::{DEPTH_MAX, ENTRIES_MAX, REFERRER_BYTES_MAX, REFERRERS_MAX};
use crate::browse::text::Notices;

#[derive(Debug, Serialize, ToSchema)]
pub struct Attachment {
    pub digest: String,
    /// 0 if it is attached to the requested manifest, 1 if to one of those, and so on.
    pub depth: u8,
    pub kind: Kind,
    pub artifact_type: String,
    /// What an attestation states, such as `https://slsa.dev/provenance/v1`.
    pub predicate_types: Vec<String>,
    /// The platform that an attestation in an index is about.
    pub platform: Option<String>,
    pub pushed_at_unix_ms: u64,
}

/// Returns the BuildKit attestations that an index lists for one of its images.
pub(crate) fn listed_attestations(index: &Document, image: &str) -> BTreeSet<String> {
    let entries = index.manifests().iter();
    let entries = entries.filter(|entry| entry.attested() == Some(image));
    entries.map(|entry| entry.digest.to_string()).collect()
}

/// Reads attachments within one budget.
pub(crate) struct Attachments<'a> {
    view: &'a dyn View,
    repository: &'a str,
    count: usize,
    bytes: u64,
    pub(crate) is_incomplete: bool,
}

impl<'a> Attachments<'a> {
    pub(crate) fn new(view: &'a dyn View, repository: &'a str) -> Self {
        Self {
            view,
            repository,
            count: 0,
            bytes: 0,
            is_incomplete: false,
        }
    }

    /// `indexes` are those that list the manifest, and may list its attestations.
    pub(crate) fn tree(
        mut self,
        digest: &str,
        indexes: &[String],
        notices: &mut Notices,
    ) -> Result<Vec<Attachment>, Fault> {
        let mut platforms = BTreeMap::new();
        for index in indexes.iter().map(String::as_str).chain([digest]) {
            let document = Document::brief(self.view, self.repository, index)?;
            for entry in document.manifests() {
                if let Some(image) = entry.attested()
                    && (image == digest || index == digest)
                {
                    platforms.insert(entry.digest.to_string(), document.platform_of(image));
                }
            }
        }
        let mut pending = self.of(digest, 0, platforms.keys().cloned().collect())?;
        for attachment in &mut pending {
            attachment.platform = platforms.remove(&attachment.digest).flatten();
        }
        pending.reverse();
        let mut tree = Vec::new();
        while let Some(next) = pending.pop().filter(|_| tree.len() <= ENTRIES_MAX) {
            if next.depth + 1 < DEPTH_MAX {
                let nested = self.of(&next.digest, next.depth + 1, BTreeSet::new())?;
                pending.extend(nested.into_iter().rev());
            }
            tree.push(next);
        }
        if self.is_incomplete {
            notices.add("There are too many attachments to examine all of them.");
        }
        Ok(notices.list("attachments", tree))
    }

    /// The direct attachments of `subject` together with `digests`, newest first.
    pub(crate) fn of(
        &mut self,
        subject: &str,
        depth: u8,
        mut digests: BTreeSet<String>,
    ) -> Result<Vec<Attachment>, Fault> {
        let (view, repository) = (self.view, self.repository);
        let referrers = keys::referrers(repository, subject);
        let referrers = view.keys(&referrers, &[], REFERRERS_MAX + 1 - self.count)?;
        digests.extend(referrers.iter().map(|key| keys::last_part(key)));
        for tag in cosign_tags(subject) {
            digests.extend(read::tag(view, repository, tag.as_str())?.map(|row| row.digest));
        }
        let mut found = Vec::new();
        for digest in digests {
            if self.count == REFERRERS_MAX || self.bytes > REFERRER_BYTES_MAX {
                self.is_incomplete = true;
                break;
            }
            self.count += 1;
            if let Some(row) = read::manifest(view, repository, &digest)? {
                self.bytes += row.size;
                let document = Document::brief(view, repository, &digest)?;
                let (kind, artifact_type) = Kind::of(&row, &document);
                let pushed_at_unix_ms = row.pushed_at_unix_ms;
                found.push(Attachment {
                    digest,
                    depth,
                    kind,
                    artifact_type,
                    predicate_types: document.predicate_types(),
                    platform: None,
                    pushed_at_unix_ms,
                });
            }
        }
        found.sort_by_key(|attachment| Reverse(attachment.pushed_at_unix_ms));
        Ok(found)
    }
}
