//! Decides from two listings what a rule does. A run, a dry run and a check all begin here.

mod deletions;
pub(crate) mod differences;
pub(crate) mod listed;
pub(crate) mod listings;
pub(crate) mod reconcile;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashSet};

use roadstead_config::{Direction, ReplicationRule};
use roadstead_proto::digest_tag::{cosign_subject, is_attachment_tag, referrers_subject};
use roadstead_proto::rpc::state::Forwarding;
use roadstead_proto::{Digest, Reference, Tag};
use roadstead_remote::sites::TagTimes;
use roadstead_remote::sites::listing::{Deleter, Entry};

pub(crate) use self::deletions::{Cause, Item, NO_RECORD};
use self::listed::{Listed, held};
use self::listings::Focus;
use crate::copy::copier::Conflict;
use crate::limits::{THOROUGH_MIN, THOROUGH_SHARE};

/// What a comparison needs besides the listings.
pub(crate) struct Terms<'a> {
    pub(crate) rule: &'a ReplicationRule,
    pub(crate) forwarding: Forwarding,
    /// The digests that a push rule copies only because a tag that it selects has had them.
    pub(crate) earlier: BTreeSet<Digest>,
    /// Whether the source's policy comes from an export, which may be outdated.
    pub(crate) has_copied_policy: bool,
    /// Whether an operator has asked, so that untagged images return after their expiry.
    pub(crate) is_requested: bool,
    /// If a listing is incomplete, only these names are examined part by part. Without any, a share
    /// of the tags is, and the untagged images that were pushed since `untagged_since`.
    pub(crate) focus: &'a Focus,
    pub(crate) round: usize,
    pub(crate) untagged_since: u64,
}

/// What a copy writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// The image, and then its tag.
    Tag,
    /// The parts of the image that the target lacks.
    Image,
    /// The same, although the target's tag is newer. Deployments may pin the digest that lost.
    LosingImage,
    /// One of cosign's tags, which may have to be merged.
    List,
    /// The attachments of a manifest that the source may no longer tag.
    Attachments,
}

/// What the target must have for an attachment to be copied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Need {
    Subject(Digest),
    /// Signatures can be stored in another repository than their image.
    SubjectOfSource(Digest),
}

/// One image to copy.
#[derive(Debug, Clone)]
pub(crate) struct Work {
    pub(crate) name: Reference,
    pub(crate) digest: Digest,
    pub(crate) times: TagTimes,
    pub(crate) step: Step,
    pub(crate) need: Option<Need>,
    /// Whether the target lacks the name, or may lack it.
    pub(crate) is_new: bool,
    /// Whether to ask the target if it has removed the image on purpose.
    pub(crate) may_be_gone: bool,
}

impl Work {
    pub(crate) fn new(
        name: &Reference,
        source: &Entry,
        target: Option<&Entry>,
        conflict: Conflict,
    ) -> Self {
        let mut times = TagTimes {
            tag: source
                .time
                .filter(|_| conflict != Conflict::Replace)
                .unwrap_or(TagTimes::FORCED.tag),
            push: source.details.push_time,
        };
        let (mut need, is_new) = (None, target.is_none());
        let step = match (name, target) {
            (Reference::Digest(_), _) => {
                times.push = source.time;
                Step::Image
            }
            (Reference::Tag(tag), _) if let Some(subject) = cosign_subject(tag.as_str()) => {
                need = is_new.then_some(Need::SubjectOfSource(subject));
                Step::List
            }
            (_, Some(target))
                if target.digest == source.digest && !target.is_outdated_by(source) =>
            {
                Step::Image
            }
            (_, Some(target))
                if target.digest != source.digest && conflict.keeps(target, source) =>
            {
                Step::LosingImage
            }
            _ => Step::Tag,
        };
        Self {
            name: name.clone(),
            digest: source.digest.clone(),
            times,
            step,
            need,
            is_new,
            may_be_gone: is_new && step != Step::List,
        }
    }
}

