//! The listings of a repository at both sites, and the images that they describe.

use std::collections::{BTreeSet, HashMap, HashSet};

use roadstead_proto::digest_tag::cosign_tags;
use roadstead_proto::{Digest, Reference, platform};
use roadstead_remote::sites::listing::{Entry, Listing};

use crate::rule::forwarding::OTHER_PRODUCT;

/// Both listings cover the same names.
#[derive(Default)]
pub(crate) struct Listed {
    pub(crate) source: Listing,
    pub(crate) target: Listing,
    /// The tags whose `HEAD` the target has forbidden.
    pub(crate) hidden: BTreeSet<Reference>,
    /// The source's referrers, by subject.
    referrers: HashMap<Digest, Vec<Digest>>,
    /// The manifests that the target omits and the rule does not select, with their indexes.
    unselected: HashMap<String, HashSet<Digest>>,
    /// The target's indexes that omit a platform which the rule selects.
    too_narrow: HashSet<Digest>,
}

/// Returns the name by which sites know the author of a listing, or an empty one if the listing does
/// not show what it is.
pub(crate) fn peer(listing: &Listing) -> &str {
    match listing.entries.values().next() {
        Some(entry) if entry.is_copy.is_none() => OTHER_PRODUCT,
        _ => &listing.registry.id,
    }
}

/// Returns the manifests that an index needs, or a tag that `counts`.
pub(crate) fn held(
    listing: &Listing,
    counts: impl Fn(&Reference, &Entry) -> bool,
) -> HashSet<&Digest> {
    let tags = listing
        .entries
        .iter()
        .filter(|(name, entry)| matches!(name, Reference::Tag(_)) && counts(name, entry));
    let children = listing.entries.values().flat_map(|it| &it.details.children);
    tags.map(|(_, entry)| &entry.digest)
        .chain(children)
        .collect()
}

impl Listed {
    pub(crate) fn new(source: Listing, target: Listing, platforms: &[String]) -> Self {
        let mut referrers = HashMap::<_, Vec<_>>::new();
        for Entry {
            digest, details, ..
        } in source.entries.values()
        {
            if let Some(subject) = &details.subject {
                referrers
                    .entry(subject.clone())
                    .or_default()
                    .push(digest.clone());
            }
        }
        let (mut unselected, mut too_narrow) = (HashMap::<_, HashSet<_>>::new(), HashSet::new());
        for index in target.entries.values() {
            for (child, names) in &index.details.omitted {
                let indexes = match names.iter().any(|it| platform::selects(platforms, it)) {
                    true => &mut too_narrow,
                    false => unselected.entry(child.clone()).or_default(),
                };
                indexes.insert(index.digest.clone());
            }
        }
        Self {
            source,
            target,
            hidden: BTreeSet::new(),
            referrers,
            unselected,
            too_narrow,
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.source.is_complete() && self.target.is_complete()
    }

    /// Returns `None` if the source must be asked.
    pub(crate) fn referrers(&self, subject: &Digest) -> Option<Vec<Digest>> {
        let listed = || self.referrers.get(subject).cloned().unwrap_or_default();
        self.source.is_complete().then(listed)
    }

    /// Returns whether the target omits a manifest, as the rule wants it to.
    pub(crate) fn is_unselected(&self, digest: &Digest) -> bool {
        self.unselected.contains_key(digest.as_str())
    }

    /// Returns whether the target's copy of an image omits a platform that the rule selects.
    pub(crate) fn is_too_narrow(&self, root: &Digest) -> bool {
        if self.too_narrow.is_empty() {
            return false;
        }
        let (mut seen, mut pending) = (HashSet::new(), vec![root]);
        while let Some(digest) = pending.pop() {
            if self.too_narrow.contains(digest) {
                return true;
            }
            let entry = self.target.manifest(digest).filter(|_| seen.insert(digest));
            pending.extend(entry.into_iter().flat_map(|it| &it.details.children));
        }
        false
    }

    /// Returns a manifest of the source with its platforms and attachments, as far as they are listed.
    /// A platform that the target omits counts only if the rule selects it.
    pub(crate) fn members(&self, root: &Digest) -> HashSet<Reference> {
        let (mut members, mut pending) = (HashSet::new(), vec![root]);
        while let Some(digest) = pending.pop() {
            if !members.insert(Reference::Digest(digest.clone())) {
                continue;
            }
            let is_member = |child: &&Digest| {
                let indexes = self.unselected.get(child.as_str());
                indexes.is_none_or(|indexes| !indexes.contains(digest))
            };
            let entry = self.source.manifest(digest);
            let children = entry.into_iter().flat_map(|it| &it.details.children);
            pending.extend(children.filter(is_member));
            pending.extend(self.referrers.get(digest).into_iter().flatten());
            for tag in cosign_tags(digest.as_str()).into_iter().map(Reference::Tag) {
                if let Some(entry) = self.source.entries.get(&tag) {
                    pending.push(&entry.digest);
                    members.insert(tag);
                }
            }
        }
        members
    }

    /// Returns whether the target has what the source has under a name, if the listings show that.
    /// `puller` is a pull rule, which must also have recorded that it has seen a tag or referrer.
    pub(crate) fn agrees(&self, name: &Reference, puller: Option<&str>) -> Option<bool> {
        let (Some(ours), theirs) = (self.source.entries.get(name), self.target.entries.get(name))
        else {
            // An index may list a manifest that its site lacks.
            return self.source.is_complete().then_some(true);
        };
        let Some(theirs) = theirs else {
            return (self.target.is_complete() || matches!(name, Reference::Tag(_)))
                .then_some(false);
        };
        let is_unseen = puller.is_some_and(|rule| theirs.is_seen_by(rule) == Some(false));
        let is_damaged = theirs.details.is_damaged || puller.is_none() && ours.details.is_damaged;
        Some(
            ours.digest == theirs.digest
                && !theirs.is_outdated_by(ours)
                && !is_unseen
                && !is_damaged,
        )
    }
}
