//! Decides which tags the rules keep, and why.

use std::collections::HashSet;

use roadstead_proto::rpc::policy::RetentionRule;
use roadstead_proto::selector::matches_any;

use super::order::{beyond_last, dated_by_image};
use super::ranking::Ranking;
use super::rules::Merged;
use super::{Facts, Now};
use crate::image::graph::{Graph, Tagged};
use crate::metadata::policies::policy::Immutability;

/// Why a tag stays.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    /// An immutability rule covers it.
    Immutable,
    /// No retention rule selects it.
    Unselected,
    /// It has a slot of `last`, in this group. The name is empty without `per`.
    Last(String),
    /// `last` cannot order it, because its push time is unknown.
    Undated,
    /// `last` cannot order it, because it has no version or no group.
    Unranked,
    /// `keep.tags` matches it.
    Named,
    /// `pushedwithin`
    Pushed,
    /// `pulledwithin`, here or at another site.
    Pulled,
    /// Its image was pushed again recently.
    Repushed,
    /// Its image is in use, or was restored recently.
    Protected,
    /// `aliases`
    Alias,
    /// Its manifest is attached to an image, or is an index whose signature another tag needs.
    Needed,
}

/// A tag that stays.
#[derive(Debug, Clone)]
pub struct Kept {
    /// Its name.
    pub tag: String,
    /// The position of the responsible rule in the policy's `retention`.
    pub rule: Option<usize>,
    /// The first reason that applies.
    pub cause: Cause,
}

/// What the conditions of a rule depend on.
pub(super) struct Conditions<'a> {
    pub(super) graph: &'a Graph,
    pub(super) immutability: &'a Immutability,
    pub(super) facts: &'a Facts,
    pub(super) now: Now,
    pub(super) grace_ms: u64,
    /// Since when pulls are recorded, in cluster time.
    pub(super) recorded_since_ms: u64,
    pub(super) resolution_ms: u64,
}

/// What one rule makes of a repository's tags.
pub(super) struct Verdict<'a> {
    merged: &'a Merged<'a>,
    selected: HashSet<String>,
    beyond_last: HashSet<String>,
    unkept: HashSet<String>,
}

impl Conditions<'_> {
    /// Returns what keeps a tag, apart from `last`.
    fn cause(&self, rule: &RetentionRule, tag: &Tagged) -> Option<Cause> {
        let age = |at_ms: u64| self.now.cluster_ms.saturating_sub(at_ms);
        let wall_age = self.now.unix_ms.saturating_sub(tag.updated_at_unix_ms);
        // A client that pushed a manifest by digest may be about to push its index.
        let repush_window = rule.keep_pushed_within_ms.max(self.grace_ms);
        let pull_window = match rule.keep_pulled_within_ms {
            0 => 0,
            window => window.saturating_add(self.resolution_ms),
        };
        let used = self.graph.image_activity(tag);
        Some(if self.immutability.covers(&tag.name) {
            Cause::Immutable
        } else if matches_any(&rule.keep_tags, &tag.name) {
            Cause::Named
        } else if tag.arrived_at_ms.map_or(wall_age, age) < rule.keep_pushed_within_ms {
            Cause::Pushed
        } else if age(used.pulled_at_ms.max(self.recorded_since_ms)) < pull_window
            || self.facts.used_elsewhere.contains(&tag.name)
        {
            Cause::Pulled
        } else if self.graph.is_protected(tag) {
            Cause::Protected
        } else if rule.keeps_aliases && self.graph.is_listed(tag) {
            Cause::Alias
        } else if used.repushed_at_ms > 0 && age(used.repushed_at_ms) < repush_window {
            Cause::Repushed
        } else {
            return None;
        })
    }

    pub(super) fn judge<'a>(&self, merged: &'a Merged<'a>, tags: &[Tagged]) -> Verdict<'a> {
        let (rule, ranking) = (&merged.rule, Ranking::of(&merged.rule));
        let names = |tags: &[Tagged]| HashSet::from_iter(tags.iter().map(|it| it.name.clone()));
        let selected = tags.iter().filter(|it| ranking.selector.selects(&it.name));
        let selected = HashSet::from_iter(selected.map(|it| it.name.clone()));
        let without_slot = |tags: &[Tagged]| {
            let tags = tags.iter().filter(|it| selected.contains(&it.name));
            beyond_last(&ranking, tags.cloned().collect(), self.graph)
        };
        let unkept = |mut tags: Vec<Tagged>| -> HashSet<String> {
            tags.retain(|tag| self.cause(rule, tag).is_none());
            names(&tags)
        };
        let candidates = without_slot(tags);
        let beyond_last = names(&candidates);
        let mut expiring = unkept(candidates);
        if rule.keeps_aliases {
            let by_image = unkept(without_slot(&dated_by_image(tags, self.graph)));
            expiring.retain(|name| by_image.contains(name));
        }
        Verdict {
            merged,
            selected,
            beyond_last,
            unkept: expiring,
        }
    }

    /// Says why a tag stays that has not expired under these verdicts.
    pub(super) fn explain(&self, verdicts: &[Verdict<'_>], tag: &Tagged) -> Kept {
        let kept = |rule, cause| Kept {
            tag: tag.name.clone(),
            rule,
            cause,
        };
        let selecting = Vec::from_iter(selecting(verdicts, tag));
        if self.immutability.covers(&tag.name) {
            return kept(None, Cause::Immutable);
        } else if selecting.is_empty() {
            return kept(None, Cause::Unselected);
        }
        let own = selecting.iter().find_map(|verdict| {
            let rule = &verdict.merged.rule;
            let cause = match verdict.beyond_last.contains(&tag.name) {
                true => self.cause(rule, tag)?,
                false => self.cause_of_slot(rule, tag),
            };
            Some((verdict.merged, cause))
        });
        let aliasing = selecting.iter().find(|it| it.merged.rule.keeps_aliases);
        match own.or(aliasing.map(|it| (it.merged, Cause::Alias))) {
            Some((merged, cause)) => kept(merged.responsible(&cause, &tag.name), cause),
            None => kept(None, Cause::Needed),
        }
    }

    fn cause_of_slot(&self, rule: &RetentionRule, tag: &Tagged) -> Cause {
        match Ranking::of(rule).place(&tag.name) {
            _ if rule.counts_images && self.graph.is_referrer(tag) => Cause::Needed,
            None => Cause::Unranked,
            Some(_) if tag.push_time.is_none() && !rule.orders_by_version => Cause::Undated,
            Some(place) => Cause::Last(place.group),
        }
    }
}

fn selecting<'v, 'a>(
    verdicts: &'v [Verdict<'a>],
    tag: &Tagged,
) -> impl Iterator<Item = &'v Verdict<'a>> {
    verdicts.iter().filter(|it| it.selected.contains(&tag.name))
}

/// Returns the tags that expire under every rule that selects them, in their order.
pub(super) fn expired(verdicts: &[Verdict<'_>], tags: &[Tagged], graph: &Graph) -> Vec<Tagged> {
    let (mut expired, staying): (Vec<_>, Vec<_>) = tags.iter().partition(|tag| {
        let mut votes = selecting(verdicts, tag).map(|it| it.unkept.contains(&tag.name));
        votes.next() == Some(true) && votes.all(|is_unkept| is_unkept)
    });
    let staying = HashSet::<&str>::from_iter(staying.iter().map(|tag| graph.digest(tag)));
    expired.retain(|tag| {
        !staying.contains(graph.digest(tag))
            || !selecting(verdicts, tag).any(|it| it.merged.rule.keeps_aliases)
    });
    expired.into_iter().cloned().collect()
}