/// What a rule does about one name.
#[derive(Debug, Clone)]
pub(crate) enum Action {
    /// As far as the listings show, the target has the image with this digest.
    Leave(Reference, Digest),
    Copy(Work),
    /// The target has removed it on purpose.
    Withhold(Reference),
    /// The target keeps what the source lacks or has with another digest. The reason may be empty.
    Keep(Reference, &'static str),
    Delete(Item),
    /// Tells the source of a pull at the target, so that its retention keeps the tag.
    ReportPull(Tag),
}

/// Returns the actions in the order in which they begin: images, their attachments, and deletions.
pub(crate) fn compare(listed: &Listed, terms: &Terms<'_>) -> Vec<Action> {
    let mut comparison = Comparison {
        listed,
        terms,
        covered: HashSet::new(),
        examined: HashSet::new(),
        actions: Vec::new(),
    };
    comparison.tags();
    comparison.untagged();
    comparison.attachments();
    comparison.actions.extend(deletions::of(listed, terms));
    comparison.actions
}

struct Comparison<'a> {
    listed: &'a Listed,
    terms: &'a Terms<'a>,
    /// The members of the images that have an action.
    covered: HashSet<Reference>,
    /// The images whose parts an action has compared or copies.
    examined: HashSet<&'a Digest>,
    actions: Vec<Action>,
}

impl<'a> Comparison<'a> {
    fn is_push(&self) -> bool {
        self.terms.rule.direction == Direction::Push
    }

    fn work(&self, name: &Reference, source: &Entry) -> Work {
        let target = &self.listed.target;
        let mut work = Work::new(
            name,
            source,
            target.entries.get(name),
            Conflict::of(self.terms.rule),
        );
        work.may_be_gone &= match (name, target.deletions.get(name)) {
            (Reference::Tag(_), Some(deletion)) => deletion.by == Deleter::Retention,
            (Reference::Tag(_), None) => !target.is_complete(),
            (Reference::Digest(_), _) => false,
        };
        work
    }

    /// Returns who has deleted a name at the target, if a copy must not undo that.
    fn withholds(&self, name: &Reference, source: &Entry) -> Option<Deleter> {
        let (rule, deletion) = (self.terms.rule, self.listed.target.deletions.get(name)?);
        if !deletion.digests.contains(&source.digest) || source.time? > deletion.time {
            return None;
        }
        let passes_back = |peer: &str| deletion.passed_to.contains(peer);
        let holds = match (deletion.by, name) {
            // Only the target knows whether its retention would still remove the tag.
            (Deleter::Retention, Reference::Tag(_)) => false,
            (Deleter::Retention | Deleter::Expiry, _) => !self.terms.is_requested,
            _ if passes_back("") || passes_back(&self.listed.source.registry.id) => true,
            // The source has only a copy of the target's own push, and may pull this deletion.
            (by, Reference::Tag(_)) => {
                let is_own =
                    by == Deleter::Client && !deletion.was_copy && source.is_copy == Some(true);
                is_own && !self.is_push() && rule.deletes && !rule.forces
            }
            _ => false,
        };
        holds.then_some(deletion.by)
    }

    /// Returns whether an image must be visited. `is_thorough` decides what the listings do not show.
    fn differs(&mut self, digest: &'a Digest, is_thorough: bool) -> bool {
        if !self.examined.insert(digest) {
            return false;
        }
        let puller = (!self.is_push()).then_some(self.terms.rule.name.as_str());
        let members = self.listed.members(digest);
        let differs = members
            .iter()
            .any(|it| match self.listed.agrees(it, puller) {
                Some(agrees) => !agrees,
                None => is_thorough || self.terms.focus.contains(it),
            });
        self.covered.extend(members);
        // A source without listings does not show which platforms it has.
        differs || !self.listed.source.is_complete() && self.listed.is_too_narrow(digest)
    }

