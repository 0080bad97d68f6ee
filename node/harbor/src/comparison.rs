//! Compares a Harbor repository with its copy. The result is both the work of a copy and the
//! verdict of a check, so a copy is finished exactly when a check passes.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::rpc::admin::set_origin_times_request::Times;
use roadstead_proto::rpc::admin::{ContentsPage, contents_page};
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};

use crate::inventory::Inventory;

/// What a repository of this registry contains.
#[derive(Default)]
pub(crate) struct Contents {
    tags: BTreeMap<String, contents_page::Tag>,
    manifests: BTreeMap<String, contents_page::Manifest>,
    /// The registry's clock at the first page.
    pub(crate) listed_at_unix_ms: u64,
}

impl Contents {
    pub(crate) fn add(&mut self, page: ContentsPage) {
        if self.listed_at_unix_ms == 0 {
            self.listed_at_unix_ms = page.now_unix_ms;
        }
        let (tags, manifests) = (page.tags.into_iter(), page.manifests.into_iter());
        self.tags.extend(tags.map(|it| (it.name.clone(), it)));
        self.manifests
            .extend(manifests.map(|it| (it.digest.clone(), it)));
    }

    /// Returns the tag and the digest after which the next page begins.
    pub(crate) fn cursor(&self) -> (String, String) {
        let last = |key: Option<&String>| key.cloned().unwrap_or_default();
        let (tag, digest) = (
            self.tags.keys().next_back(),
            self.manifests.keys().next_back(),
        );
        (last(tag), last(digest))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.manifests.is_empty()
    }

    pub(crate) fn tag(&self, tag: &Tag) -> Option<&contents_page::Tag> {
        self.tags.get(tag.as_str())
    }

    fn has(&self, digest: &Digest) -> bool {
        self.manifests.contains_key(digest.as_str())
    }

    /// Returns whether an earlier run has copied a manifest with its accessories.
    pub(crate) fn has_imported(&self, digest: &Digest) -> bool {
        let found = self.manifests.get(digest.as_str());
        found.is_some_and(|it| it.origin_unix_ms > 0)
    }

    /// Returns whether a manifest is here with all of its content.
    pub(crate) fn is_sound(&self, digest: &str) -> bool {
        let found = self.manifests.get(digest);
        found.is_some_and(|it| it.lacking.is_empty())
    }

    /// Describes why a manifest cannot be pulled, if it cannot.
    fn fault(&self, digest: &Digest) -> Option<String> {
        match self.manifests.get(digest.as_str()) {
            None => Some(format!("manifest {digest} is absent")),
            Some(found) => Some(found.lacking.clone()).filter(|it| !it.is_empty()),
        }
    }
}

/// How a tag or an untagged image of Harbor differs here.
pub(crate) struct Difference {
    pub(crate) reference: Reference,
    /// Its digest in Harbor.
    pub(crate) digest: Digest,
    pub(crate) state: State,
}

pub(crate) enum State {
    Missing,
    /// The tag is a copy with this other digest.
    Moved(String),
    /// A client pushed this other digest to the tag here.
    Pushed(String),
    /// These manifests of the image are absent or lack content. The text describes the first.
    Incomplete(Vec<Digest>, String),
    /// Harbor has a later push time for the same digest.
    Outdated,
}

impl Difference {
    pub(crate) fn image(&self, name: &RepositoryName) -> String {
        match &self.reference {
            Reference::Tag(tag) => format!("{name}:{tag}"),
            Reference::Digest(digest) => format!("{name}@{digest}"),
        }
    }

    /// Returns what to copy.
    pub(crate) fn work(&self) -> Vec<Reference> {
        match (&self.state, &self.reference) {
            (State::Incomplete(parts, _), _) => {
                Vec::from_iter(parts.iter().cloned().map(Reference::Digest))
            }
            // Signatures are merged. Any other tag that was pushed here stays.
            (State::Pushed(_), Reference::Tag(tag)) if cosign_subject(tag.as_str()).is_none() => {
                Vec::new()
            }
            (_, reference) => vec![reference.clone()],
        }
    }
}

pub(crate) struct Comparison<'a> {
    pub(crate) harbor: &'a Inventory,
    pub(crate) here: &'a Contents,
}

impl<'a> Comparison<'a> {
    /// Returns the differences, ordered by digest.
    pub(crate) fn differences(&self) -> Vec<Difference> {
        let mut found = Vec::new();
        let mut untagged = BTreeSet::from_iter(self.harbor.untagged());
        for (tag, theirs) in &self.harbor.tags {
            let state = match self.here.tag(tag) {
                None if self.follows_absent_image(tag) => None,
                None => Some(State::Missing),
                Some(ours) if ours.digest != theirs.digest.as_str() && ours.is_copy => {
                    Some(State::Moved(ours.digest.clone()))
                }
                Some(ours) if ours.digest != theirs.digest.as_str() => {
                    // Deployments may pin Harbor's digest, so its image must be here too.
                    untagged.insert(&theirs.digest);
                    Some(State::Pushed(ours.digest.clone()))
                }
                Some(ours) => {
                    let later = ours.pushed_at_unix_ms + 1..=self.here.listed_at_unix_ms;
                    let is_outdated = ours.is_copy && later.contains(&theirs.pushed_at_unix_ms);
                    let outdated = is_outdated.then_some(State::Outdated);
                    self.incomplete(&theirs.digest).or(outdated)
                }
            };
            found.extend(state.map(|state| Difference {
                reference: Reference::Tag(tag.clone()),
                digest: theirs.digest.clone(),
                state,
            }));
        }
        for digest in untagged {
            let state = if self.here.has(digest) {
                self.incomplete(digest)
            } else {
                Some(State::Missing)
            };
            found.extend(state.map(|state| Difference {
                reference: Reference::Digest(digest.clone()),
                digest: digest.clone(),
                state,
            }));
        }
        found.sort_by(|a, b| a.digest.cmp(&b.digest));
        found
    }

