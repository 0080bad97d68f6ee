//! Decides what a copy does with an attachment, from what both sites know of it.
//!
//! Rules, promotions and bundles each gather two [`Side`]s, and then act on their [`Plan`].

use std::collections::{BTreeMap, BTreeSet};

use roadstead_proto::Digest;

use super::{Signatures, Update};
use crate::sites::history::{History, Standing, Trace};
use crate::{Document, Error, Head};

/// Returns the keys of [`History::traces`] for a manifest. `list` is its body, if it is a list.
pub fn keys_of(digest: &str, list: &[u8]) -> BTreeSet<String> {
    let mut keys = Signatures::of(list).fingerprints();
    if keys.is_empty() {
        keys.insert(digest.to_owned());
    }
    keys
}

/// One site's attachment.
#[derive(Debug, Default)]
pub struct Side {
    /// The manifest that has its name now.
    pub digest: Option<Digest>,
    pub history: History,
}

impl Side {
    /// `head` and `list` say what the site has, because it may have changed since its `history`.
    pub fn new(head: Option<&Head>, list: Option<&Document>, mut history: History) -> Self {
        let body = list.map_or(&[][..], |it| &it.body);
        let keys = head.map(|it| keys_of(it.digest.as_str(), body));
        let keys = keys.unwrap_or_default();
        let is_present = |trace: &Trace| matches!(trace, Trace::Present { .. });
        (history.traces).retain(|key, trace| keys.contains(key) == is_present(trace));
        let state = head.and_then(|it| it.state.as_deref());
        for key in keys {
            history.traces.entry(key).or_insert(Trace::Present {
                since: head
                    .and_then(|it| it.tag_time)
                    .or(state.and_then(|it| it.stored)),
                is_copy: state.is_none_or(|it| it.is_replica != Some(false)),
            });
        }
        Self {
            digest: head.map(|it| it.digest.clone()),
            history,
        }
    }

    /// Describes a source by the manifest that a copy is about to write. Whatever its `history` does
    /// not show as present is of unknown age, and undoes no deletion.
    pub fn offering(digest: &Digest, list: Option<&Document>, history: History) -> Self {
        Self::new(Some(&Head::new(digest.clone(), "", Some(0))), list, history)
    }

    /// Counts all that this site lacks of `other` as deleted, unless it has a record of its own.
    pub fn presume_deleted(&mut self, other: &Self) {
        let at = u64::MAX;
        let trace = match self.history.image {
            Standing::Absent => Trace::Removed {
                at,
                is_clean_up: false,
            },
            _ => Trace::Deleted {
                at,
                by_rule: false,
                is_replaced: self.digest.is_some(),
                since: None,
            },
        };
        for key in other.history.traces.keys() {
            self.history.traces.entry(key.clone()).or_insert(trace);
        }
    }

    /// A site that can no longer read a former list still knows its digest.
    fn trace(&self, key: &str, other: &Self) -> Option<Trace> {
        let traces = &self.history.traces;
        let of_list = || traces.get(other.digest.as_ref()?.as_str());
        let of_list = of_list().filter(|it| !matches!(it, Trace::Present { .. }));
        traces.get(key).or(of_list).copied()
    }
}

/// What a copy may do besides adding.
#[derive(Debug, Clone, Copy, Default)]
pub struct Powers {
    pub deletes: bool,
    /// Whether it removes from a list what a push has omitted at the source.
    pub replaces: bool,
    pub forces: bool,
}

/// What a copy does with a signature in a list, or with any other attachment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Both sites have it.
    Leave,
    /// Neither site has it.
    Ignore,
    Copy,
    /// The target has deleted it.
    LeaveOut,
    Delete,
    /// A rule has deleted it at the target, but that was the first step of a clean-up.
    Restore,
    /// Only the target has it, and it stays.
    Keep(Reason),
}

/// Why the target keeps what its source lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// The source has no record of deleting it.
    NoRecord,
    /// It was attached at the target after the source's deletion.
    Newer,
    /// It went with its image at the source, and the target keeps that image.
    ImageStays,
    /// The source has deleted it, but this copy deletes nothing.
    MayNotDelete,
}

/// The image at the target.
#[derive(Debug, Clone, Copy)]
struct Image {
    /// Whether clients may still pull it, so that it needs its attachments.
    is_kept: bool,
    dropped_at: Option<u64>,
}