    fn tags(&mut self) {
        let (rule, mut tags) = (self.terms.rule, Vec::new());
        for (name, entry) in &self.listed.source.entries {
            if let Reference::Tag(tag) = name
                && rule.selects(tag)
                && cosign_subject(tag.as_str()).is_none()
                && !entry.details.is_fallback_index
            {
                tags.push((tag, name, entry));
            }
        }
        let count = tags.len().max(1);
        let share = count.div_ceil(THOROUGH_SHARE).max(THOROUGH_MIN);
        let skipped = self.terms.round.wrapping_mul(share) % count;
        let mut tags = Vec::from_iter(tags.into_iter().enumerate());
        // A target that cannot store push times orders tags by their arrival.
        tags.sort_by_key(|(_, (tag, _, entry))| {
            let time = entry.details.push_time.or(entry.time);
            (
                is_attachment_tag(tag.as_str()),
                time.filter(|_| self.is_push()),
            )
        });
        for (index, (tag, name, entry)) in tags {
            let is_in_share = (index + count - skipped) % count < share;
            self.tag(tag, name, entry, is_in_share && self.terms.focus.is_empty());
        }
    }

    fn tag(&mut self, tag: &Tag, name: &Reference, ours: &'a Entry, is_in_share: bool) {
        let (rule, digest) = (self.terms.rule, &ours.digest);
        let (mut work, theirs) = (self.work(name, ours), self.listed.target.entries.get(name));
        // A change to the attachments of a deleted image is no reason to bring it back now.
        let is_incidental = !self.terms.focus.is_empty()
            && !self.terms.focus.contains(name)
            && self.listed.target.deletions.contains_key(name);
        if is_incidental || self.withholds(name, ours).is_some() {
            self.covered.extend(self.listed.members(digest));
            return self.actions.push(Action::Withhold(name.clone()));
        }
        // `cosign copy` names each manifest after its digest, and tags the image as well.
        let is_alias = referrers_subject(tag.as_str()).is_some();
        if is_alias && work.is_new && self.listed.is_unselected(digest) {
            return;
        }
        if is_alias && self.covered.contains(&Reference::Digest(digest.clone())) {
            work.need = work.is_new.then(|| Need::Subject(digest.clone()));
        }
        let Some(theirs) = theirs.filter(|_| work.step != Step::Tag) else {
            match work.may_be_gone {
                true => self.covered.extend(self.listed.members(digest)),
                false => drop(self.differs(digest, true)),
            }
            return self.actions.push(Action::Copy(work));
        };
        if work.step == Step::LosingImage {
            let own = Reference::Digest(digest.clone());
            let is_withheld = self
                .listed
                .source
                .manifest(digest)
                .and_then(|it| self.withholds(&own, it));
            let is_copied = self.is_push() && is_withheld.is_none() && self.differs(digest, true);
            return self.actions.push(match is_copied {
                true => Action::Copy(work),
                false => Action::Keep(name.clone(), ""),
            });
        }
        // A Roadstead site answers without a rate limit, even if it has no listing.
        let is_roadstead = ours.is_copy.and(theirs.is_copy).is_some();
        let is_damaged = theirs.details.is_damaged || ours.details.is_damaged;
        let differs = self.differs(digest, is_in_share || is_roadstead || is_damaged);
        if !self.is_push() && theirs.is_seen_by(&rule.name) == Some(false) {
            work.step = Step::Tag;
        }
        self.actions.push(match differs || work.step == Step::Tag {
            true => Action::Copy(work),
            false => Action::Leave(name.clone(), digest.clone()),
        });
        // Pulls travel only from a copy to its origin, so that two sites do not keep each other's
        // images forever.
        let (source, target) = (&self.listed.source, &self.listed.target);
        if !self.is_push()
            && rule.deletes
            && is_roadstead
            && theirs.is_copy == Some(true)
            && target.pulled(theirs).0 > source.pulled(ours).1
        {
            self.actions.push(Action::ReportPull(tag.clone()));
        }
    }

    /// A push rule also copies the images that have lost their tag, and referrers without a subject. A
    /// pull rule only adds platforms to those that it has.
    fn untagged(&mut self) {
        let (source, terms) = (&self.listed.source, self.terms);
        let (held, mut roots) = (held(source, |_, _| true), Vec::new());
        for (name, entry) in &source.entries {
            let subject = entry.details.subject.as_ref();
            let is_selected = match terms.rule.filters_tags() {
                _ if !self.is_push() => {
                    self.listed.is_too_narrow(&entry.digest) && !held.contains(&entry.digest)
                }
                true => terms.earlier.contains(&entry.digest),
                false => {
                    !held.contains(&entry.digest)
                        && subject.and_then(|it| source.manifest(it)).is_none()
                }
            };
            if is_selected && matches!(name, Reference::Digest(_)) && !entry.details.is_cached {
                roots.push((name, entry));
            }
        }
        for (name, entry) in roots {
            if !self.covered.contains(name) {
                self.manifest(name, entry, None);
            }
        }
    }

