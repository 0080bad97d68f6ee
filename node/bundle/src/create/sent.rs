//! What earlier bundles have sent, and which of their blobs an increment sends again.
//!
//! Without an inventory, the sender does not know what the receiver's retention has removed. A new
//! image therefore relies only on what retention removes last: the newest image of each repository.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_proto::Digest;
use serde::{Deserialize, Serialize};

use crate::Selector;
use crate::contents::Entry;
use crate::layout::digest_tags::is_digest_tag;
use crate::limits::{ENTRIES_MAX, RELIED_ON_MS};
use crate::retention::priority;

/// The root of a selected image, and its blobs.
pub(crate) type Selected<'a> = (&'a Entry, BTreeSet<&'a Digest>);

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Sent {
    /// A list of contents has only those that its own bundle did not select.
    entries: BTreeSet<Entry>,
    /// By repository.
    newest: BTreeMap<String, Newest>,
    /// The images that the latest file or in-use source named exactly.
    listed: BTreeSet<Entry>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Newest {
    time_unix_ms: u64,
    blobs: BTreeSet<Digest>,
}

fn time_of(root: &Entry) -> Option<u64> {
    root.push_time
        .or(root.tag_time)
        .filter(|_| !is_digest_tag(root))
}

fn is_named(root: &Entry, selectors: &[Selector]) -> bool {
    selectors.iter().any(|selector| selector.names_only(root))
}

fn key(entry: &Entry) -> (String, Digest) {
    (entry.name(), entry.digest.clone())
}

impl Sent {
    /// Adds the entries of an earlier bundle, and what it has passed on.
    pub(crate) fn add(&mut self, entries: Vec<Entry>, passed_on: Self) {
        self.entries.extend(entries);
        self.entries.extend(passed_on.entries);
        self.listed.extend(passed_on.listed);
        for (repository, image) in passed_on.newest {
            self.keep_newer(&repository, image);
        }
    }

    fn keep_newer(&mut self, repository: &str, image: Newest) {
        let known = self.newest.entry(repository.to_owned()).or_default();
        if known.time_unix_ms <= image.time_unix_ms {
            *known = image;
        }
    }

    /// Returns the newest earlier images, except those that a rule with an age may have removed.
    fn recent(&self, images: &[Selected<'_>]) -> BTreeMap<String, Newest> {
        let latest = images.iter().filter_map(|(root, _)| time_of(root)).max();
        let oldest = latest.unwrap_or(0).saturating_sub(RELIED_ON_MS);
        let mut recent = self.newest.clone();
        recent.retain(|_, image| image.time_unix_ms >= oldest);
        recent
    }

    /// Returns the blobs that must travel even if an earlier bundle had them.
    pub(crate) fn needed_again<'a>(
        &self,
        images: &[Selected<'a>],
        selectors: &[Selector],
        arguments: &[Selector],
    ) -> BTreeSet<&'a Digest> {
        let mut needed = BTreeSet::new();
        if self.entries.is_empty() {
            return needed;
        }
        let recent = self.recent(images).into_values();
        let reliable = BTreeSet::from_iter(recent.flat_map(|image| image.blobs));
        let digests = BTreeSet::from_iter(self.entries.iter().map(|entry| &entry.digest));
        let listed = BTreeSet::from_iter(self.listed.iter().map(key));
        let push_times: BTreeMap<_, _> = self
            .entries
            .iter()
            .map(|entry| (key(entry), entry.push_time))
            .collect();
        for (root, blobs) in images {
            let earlier = push_times.get(&key(root));
            let is_promoted = earlier.is_none() && digests.contains(&root.digest);
            let is_newly_listed = !listed.contains(&key(root)) && is_named(root, selectors);
            let blobs = blobs.iter().copied();
            // No tag keeps an image that is selected by its digest.
            if is_promoted || is_newly_listed || root.tag.is_none() || is_named(root, arguments) {
                needed.extend(blobs);
            } else if earlier.is_none_or(|push_time| *push_time < root.push_time) {
                needed.extend(blobs.filter(|digest| !reliable.contains(*digest)));
            }
        }
        needed
    }

    /// Returns what a bundle of these images passes on to the next.
    pub(crate) fn passed_on(
        &self,
        images: &[Selected<'_>],
        selectors: &[Selector],
        arguments: &[Selector],
    ) -> Self {
        let is_selected = |entry: &Entry| selectors.iter().any(|selector| selector.matches(entry));
        let mut unselected = Vec::from_iter(self.entries.iter().cloned());
        unselected.retain(|entry| !is_selected(entry));
        unselected.sort_by_key(priority);
        let mut listed = BTreeSet::from_iter(images.iter().map(|(root, _)| Entry::clone(root)));
        listed.retain(|root| is_named(root, selectors) && !is_named(root, arguments));
        if listed.is_empty() {
            // A hotfix does not interrupt a list that is sent regularly.
            listed.clone_from(&self.listed);
            listed.retain(|entry| !is_selected(entry));
        }
        let mut next = Self {
            entries: unselected.into_iter().take(ENTRIES_MAX).collect(),
            newest: self.recent(images),
            listed,
        };
        for (root, blobs) in images {
            if let Some(time_unix_ms) = time_of(root) {
                let image = Newest {
                    time_unix_ms,
                    blobs: blobs.iter().copied().cloned().collect(),
                };
                next.keep_newer(root.repository.as_str(), image);
            }
        }
        next
    }
}
