//! A client's model of a repository that only it writes to, including how long each item must
//! exist.
//!
//! GC removes content in the background, so nothing is guaranteed permanently unless a tag retains
//! it. Each deadline is the earliest time at which an item may be collected. To be conservative, it
//! is computed from when a request was sent, and compared with when a response arrived.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use roadstead_proto::Digest;

use super::content::Manifest;

/// The stress test's `gc.grace`.
pub(super) const GRACE: Duration = Duration::from_secs(1);
/// How long a blob is kept after a push, a mount, or the removal of its last manifest.
pub(super) const HOLD: Duration = Duration::from_secs(2);
/// `gc.untagged.age`, which is at least as long as a hold.
pub(super) const AGE: Duration = Duration::from_secs(2);
/// Allows for the registry truncating times to milliseconds.
pub(super) const MARGIN: Duration = Duration::from_millis(5);

/// Longer than any run.
const FOREVER: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// The number of deleted manifests that are remembered so that they can be pushed again.
const GONE_MAX: usize = 24;
/// How long a blob is remembered after its deadline, so that it can be requested around expiry.
const REMEMBERED: Duration = Duration::from_secs(2);

/// A manifest that is known to exist.
#[derive(Debug)]
struct Held {
    manifest: Arc<Manifest>,
    // A lower bound for the time from which its age is counted.
    since: Instant,
}

/// The model of one repository.
#[derive(Debug)]
pub(super) struct Record {
    pub(super) name: String,
    forever: Instant,
    pub(super) tags: BTreeMap<String, Digest>,
    /// Tags in an unknown state, because a request got no response.
    pub(super) unsure_tags: BTreeSet<String>,
    manifests: BTreeMap<Digest, Held>,
    /// Manifests that may or may not exist, because a request got no response or their age has
    /// expired.
    pub(super) unsure: BTreeMap<Digest, Arc<Manifest>>,
    /// Indexes that stay after the run, because they have a referrer and a tagged child.
    pub(super) signed: BTreeSet<Digest>,
    pub(super) gone: VecDeque<Arc<Manifest>>,
    // The deadline until which each blob is kept even if no manifest references it.
    guaranteed: BTreeMap<Digest, Instant>,
}

impl Record {
    pub(super) fn new(name: String, began: Instant) -> Self {
        Self {
            name,
            forever: began + FOREVER,
            tags: BTreeMap::new(),
            unsure_tags: BTreeSet::new(),
            manifests: BTreeMap::new(),
            unsure: BTreeMap::new(),
            signed: BTreeSet::new(),
            gone: VecDeque::new(),
            guaranteed: BTreeMap::new(),
        }
    }

    /// Returns the time until which the manifest must exist, or a past time if there is no
    /// guarantee.
    pub(super) fn lives_until(&self, digest: &Digest) -> Instant {
        let Some(held) = self.manifests.get(digest) else {
            return self.forever - FOREVER;
        };
        if self.signed.contains(digest) || self.tags.values().any(|tagged| tagged == digest) {
            return self.forever;
        }
        let mut until = held.since + AGE;
        for (parent, other) in &self.manifests {
            if other.manifest.children.contains(digest) {
                until = until.max(self.lives_until(parent) + AGE);
            }
        }
        // A subject retains its referrers. The recursion ends because no referrer here has its own
        // subject as a child or referrer.
        match &held.manifest.subject {
            Some(subject) if self.manifests.contains_key(subject) => {
                until.max(self.lives_until(subject) + AGE)
            }
            _ => until,
        }
    }

    /// Returns the time until which the blob must exist, or a past time if there is no guarantee.
    pub(super) fn blob_until(&self, digest: &Digest) -> Instant {
        let guaranteed = self.guaranteed.get(digest).copied();
        let referencing = self
            .referencing(digest)
            .map(|of| self.lives_until(of) + HOLD);
        let known = referencing.chain(guaranteed).max();
        known.unwrap_or(self.forever - FOREVER)
    }

    fn referencing<'a>(&'a self, blob: &'a Digest) -> impl Iterator<Item = &'a Digest> {
        let names = self.manifests.iter();
        let referencing = names.filter(move |(_, held)| held.manifest.blobs.contains(blob));
        referencing.map(|(digest, _)| digest)
    }

    /// Returns whether a manifest that exists until `until` references the blob, or `None` if that
    /// is unknown.
    pub(super) fn is_referenced(&self, blob: &Digest, until: Instant) -> Option<bool> {
        let mut referencing = self
            .referencing(blob)
            .map(|digest| self.lives_until(digest));
        if referencing.any(|lives| lives > until) {
            return Some(true);
        }
        let mut unsure = self.unsure.values();
        let is_named = self.referencing(blob).next().is_some()
            || unsure.any(|manifest| manifest.blobs.contains(blob));
        (!is_named).then_some(false)
    }

    /// Records that the blob is guaranteed to exist until `until`.
    pub(super) fn guarantee(&mut self, blob: &Digest, until: Instant) {
        let known = self.guaranteed.entry(blob.clone()).or_insert(until);
        *known = until.max(*known);
    }

    /// Drops the blob's guarantee, because it is gone or about to be deleted.
    pub(super) fn drop_guarantee(&mut self, blob: &Digest) {
        self.guaranteed.remove(blob);
    }

    /// Returns the remembered blobs and their deadlines.
    pub(super) fn guaranteed(&self) -> impl Iterator<Item = (&Digest, &Instant)> {
        self.guaranteed.iter()
    }

