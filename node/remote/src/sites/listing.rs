//! What a repository has and has deleted, in the form in which sites compare it.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_cluster::changes::Names;
use roadstead_proto::{Digest, Reference, platform};
use serde::{Deserialize, Serialize};

use crate::Head;

/// A repository, or the images to which some names lead. Times are Unix milliseconds.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Listing {
    pub registry: Identity,
    pub exists: bool,
    pub entries: BTreeMap<Reference, Entry>,
    /// Only for names without an entry.
    pub deletions: BTreeMap<Reference, Deletion>,
    /// Where the next page begins. For names, it means that their images do not fit into a page.
    pub next: Option<String>,
}

impl Listing {
    /// Whether the site itself has written it. One that was built from `HEAD` requests has no
    /// deletions, and does not show what its manifests consist of.
    pub fn is_complete(&self) -> bool {
        !self.registry.id.is_empty()
    }

    /// Adds a later page. Its deletions are newer than the entries of earlier ones.
    pub fn extend(&mut self, page: Self) {
        for name in page.deletions.keys() {
            self.entries.remove(name);
        }
        self.entries.extend(page.entries);
        self.deletions.extend(page.deletions);
        self.exists |= page.exists;
        (self.registry, self.next) = (page.registry, page.next);
    }

    pub fn manifest(&self, digest: &Digest) -> Option<&Entry> {
        self.entries.get(&Reference::Digest(digest.clone()))
    }

    pub fn names(&self) -> impl Iterator<Item = &Reference> {
        self.entries.keys().chain(self.deletions.keys())
    }

    /// Returns [`Details::pulled`] for the image of a tag.
    pub fn pulled(&self, tag: &Entry) -> (u64, u64) {
        let root = self.manifest(&tag.digest).unwrap_or(tag);
        let parts = root
            .details
            .children
            .iter()
            .filter_map(|it| self.manifest(it));
        let times = parts.chain([root]).filter_map(|it| it.details.pulled);
        times.max().unwrap_or_default()
    }

    /// Returns whether an entry of this site is only a copy of what a pull rule has found at its source.
    pub fn is_copied_by(&self, entry: &Entry, rule: &str) -> bool {
        let is_imported = self
            .manifest(&entry.digest)
            .is_some_and(|it| it.details.is_imported);
        entry.is_copy == Some(true) && !is_imported && entry.is_seen_by(rule) != Some(false)
    }

    pub fn knows(&self, name: &Reference) -> bool {
        self.entries.contains_key(name) || self.deletions.contains_key(name)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub id: String,
    /// Distinguishes a registry from one that was restored from its backup.
    pub incarnation: u64,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A tag or a manifest.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Entry {
    pub digest: Digest,
    /// Its last push at any site, which resolves conflicts. Other products report none.
    pub time: Option<u64>,
    /// Whether replication wrote it. Other products do not report that.
    pub is_copy: Option<bool>,
    #[serde(flatten)]
    pub details: Details,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// The time that orders a tag for retention.
    #[serde(skip_serializing_if = "is_default")]
    pub push_time: Option<u64>,
    /// The time of a replicated deletion that a later copy has undone.
    #[serde(skip_serializing_if = "is_default")]
    pub undone: Option<u64>,
    /// Whether a tag lists referrers. Each site maintains its own such tags.
    #[serde(skip_serializing_if = "is_default")]
    pub is_fallback_index: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub subject: Option<Digest>,
    #[serde(skip_serializing_if = "is_default")]
    pub children: Vec<Digest>,
    /// The children that a copy has left out on purpose, with their platforms.
    #[serde(skip_serializing_if = "is_default")]
    pub omitted: BTreeMap<String, platform::Names>,
    /// Whether a blob is marked damaged.
    #[serde(skip_serializing_if = "is_default")]
    pub is_damaged: bool,
    /// Whether a former pull-through cache fetched the manifest, so that it may lack the blobs.
    #[serde(skip_serializing_if = "is_default")]
    pub is_cached: bool,
    /// The last recorded pull of a manifest, and the time until which others may have gone unrecorded.
    #[serde(skip_serializing_if = "is_default")]
    pub pulled: Option<(u64, u64)>,
    /// The pull rules that have found it at their source, if that is recorded. Only for this site.
    #[serde(skip)]
    pub pull_rules: Option<Vec<String>>,
    /// Whether a manifest came from Harbor, so that it may be the only copy. Only for this site.
    #[serde(skip)]
    pub is_imported: bool,
}

impl Entry {
    /// See [`Details::pull_rules`].
    pub fn is_seen_by(&self, rule: &str) -> Option<bool> {
        let rules = self.details.pull_rules.as_ref()?;
        Some(rules.iter().any(|it| it == rule))
    }

    /// Returns whether a tag with the same digest must be written again, to get a later push time.
    pub fn is_outdated_by(&self, source: &Self) -> bool {
        self.is_copy.is_some() && source.details.push_time > self.details.push_time
    }

    /// Returns what a response to `HEAD` shows.
    pub fn of(reference: &Reference, head: &Head) -> Self {
        let state = head.state.as_deref();
        let is_copy = state.and_then(|it| it.is_replica);
        let stored = state
            .and_then(|it| it.stored)
            .filter(|_| is_copy == Some(false));
        Self {
            digest: head.digest.clone(),
            time: head.tag_time.or(stored),
            is_copy,
            details: Details {
                push_time: state.and_then(|it| it.push_time),
                is_fallback_index: matches!(reference, Reference::Tag(tag) if head.is_fallback_index(tag)),
                is_damaged: head.is_damaged(),
                pulled: state.map(|it| (it.pulled, it.pulled_until)),
                ..Details::default()
            },
        }
    }
}

/// Who has deleted something.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Deleter {
    Client,
    Retention,
    /// `gc.untagged`.
    Expiry,
    Rule,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Deletion {
    /// The last value of the name, followed by the earlier ones of a tag.
    pub digests: Vec<Digest>,
    pub time: u64,
    pub by: Deleter,
    /// The registry at which a rule's deletion began; empty if that is unknown.
    #[serde(default, skip_serializing_if = "is_default")]
    pub origin: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub subject: Option<Digest>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub was_copy: bool,
    /// The registries to which the site's rules pass it on. An empty name is one not yet identified.
    #[serde(default, skip_serializing_if = "is_default")]
    pub passed_to: BTreeSet<String>,
    /// Its event. Only for this site.
    #[serde(skip)]
    pub sequence: u64,
}

/// What a site has changed since a position.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Changes {
    /// The position to ask with next, if the site's feature level has positions.
    pub position: Option<String>,
    /// `None` if anything may have changed.
    pub names: Option<Names>,
}
