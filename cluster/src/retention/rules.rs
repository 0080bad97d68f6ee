//! Combines the retention rules that match a repository.

use std::collections::BTreeMap;

use roadstead_proto::rpc::policy::{Policy, RetentionRule};
use roadstead_proto::wildcard;

fn matching<'p>(
    policy: &'p Policy,
    repository: &'p str,
) -> impl Iterator<Item = &'p RetentionRule> {
    let any = move |patterns: &[String]| {
        patterns
            .iter()
            .any(|it| wildcard::matches_repository(it, repository))
    };
    policy
        .retention
        .iter()
        .filter(move |rule| any(&rule.repositories) && !any(&rule.excluded_repositories))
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

/// Returns whether a rule's selector matches a tag.
pub(super) fn selects(rule: &RetentionRule, tag: &str) -> bool {
    rule.tags.is_empty() || rule.tags.iter().any(|it| wildcard::matches(it, tag))
}

/// Adds to `union` what `rule` keeps.
fn merge(union: &mut RetentionRule, rule: &RetentionRule) {
    // A new tag must stay long enough to be pulled for the first time.
    let pushed_ms = match rule.keep_pushed_within_ms {
        0 => rule.keep_pulled_within_ms,
        window => window,
    };
    if rule.keep_last > 0 {
        // A rule that has not opted in keeps every tag of unknown push time.
        union.uses_creation_time =
            rule.uses_creation_time && (union.keep_last == 0 || union.uses_creation_time);
    }
    union.keep_last = union.keep_last.max(rule.keep_last);
    union.keep_pushed_within_ms = union.keep_pushed_within_ms.max(pushed_ms);
    union.keep_pulled_within_ms = union.keep_pulled_within_ms.max(rule.keep_pulled_within_ms);
    union.keep_tags.extend_from_slice(&rule.keep_tags);
    union.counts_images |= rule.counts_images;
    union.keeps_aliases |= rule.keeps_aliases;
    union.untagged_ms = union.untagged_ms.max(rule.untagged_ms);
}

fn union<'p>(rules: impl Iterator<Item = &'p RetentionRule>) -> Option<RetentionRule> {
    let mut union = None;
    rules.for_each(|rule| merge(union.get_or_insert_default(), rule));
    union
}

/// Returns the union of the rules that match a repository, whichever tags they select, or `None` if
/// none matches.
pub fn rule_for(policy: &Policy, repository: &str) -> Option<RetentionRule> {
    union(matching(policy, repository))
}

/// Returns the union of the rules that select a tag, or `None` if none does.
pub fn rule_for_tag(policy: &Policy, repository: &str, tag: &str) -> Option<RetentionRule> {
    union(matching(policy, repository).filter(|rule| is_for_tags(rule) && selects(rule, tag)))
}

/// Returns the rules for a repository's tags. Those that select and count alike are merged.
pub fn groups(policy: &Policy, repository: &str) -> Vec<RetentionRule> {
    let mut groups = BTreeMap::<_, RetentionRule>::new();
    for rule in matching(policy, repository).filter(|rule| is_for_tags(rule)) {
        let group = groups.entry((&rule.tags, rule.counts_images)).or_default();
        group.tags.clone_from(&rule.tags);
        merge(group, rule);
    }
    groups.into_values().collect()
}