    fn manifest(&mut self, name: &Reference, entry: &'a Entry, need: Option<Need>) {
        let terms = self.terms;
        let is_thorough = terms.focus.is_empty() && entry.time >= Some(terms.untagged_since);
        let differs = self.differs(&entry.digest, is_thorough);
        // Whether a deleted attachment returns depends on its image.
        let is_image = entry.details.subject.is_none();
        let deleter = self
            .withholds(name, entry)
            .filter(|it| is_image || *it == Deleter::Expiry);
        self.actions.push(match deleter {
            Some(_) => Action::Withhold(name.clone()),
            None if differs => Action::Copy(Work {
                need,
                ..self.work(name, entry)
            }),
            None => Action::Leave(name.clone(), entry.digest.clone()),
        });
    }

    /// Compares the attachments to which no selected image has led.
    fn attachments(&mut self) {
        let (Listed { source, target, .. }, rule) = (self.listed, self.terms.rule);
        let may_have =
            |subject: &Digest| !target.is_complete() || target.manifest(subject).is_some();
        let puller = (!self.is_push()).then_some(rule.name.as_str());
        for (name, entry) in &source.entries {
            let mut work = match name {
                _ if self.covered.contains(name) => continue,
                Reference::Tag(_) => self.work(name, entry),
                Reference::Digest(_) => {
                    if let Some(subject) = entry.details.subject.clone().filter(may_have) {
                        self.manifest(name, entry, Some(Need::Subject(subject)));
                    }
                    continue;
                }
            };
            let tag = name.to_string();
            if let Some(subject) = cosign_subject(&tag) {
                if rule.filters_tags() || source.manifest(&subject).is_some() {
                    if !may_have(&subject) {
                        continue;
                    }
                    work.need = Some(Need::Subject(subject));
                }
                let differs = self.differs(&entry.digest, false);
                self.actions.push(
                    match differs || self.listed.agrees(name, puller) != Some(true) {
                        true => Action::Copy(work),
                        false => Action::Leave(name.clone(), entry.digest.clone()),
                    },
                );
            } else if let Some(subject) = referrers_subject(&tag)
                && entry.details.is_fallback_index
                && !source.is_complete()
            {
                // Each site maintains its own such tags, so only the referrers are copied.
                (work.step, work.need) = (Step::Attachments, Some(Need::Subject(subject)));
                work.may_be_gone = false;
                self.actions.push(Action::Copy(work));
            }
        }
        if !source.is_complete() {
            self.untagged_subjects();
        }
    }

    /// Asks for the referrers of the target's images that the source no longer tags. Deployments may
    /// pin their digests.
    fn untagged_subjects(&mut self) {
        let target = &self.listed.target;
        let copies = target
            .entries
            .values()
            .filter(|it| it.is_copy == Some(true));
        let deleted = target.deletions.values().map(|it| &it.subject);
        let subjects = BTreeSet::from_iter(
            copies
                .map(|it| &it.details.subject)
                .chain(deleted)
                .flatten(),
        );
        let (mut tagged, mut pending) = (
            HashSet::new(),
            Vec::from_iter(self.examined.iter().copied()),
        );
        while let Some(digest) = pending.pop() {
            if tagged.insert(digest) {
                pending.extend(
                    target
                        .manifest(digest)
                        .into_iter()
                        .flat_map(|it| &it.details.children),
                );
            }
        }
        for entry in subjects.into_iter().filter_map(|it| target.manifest(it)) {
            if !tagged.contains(&entry.digest)
                && !entry.details.subject.iter().any(|it| tagged.contains(it))
            {
                let work = self.work(&Reference::Digest(entry.digest.clone()), entry);
                let (step, need) = (Step::Attachments, Some(Need::Subject(entry.digest.clone())));
                self.actions.push(Action::Copy(Work { step, need, ..work }));
            }
        }
    }
}
