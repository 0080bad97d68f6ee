//! Finds what the source has deleted and the target may still have.

use std::collections::{BTreeSet, HashSet};

use roadstead_config::Direction;
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::rpc::state::Forwarded;
use roadstead_proto::{Digest, Reference};
use roadstead_remote::sites::listing::{Deleter, Deletion, Entry, Listing};

use super::{Action, Terms};
use crate::compare::listed::{Listed, held, peer};
use crate::copy::copier::Conflict;
use crate::rule::forwarding::passes;

pub(crate) const NO_RECORD: &str = "the source lacks it, but has no record of deleting it";

/// Why something is to be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A client has deleted it, at the source or at a site before that.
    Requested,
    /// The source's retention has removed it.
    Retention,
    /// `gc.untagged` removed it without knowing the target's pulls, or retention removed a copy or ran
    /// under a policy from an export, which may be outdated. What was pushed to the target stays.
    Expired,
    /// The source lacks it and has no listing, so it must confirm the deletion.
    Absent,
    /// The history of this attachment at both sites decides.
    Attachment,
    /// A deleted tag or index pointed to it.
    Part,
    /// Its subject was deleted.
    Referrer,
}

/// A tag or manifest to delete at the target.
#[derive(Debug, Clone)]
pub(crate) struct Item {
    pub(crate) name: Reference,
    pub(crate) cause: Cause,
    /// The value of a tag that may go, or the subject of an attachment.
    pub(crate) digest: Option<Digest>,
    pub(crate) forwarded: Forwarded,
}

impl Item {
    pub(crate) fn attachment(name: Reference, subject: Digest) -> Self {
        Self {
            name,
            cause: Cause::Attachment,
            digest: Some(subject),
            forwarded: Forwarded::default(),
        }
    }
}

fn subject_of(name: &Reference, recorded: Option<&Digest>) -> Option<Digest> {
    match name {
        Reference::Tag(tag) => cosign_subject(tag.as_str()),
        Reference::Digest(_) => recorded.cloned(),
    }
}

/// Returns whether a deletion removes a push: one that the source had, and that is not newer. If a copy
/// has undone the deletion once, it would do so again.
fn removes(deletion: &Deletion, target: &Entry) -> bool {
    deletion.digests.contains(&target.digest)
        && target.time <= Some(deletion.time)
        && target.details.undone < Some(deletion.time)
}

fn item(source: &Listing, terms: &Terms<'_>, name: &Reference, deletion: &Deletion) -> Item {
    let is_push = terms.rule.direction == Direction::Push;
    let cause = match deletion.by {
        Deleter::Client | Deleter::Rule => Cause::Requested,
        Deleter::Retention if !(is_push && (terms.has_copied_policy || deletion.was_copy)) => {
            Cause::Retention
        }
        _ => Cause::Expired,
    };
    let origin = match deletion.by {
        // The next site could not tell that it must spare its own pushes.
        _ if cause == Cause::Expired => "",
        Deleter::Rule => &deletion.origin,
        _ => &source.registry.id,
    };
    Item {
        name: name.clone(),
        cause,
        digest: None,
        forwarded: Forwarded {
            dated_unix_ms: if terms.rule.forces { 0 } else { deletion.time },
            origin: origin.to_owned(),
        },
    }
}

pub(super) fn of(listed: &Listed, terms: &Terms<'_>) -> Vec<Action> {
    let mut actions = match terms.rule.direction {
        _ if !terms.rule.deletes => return Vec::new(),
        Direction::Push => pushed(listed, terms),
        Direction::Pull => pulled(listed, terms),
    };
    actions.extend(attachments(listed, terms).into_iter().map(Action::Delete));
    actions
}

/// Returns the target's manifests that go with the last tag or index that needs them. A tag that the
/// rule is about to move does not count.
fn needed<'a>(Listed { source, target, .. }: &'a Listed, terms: &Terms<'_>) -> HashSet<&'a Digest> {
    held(target, |tag, theirs| {
        let ours = source.entries.get(tag);
        ours.is_none_or(|it| {
            it.digest == theirs.digest || Conflict::of(terms.rule).keeps(theirs, it)
        })
    })
}

