//! Combines the retention rules that match a repository.

use std::collections::BTreeMap;

use roadstead_proto::rpc::policy::{Policy, RetentionRule};
use roadstead_proto::selector::matches_any;
use roadstead_proto::wildcard;

use super::Cause;

/// A rule, with its position in the policy.
type Numbered<'p> = (usize, &'p RetentionRule);

/// Rules that select and count alike.
#[derive(Default)]
pub(super) struct Merged<'p> {
    /// Keeps what any of them keeps.
    pub(super) rule: RetentionRule,
    members: Vec<Numbered<'p>>,
}

fn matching<'p>(policy: &'p Policy, repository: &'p str) -> impl Iterator<Item = Numbered<'p>> {
    let any = move |patterns: &[String]| {
        patterns
            .iter()
            .any(|it| wildcard::matches_repository(it, repository))
    };
    policy
        .retention
        .iter()
        .enumerate()
        .filter(move |(_, rule)| any(&rule.repositories) && !any(&rule.excluded_repositories))
}

/// Returns whether a rule has a condition that keeps tags.
pub fn keeps_tags(rule: &RetentionRule) -> bool {
    rule.keep_last > 0
        || rule.keep_pushed_within_ms > 0
        || rule.keep_pulled_within_ms > 0
        || !rule.keep_tags.is_empty()
}

fn is_for_tags(rule: &RetentionRule) -> bool {
    rule.untagged_ms == 0 || rule.keep_nothing || keeps_tags(rule)
}

/// A new tag must stay long enough to be pulled for the first time.
fn pushed_window_ms(rule: &RetentionRule) -> u64 {
    match rule.keep_pushed_within_ms {
        0 => rule.keep_pulled_within_ms,
        window => window,
    }
}

/// Adds to `union` what `rule` keeps.
fn merge(union: &mut RetentionRule, rule: &RetentionRule) {
    if rule.keep_last > 0 {
        // A rule that has not opted in keeps every tag of unknown push time.
        union.uses_creation_time =
            rule.uses_creation_time && (union.keep_last == 0 || union.uses_creation_time);
    }
    union.keep_last = union.keep_last.max(rule.keep_last);
    union.keep_pushed_within_ms = union.keep_pushed_within_ms.max(pushed_window_ms(rule));
    union.keep_pulled_within_ms = union.keep_pulled_within_ms.max(rule.keep_pulled_within_ms);
    union.keep_tags.extend_from_slice(&rule.keep_tags);
    union.counts_images |= rule.counts_images;
    union.keeps_aliases |= rule.keeps_aliases;
    union.untagged_ms = union.untagged_ms.max(rule.untagged_ms);
}

/// Merges the rules that have the same key and the same order for `last`.
fn merge_by<'p, K: Ord>(
    rules: impl Iterator<Item = Numbered<'p>>,
    key: impl Fn(&'p RetentionRule) -> K,
) -> Vec<Merged<'p>> {
    let mut all = BTreeMap::<_, Merged<'p>>::new();
    for (position, rule) in rules.filter(|(_, rule)| is_for_tags(rule)) {
        let order = (rule.orders_by_version, rule.per, rule.keep_groups);
        let merged = all.entry((key(rule), order)).or_default();
        let union = &mut merged.rule;
        (union.orders_by_version, union.per, union.keep_groups) = order;
        union.tags.clone_from(&rule.tags);
        union.except.clone_from(&rule.except);
        union.versions.clone_from(&rule.versions);
        merge(union, rule);
        merged.members.push((position, rule));
    }
    all.into_values().collect()
}

/// Returns the union of the rules that match a repository, whichever tags they select, or `None` if
/// none matches.
pub fn rule_for(policy: &Policy, repository: &str) -> Option<RetentionRule> {
    let mut union = None;
    for (_, rule) in matching(policy, repository) {
        merge(union.get_or_insert_default(), rule);
    }
    union
}

/// Returns the conditions of the rules that select a tag, with one union for each order of `last`.
pub fn rules_for_tag(policy: &Policy, repository: &str, tag: &str) -> Vec<RetentionRule> {
    let selecting = matching(policy, repository).filter(|(_, rule)| rule.selector().selects(tag));
    Vec::from_iter(merge_by(selecting, |_| ()).into_iter().map(|it| it.rule))
}

pub(super) fn merged<'p>(policy: &'p Policy, repository: &'p str) -> Vec<Merged<'p>> {
    merge_by(matching(policy, repository), |rule| {
        (rule.selector(), rule.counts_images)
    })
}

/// Returns the rules for a repository's tags. Those that select and count alike are merged.
pub fn groups(policy: &Policy, repository: &str) -> Vec<RetentionRule> {
    Vec::from_iter(merged(policy, repository).into_iter().map(|it| it.rule))
}

impl Merged<'_> {
    /// Returns the position of the first rule that has the condition which keeps a tag.
    pub(super) fn responsible(&self, cause: &Cause, tag: &str) -> Option<usize> {
        let union = &self.rule;
        let has_condition = |rule: &RetentionRule| match cause {
            Cause::Last(_) | Cause::Unranked => rule.keep_last == union.keep_last,
            Cause::Undated => rule.keep_last > 0,
            Cause::Named => matches_any(&rule.keep_tags, tag),
            Cause::Pushed => pushed_window_ms(rule) == union.keep_pushed_within_ms,
            Cause::Pulled => rule.keep_pulled_within_ms == union.keep_pulled_within_ms,
            Cause::Alias => rule.keeps_aliases,
            _ => false,
        };
        let found = self.members.iter().find(|(_, rule)| has_condition(rule));
        found.map(|(position, _)| *position)
    }
}