fn decide(source: Option<Trace>, target: Option<Trace>, image: Image, may: Powers) -> Action {
    use Trace::{Deleted, Present, Removed};
    match (source, target) {
        (Some(Present { .. }), Some(Present { .. })) => Action::Leave,
        (Some(Present { since, .. }), Some(Deleted { at, by_rule, .. })) => {
            let is_undone = by_rule && since.is_none_or(|since| since > at);
            match is_undone || may.forces {
                true => Action::Copy,
                false => Action::LeaveOut,
            }
        }
        (Some(Present { .. }), _) => Action::Copy,
        (Some(Removed { .. }), Some(Present { .. })) if image.is_kept => {
            Action::Keep(Reason::ImageStays)
        }
        (
            Some(gone @ (Deleted { at, .. } | Removed { at, .. })),
            Some(Present { since, is_copy }),
        ) => {
            let is_newer = since > Some(at)
                && match image.dropped_at {
                    _ if !is_copy => true,
                    // A deletion would not hold, so a copy that has arrived since would only return.
                    Some(dropped_at) => since > Some(dropped_at),
                    None => matches!(gone, Deleted { by_rule: true, .. }),
                };
            let is_replaced = matches!(
                gone,
                Deleted {
                    is_replaced: true,
                    ..
                }
            );
            match is_newer && !may.forces {
                true => Action::Keep(Reason::Newer),
                false if may.deletes || may.replaces && is_replaced => Action::Delete,
                false => Action::Keep(Reason::MayNotDelete),
            }
        }
        (_, Some(Present { .. })) => Action::Keep(Reason::NoRecord),
        // If the target got it after the clean-up, another site has deleted it again.
        (Some(Removed { at, is_clean_up }), Some(Deleted { by_rule, since, .. }))
            if is_clean_up && by_rule && since <= Some(at) && image.is_kept && may.deletes =>
        {
            Action::Restore
        }
        _ => Action::Ignore,
    }
}

/// The action for each key of [`History::traces`].
#[derive(Debug, Default)]
pub struct Plan(BTreeMap<String, Action>);

impl Plan {
    pub fn of(source: &Side, target: &Side, may: Powers) -> Self {
        // Deployments may pin the digest of an image that has no tag.
        let is_kept = matches!(
            (source.history.image, target.history.image),
            (_, Standing::Kept) | (Standing::Absent, Standing::Dropped)
        );
        let dropped_at = target.history.dropped_at;
        let image = Image {
            is_kept,
            dropped_at,
        };
        let keys = (source.history.traces.keys()).chain(target.history.traces.keys());
        let actions = keys.map(|key| {
            let ours = source.trace(key, target);
            // A deleted list had at most the signatures that existed then.
            let unread = target.history.unread.filter(|unread| match (ours, unread) {
                (Some(Trace::Present { since, .. }), Trace::Deleted { at, .. }) => {
                    since <= Some(*at)
                }
                _ => false,
            });
            let theirs = target.trace(key, source).or(unread);
            (key.clone(), decide(ours, theirs, image, may))
        });
        Self(actions.collect())
    }

    pub fn has(&self, action: Action) -> bool {
        self.0.values().any(|it| *it == action)
    }

    pub fn action(&self, key: &str) -> Option<Action> {
        self.0.get(key).copied()
    }

    fn excludes(action: Action) -> bool {
        matches!(action, Action::Ignore | Action::LeaveOut | Action::Delete)
    }

    /// Returns whether the target ends without the attachment.
    pub fn leaves_nothing(&self) -> bool {
        self.0.values().all(|action| Self::excludes(*action))
    }

    /// Returns the signatures of a list that the target must not have afterwards.
    pub fn excluded(&self, list: &Document) -> Signatures {
        Signatures::of(&list.body).select(|key| self.action(key).is_some_and(Self::excludes))
    }

    /// Returns how the target's list changes.
    pub fn update(
        &self,
        existing: Option<&Document>,
        incoming: &Document,
    ) -> Result<Update, Error> {
        if existing.is_none() && self.leaves_nothing() {
            return Ok(Update::Keep);
        }
        let mut excluded = self.excluded(incoming);
        excluded.add(existing.map(|it| self.excluded(it)).unwrap_or_default());
        Update::of(existing, incoming, &excluded)
    }
}

#[cfg(test)]
mod tests;
