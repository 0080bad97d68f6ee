//! Applies the receiver's retention to the tags of a bundle, at the sender and at the receiver.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use roadstead_cluster::unix_ms;
use roadstead_proto::Digest;
use roadstead_proto::digest_tag::DigestTag;
use roadstead_remote::Retention;
use roadstead_remote::sites::retention::{Dated, Fate, Rule};

use crate::Status;
use crate::contents::Entry;
use crate::layout::digest_tags::{Subjects, is_digest_tag};
use crate::layout::images::Image;

const GUESS: &str = "assumed from its age, because the receiver has no record of it";

/// Sorts the newest first, so that they get the slots of a rule and the space of a quota.
pub(crate) fn priority(root: &Entry) -> impl Ord + use<> {
    Reverse(root.push_time.or(root.tag_time))
}

/// The tags that arrive in one repository, in the order of [`priority`]. Digest tags are last.
#[derive(Clone)]
pub(crate) struct Arrivals<'a> {
    pub(crate) retention: Retention,
    /// The tags of each image, with their push times.
    aliases: HashMap<&'a Digest, Vec<(&'a str, Option<u64>)>>,
    subjects: Subjects<'a>,
}

/// Retention neither counts nor removes other entries by their age.
fn dated(root: &Entry) -> Option<(&str, Dated)> {
    let tag = root.tag.as_ref()?.as_str();
    let dated = Dated {
        digest: root.digest.to_string(),
        pushed_unix_ms: root.push_time?,
    };
    DigestTag::parse(tag).is_none().then_some((tag, dated))
}

impl<'a> Arrivals<'a> {
    pub(crate) fn new(retention: Retention, roots: impl Iterator<Item = &'a Entry>) -> Self {
        let mut aliases = HashMap::<_, Vec<_>>::new();
        for root in roots.filter(|root| !is_digest_tag(root)) {
            let alias = root.tag.as_ref().map(|tag| (tag.as_str(), root.push_time));
            aliases.entry(&root.digest).or_default().extend(alias);
        }
        Self {
            retention,
            aliases,
            subjects: Subjects::default(),
        }
    }

    pub(crate) fn fate(&self, root: &Entry) -> Fate {
        if self.subjects.has_expired(root) {
            return Fate::Removed;
        }
        let aliases = self
            .aliases
            .get(&root.digest)
            .map_or(&[][..], Vec::as_slice);
        if let Some((tag, dated)) = dated(root) {
            return self.retention.fate((tag, &dated), aliases, unix_ms());
        }
        let cached = Entry {
            push_time: root.tag_time,
            ..root.clone()
        };
        dated(&cached).map_or(Fate::Kept, |(tag, dated)| {
            self.retention.fate_of_cached(tag, &dated, unix_ms())
        })
    }

    /// Returns whether a tag competes for the slots of a rule's `last`, and so may displace another.
    pub(crate) fn is_contested(&self, root: &Entry) -> bool {
        let Some(tag) = root.tag.as_ref().filter(|_| !is_digest_tag(root)) else {
            return false;
        };
        let mut rules = self.retention.rules.iter();
        rules.any(|rule| {
            rule.last > 0
                && rule.selects(tag.as_str())
                && (rule.groups > 0 || self.claims(rule) > rule.last)
        })
    }

    /// Returns how many slots the registry's tags and the bundle's would take together.
    fn claims(&self, rule: &Rule) -> usize {
        let mut tags = HashMap::new();
        for (tag, dated) in &self.retention.tags {
            tags.insert(tag.as_str(), dated.digest.as_str());
        }
        for (digest, aliases) in &self.aliases {
            tags.extend(aliases.iter().map(|(tag, _)| (*tag, digest.as_str())));
        }
        tags.retain(|tag, _| rule.selects(tag));
        match rule.counts_images {
            true => HashSet::<&str>::from_iter(tags.into_values()).len(),
            false => tags.len(),
        }
    }

    /// Records what became of an image, which decides the fate of later ones.
    pub(crate) fn record(&mut self, image: &'a Image, status: Status) {
        let manifests = image.steps.iter().map(|step| &step.digest);
        self.subjects
            .add(&image.root, manifests, status == Status::Expired);
        if matches!(status, Status::Imported | Status::Unchanged) {
            self.add(&image.root);
        }
    }

    /// Counts a tag that the registry has, or is about to get.
    pub(crate) fn add(&mut self, root: &Entry) {
        if let Some((tag, dated)) = dated(root).filter(|_| !self.retention.rules.is_empty()) {
            self.retention.tags.insert(tag.to_owned(), dated);
        }
    }
}

/// Returns whether the receiver has had a tag with this image.
pub(crate) fn was_removed(retention: &Retention, root: &Entry) -> bool {
    let removed = root
        .tag
        .as_ref()
        .and_then(|it| retention.removed.get(it.as_str()));
    removed.is_some_and(|it| it == root.digest.as_str())
}

/// Returns how long the rules keep a tag after its arrival.
fn window_ms(retention: &Retention, root: &Entry) -> u64 {
    let tag = root.tag.as_ref().map_or("", |tag| tag.as_str());
    let rules = retention.rules.iter().filter(|rule| rule.selects(tag));
    rules.map(|rule| rule.within_ms).max().unwrap_or(0)
}

/// Returns whether retention removed a tag under a shorter window, and would keep it now.
pub(crate) fn is_kept_again(retention: &Retention, root: &Entry) -> bool {
    let age_ms = root.push_time.map(|time| unix_ms().saturating_sub(time));
    was_removed(retention, root) && age_ms.is_some_and(|age_ms| age_ms < window_ms(retention, root))
}

/// Returns a note for an expired tag if the receiver may never have had it, and would keep it.
pub(crate) fn doubt(retention: &Retention, root: &Entry) -> Option<String> {
    (window_ms(retention, root) > 0 && !was_removed(retention, root)).then(|| GUESS.to_owned())
}

/// Returns the tags of one repository that the receiver would not keep, so that a sender omits them.
/// Only the tags that it has count against them, because its gate may refuse the others.
pub(crate) fn unwanted<'a>(retention: &Retention, mut roots: Vec<&'a Entry>) -> Vec<&'a Entry> {
    roots.sort_by_key(|root| priority(root));
    // A window starts at the arrival. It has passed only for what was sent before a tag that is there.
    let has_arrived = |root: &&&Entry| {
        dated(root).is_some_and(|(tag, dated)| retention.tags.get(tag) == Some(&dated))
    };
    let sent_until = roots.iter().find(has_arrived).and_then(|it| it.push_time);
    let arrivals = Arrivals::new(retention.clone(), roots.iter().copied());
    roots.retain(|root| match arrivals.fate(root) {
        Fate::Removed => true,
        Fate::Overdue => {
            was_removed(retention, root) || root.push_time.or(root.tag_time) < sent_until
        }
        Fate::Kept => false,
    });
    roots
}