    /// Returns the manifests that must exist at least until `until`.
    pub(super) fn present(&self, until: Instant) -> Vec<Arc<Manifest>> {
        let all = self.manifests.iter();
        let present = all.filter(|(digest, _)| self.lives_until(digest) > until);
        present
            .map(|(_, held)| Arc::clone(&held.manifest))
            .collect()
    }

    pub(super) fn manifest(&self, digest: &Digest) -> Option<Arc<Manifest>> {
        let held = self.manifests.get(digest).map(|held| &held.manifest);
        held.or_else(|| self.unsure.get(digest)).map(Arc::clone)
    }

    /// Returns whether a child of the manifest, at any depth, has a tag.
    pub(super) fn has_tagged_child(&self, manifest: &Manifest) -> bool {
        manifest.children.iter().any(|child| {
            self.tags_of(child).next().is_some()
                || self
                    .manifest(child)
                    .is_some_and(|it| self.has_tagged_child(&it))
        })
    }

    /// Returns whether an index that exists, or may exist, contains the manifest.
    pub(super) fn is_child(&self, digest: &Digest) -> bool {
        let held = self.manifests.values().map(|held| &held.manifest);
        let mut all = held.chain(self.unsure.values());
        all.any(|manifest| manifest.children.contains(digest))
    }

    /// Records that the manifest exists and that its age is counted from `since` or later.
    pub(super) fn mark_present(&mut self, manifest: &Arc<Manifest>, since: Instant) {
        // Expire first: the new manifest does not retain content that may already be gone.
        self.expire(Instant::now());
        self.unsure.remove(&manifest.digest);
        self.gone.retain(|gone| gone.digest != manifest.digest);
        let held = self.manifests.entry(manifest.digest.clone());
        let held = held.or_insert_with(|| Held {
            manifest: Arc::clone(manifest),
            since,
        });
        held.since = since.max(held.since);
    }

    /// Marks the manifest as possibly existing, unless it is already known to exist.
    pub(super) fn mark_maybe_present(&mut self, manifest: &Arc<Manifest>) {
        if !self.manifests.contains_key(&manifest.digest) {
            let unsure = self.unsure.entry(manifest.digest.clone());
            unsure.or_insert_with(|| Arc::clone(manifest));
        }
    }

    /// Marks a tag as unknown while a request to move or delete it is pending. Returns its former
    /// target.
    pub(super) fn unsettle_tag(&mut self, tag: &str, sent: Instant) -> Option<Digest> {
        let former = self.tags.remove(tag);
        if let Some(held) = former.as_ref().and_then(|of| self.manifests.get_mut(of)) {
            held.since = sent.max(held.since);
        }
        self.unsure_tags.insert(tag.to_owned());
        former
    }

    /// Records the tag's confirmed target, or its absence.
    pub(super) fn settle_tag(&mut self, tag: &str, target: Option<Digest>) {
        self.unsure_tags.remove(tag);
        match target {
            Some(digest) => self.tags.insert(tag.to_owned(), digest),
            None => self.tags.remove(tag),
        };
    }

    /// Records that the manifest is guaranteed only until `at`, and is in an unknown state
    /// afterwards.
    pub(super) fn mark_maybe_gone(&mut self, digest: &Digest, at: Instant) {
        let tags: Vec<_> = self.tags_of(digest).collect();
        for tag in tags {
            self.unsettle_tag(&tag, at);
        }
        let Some(Held { manifest, .. }) = self.manifests.remove(digest) else {
            return;
        };
        for blob in &manifest.blobs {
            self.guarantee(blob, at + HOLD);
        }
        for (other, held) in &mut self.manifests {
            let is_referrer = held.manifest.subject.as_ref() == Some(digest);
            if is_referrer || manifest.children.contains(other) {
                held.since = at.max(held.since);
            }
        }
        self.unsure.insert(digest.clone(), manifest);
    }

    /// Records that the manifest does not exist.
    pub(super) fn mark_gone(&mut self, digest: &Digest) {
        if let Some(manifest) = self.unsure.remove(digest) {
            self.gone.push_back(manifest);
        }
        if self.gone.len() > GONE_MAX {
            self.gone.pop_front();
        }
    }

    pub(super) fn tags_of(&self, digest: &Digest) -> impl Iterator<Item = String> {
        let tags = self
            .tags
            .iter()
            .filter(move |(_, target)| *target == digest);
        tags.map(|(tag, _)| tag.clone())
    }

    /// Marks everything whose deadline has passed as unknown.
    pub(super) fn expire(&mut self, now: Instant) {
        let times = self.manifests.keys();
        let times: Vec<_> = times
            .map(|digest| (self.lives_until(digest), digest.clone()))
            .filter(|(until, _)| *until <= now)
            .collect();
        for (until, digest) in times {
            self.mark_maybe_gone(&digest, until);
        }
        self.guaranteed.retain(|_, until| *until + REMEMBERED > now);
    }

    /// Marks everything as unknown, because the repository is about to be deleted.
    pub(super) fn begin_deletion(&mut self, sent: Instant) {
        let all: Vec<_> = self.manifests.keys().cloned().collect();
        for digest in all {
            self.mark_maybe_gone(&digest, sent);
        }
        self.guaranteed.clear();
    }

    /// Records that the repository has been deleted.
    pub(super) fn finish_deletion(&mut self) {
        *self = Self::new(std::mem::take(&mut self.name), self.forever - FOREVER);
    }
}