fn pushed(listed: &Listed, terms: &Terms<'_>) -> Vec<Action> {
    let (Listed { source, target, .. }, rule) = (listed, terms.rule);
    let (held, mut actions) = (needed(listed, terms), Vec::new());
    for (name, deletion) in &source.deletions {
        if !passes(rule, &terms.forwarding, name, deletion)
            || subject_of(name, deletion.subject.as_ref()).is_some()
        {
            continue;
        }
        let (theirs, mut item) = (
            target.entries.get(name),
            item(source, terms, name, deletion),
        );
        // Below feature level 7, the former images of a deleted repository have no event of their own.
        let former = deletion
            .digests
            .iter()
            .filter(|it| !source.exists && !held.contains(it));
        for name in former.cloned().map(Reference::Digest) {
            if source
                .deletions
                .get(&name)
                .is_none_or(|it| it.sequence == 0)
            {
                let cause = Cause::Part;
                actions.push(Action::Delete(Item {
                    name,
                    cause,
                    ..item.clone()
                }));
            }
        }
        item.digest = theirs.map(|it| it.digest.clone());
        actions.push(match (name, theirs) {
            (Reference::Digest(digest), _) if held.contains(digest) => continue,
            (Reference::Digest(_), None) if !target.is_complete() => Action::Delete(item),
            (_, None) if listed.hidden.contains(name) => {
                item.digest = deletion.digests.first().cloned();
                Action::Delete(item)
            }
            (_, None) => continue,
            (_, Some(it)) if it.details.is_fallback_index => continue,
            (_, Some(it)) if item.cause == Cause::Expired && it.is_copy == Some(false) => continue,
            (_, Some(it)) if rule.forces || removes(deletion, it) => Action::Delete(item),
            _ => Action::Keep(name.clone(), ""),
        });
    }
    actions
}

/// A pull rule deletes only what it has copied. An untagged image, or the content of a repository that no
/// longer exists, goes only if a client has deleted it while the rule existed.
fn pulled(listed: &Listed, terms: &Terms<'_>) -> Vec<Action> {
    let (Listed { source, target, .. }, rule, mut actions) = (listed, terms.rule, Vec::new());
    let held = needed(listed, terms);
    for (name, theirs) in &target.entries {
        let deletion = source.deletions.get(name);
        let is_requested = deletion.is_some_and(|it| {
            matches!(it.by, Deleter::Client | Deleter::Rule)
                && it.time > terms.forwarding.after
                && removes(it, theirs)
        });
        let is_selected = match name {
            Reference::Tag(tag) => rule.selects(tag) && (source.exists || is_requested),
            Reference::Digest(digest) => is_requested && !held.contains(digest),
        };
        if !is_selected
            || source.entries.contains_key(name)
            || subject_of(name, theirs.details.subject.as_ref()).is_some()
            || theirs.details.is_fallback_index
            || !target.is_copied_by(theirs, &rule.name)
        {
            continue;
        }
        let digest = Some(theirs.digest.clone());
        actions.push(match deletion {
            Some(deletion) if theirs.time <= Some(deletion.time) => Action::Delete(Item {
                digest,
                ..item(source, terms, name, deletion)
            }),
            _ if source.is_complete() => Action::Keep(name.clone(), NO_RECORD),
            _ => Action::Delete(Item {
                name: name.clone(),
                cause: Cause::Absent,
                digest,
                forwarded: Forwarded {
                    dated_unix_ms: 0,
                    origin: peer(source).to_owned(),
                },
            }),
        });
    }
    actions
}

/// Returns the attachments that the source lacks, if the target may have to delete or regain them.
fn attachments(listed: &Listed, terms: &Terms<'_>) -> Vec<Item> {
    let (Listed { source, target, .. }, rule) = (listed, terms.rule);
    let is_new = |name: &Reference| {
        source
            .deletions
            .get(name)
            .is_some_and(|it| it.sequence > terms.forwarding.after)
    };
    let names = match rule.direction {
        Direction::Push => BTreeSet::from_iter(source.deletions.keys()),
        Direction::Pull => BTreeSet::from_iter(target.names()),
    };
    let mut items = Vec::new();
    for name in names
        .into_iter()
        .filter(|it| !source.entries.contains_key(it))
    {
        let (ours, theirs) = (source.deletions.get(name), target.entries.get(name));
        let deletions = ours.into_iter().chain(target.deletions.get(name));
        let mut subjects = deletions
            .map(|it| &it.subject)
            .chain(theirs.map(|it| &it.details.subject));
        let Some(subject) = subject_of(name, subjects.find_map(Option::as_ref)) else {
            continue;
        };
        let image = Reference::Digest(subject.clone());
        let is_due = match (theirs, name) {
            _ if !target.is_complete() => {
                is_new(name) || is_new(&image) || source.entries.contains_key(&image)
            }
            (None, _) => target.deletions.contains_key(name) && target.entries.contains_key(&image),
            (Some(_), _) if ours.is_some() => true,
            (Some(it), _) if source.is_complete() => target.is_copied_by(it, &rule.name),
            (Some(_), Reference::Tag(_)) => true,
            // The copy of its image asks the source for the referrers.
            (Some(it), Reference::Digest(_)) => {
                it.is_copy == Some(true) && !target.entries.contains_key(&image)
            }
        };
        items.extend(is_due.then(|| Item::attachment(name.clone(), subject)));
    }
    items
}