    /// One of cosign's tags is copied with its image, and is not reported apart from it.
    fn follows_absent_image(&self, tag: &Tag) -> bool {
        cosign_subject(tag.as_str()).is_some_and(|subject| {
            let is_own = self
                .harbor
                .tags
                .get(tag)
                .is_some_and(|it| it.digest == subject);
            !is_own && self.harbor.manifests.contains_key(&subject) && !self.here.has(&subject)
        })
    }

    fn incomplete(&self, root: &'a Digest) -> Option<State> {
        let (mut pending, mut seen) = (vec![root], HashSet::new());
        let (mut parts, mut first) = (Vec::new(), None);
        while let Some(digest) = pending.pop() {
            if !seen.insert(digest) {
                continue;
            }
            // A manifest is copied with its parts.
            match self.here.fault(digest) {
                Some(fault) => {
                    parts.push(digest.clone());
                    first.get_or_insert(fault);
                }
                None => pending.extend(self.harbor.parts(digest)),
            }
        }
        first.map(|first| State::Incomplete(parts, first))
    }

    /// Returns how many of Harbor's tags, and of its manifests, are here.
    pub(crate) fn present(&self) -> (usize, usize) {
        let tags = self.harbor.tags.iter().filter(|(tag, theirs)| {
            let ours = self.here.tag(tag);
            ours.is_some_and(|it| it.digest == theirs.digest.as_str())
        });
        let manifests = self.harbor.manifests.keys();
        (
            tags.count(),
            manifests.filter(|it| self.here.has(it)).count(),
        )
    }

    /// Returns the manifests of one of Harbor's images that are not here.
    pub(crate) fn absent_parts(&self, root: &'a Digest) -> Vec<&'a Digest> {
        let (mut pending, mut seen, mut absent) = (vec![root], HashSet::new(), Vec::new());
        while let Some(digest) = pending.pop() {
            if seen.insert(digest) {
                absent.extend((!self.here.has(digest)).then_some(digest));
                pending.extend(self.harbor.parts(digest));
            }
        }
        absent
    }

    /// Returns the copied tags that Harbor does not have, and whether an import copied the image of
    /// each. A replication rule writes copies too.
    pub(crate) fn deleted_tags(&self) -> Vec<(Tag, bool)> {
        let copies = self.here.tags.values().filter(|it| it.is_copy);
        let deleted = copies.filter_map(|ours| {
            let (tag, digest) = (
                ours.name.parse::<Tag>().ok()?,
                ours.digest.parse::<Digest>().ok()?,
            );
            let is_imported = self.here.has_imported(&digest);
            let is_listed =
                self.harbor.tags.contains_key(&tag) || self.harbor.excluded_tags.contains(&tag);
            (!is_listed).then_some((tag, is_imported))
        });
        deleted.collect()
    }

    /// Returns the tags, and then the manifests, that an import saw in Harbor and that Harbor no
    /// longer lists.
    pub(crate) fn deleted_copies(&self) -> Vec<Reference> {
        let tags = self.deleted_tags().into_iter();
        let tags = tags.filter_map(|(tag, is_imported)| is_imported.then_some(Reference::Tag(tag)));
        let digests = self.here.manifests.keys();
        let digests = digests.filter_map(|it| it.parse::<Digest>().ok());
        let digests = digests
            .filter(|it| self.here.has_imported(it) && !self.harbor.manifests.contains_key(it));
        tags.chain(digests.map(Reference::Digest)).collect()
    }

    /// Returns the push and pull times that have yet to be recorded here.
    pub(crate) fn times(&self) -> Vec<Times> {
        let mut times = Vec::new();
        for (digest, theirs) in &self.harbor.manifests {
            let Some(ours) = self.here.manifests.get(digest.as_str()) else {
                continue;
            };
            // The push time also tells the next run that the accessories are here.
            let is_whole = self.harbor.parts(digest).all(|it| self.here.has(it));
            let is_due = is_whole && ours.origin_unix_ms == 0 && theirs.pushed_at_unix_ms > 0;
            if is_due || theirs.pulled_at_unix_ms > ours.pulled_at_unix_ms {
                times.push(Times {
                    digest: digest.to_string(),
                    pushed_at_unix_ms: if is_due { theirs.pushed_at_unix_ms } else { 0 },
                    pulled_at_unix_ms: theirs.pulled_at_unix_ms,
                });
            }
        }
        times
    }
}
