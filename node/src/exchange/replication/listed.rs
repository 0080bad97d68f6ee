//! The listings of a repository at both sites, and the images that they describe.

use std::collections::{BTreeSet, HashMap, HashSet};

use roadstead_proto::digest_tag::cosign_tags;
use roadstead_proto::{Digest, Reference};

use super::forwarding::OTHER_PRODUCT;
use crate::base::remote_registry::listing::{Entry, Listing};

/// Both listings cover the same names.
#[derive(Default)]
pub(super) struct Listed {
    pub(super) source: Listing,
    pub(super) target: Listing,
    /// The tags whose `HEAD` the target has forbidden.
    pub(super) hidden: BTreeSet<Reference>,
    /// The source's referrers, by subject.
    referrers: HashMap<Digest, Vec<Digest>>,
}

/// Returns the name by which sites know the author of a listing; empty for a site of release 0.6, and
/// if the listing does not show what it is.
pub(super) fn peer(listing: &Listing) -> &str {
    match listing.entries.values().next() {
        Some(entry) if entry.is_copy.is_none() => OTHER_PRODUCT,
        _ => &listing.registry.id,
    }
}

/// Returns the manifests that an index needs, or a tag that `counts`.
pub(super) fn held(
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
    pub(super) fn new(source: Listing, target: Listing) -> Self {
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
        Self {
            source,
            target,
            hidden: BTreeSet::new(),
            referrers,
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.source.is_complete() && self.target.is_complete()
    }

    /// Returns `None` if the source must be asked.
    pub(super) fn referrers(&self, subject: &Digest) -> Option<Vec<Digest>> {
        let listed = || self.referrers.get(subject).cloned().unwrap_or_default();
        self.source.is_complete().then(listed)
    }

    /// Returns a manifest of the source with its platforms and attachments, as far as they are listed.
    pub(super) fn members(&self, root: &Digest) -> HashSet<Reference> {
        let (mut members, mut pending) = (HashSet::new(), vec![root]);
        while let Some(digest) = pending.pop() {
            if !members.insert(Reference::Digest(digest.clone())) {
                continue;
            }
            pending.extend(
                self.source
                    .manifest(digest)
                    .into_iter()
                    .flat_map(|it| &it.details.children),
            );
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
    pub(super) fn agrees(&self, name: &Reference, puller: Option<&str>) -> Option<bool> {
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
