//! Describes a repository's retention to those who bring tags from another site.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use roadstead_cluster::metadata::view::ViewExt;
use roadstead_cluster::metadata::{Fault, Table, View, keys};
use roadstead_cluster::{events, policy, resources, retention, unix_ms};
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::wildcard;

use super::limits::TAG_CHANGES_SEARCHED_MAX;
use crate::base::remote_registry::retention::{Dated, Retention, Rule, Selection};

fn removed(view: &dyn View, repository: &str) -> Result<BTreeMap<String, String>, Fault> {
    // A key of the history begins like that of its tag.
    let prefix = keys::tags(repository);
    let changes = view.scan(
        Table::TagHistory,
        prefix.bytes(),
        &[],
        TAG_CHANGES_SEARCHED_MAX,
    )?;
    let tags = changes
        .iter()
        .map(|(key, _)| keys::parts(key).swap_remove(1));
    let mut removed = BTreeMap::new();
    for tag in BTreeSet::from_iter(tags) {
        let last = events::tag_history(view, repository, &tag, u64::MAX, 1)?.pop();
        removed.extend(
            last.filter(retention::caused)
                .map(|it| (tag, it.previous_digest)),
        );
    }
    Ok(removed)
}

/// Reads all tags of a repository that has a rule.
pub(crate) fn retention_of(view: &dyn View, repository: &str) -> Result<Retention, Fault> {
    let mut document = policy::current(view)?.policy.unwrap_or_default();
    resources::policies(view, repository)?.add_to(&mut document);
    let mut answer = Retention::default();
    for group in retention::groups(&document, repository) {
        answer.rules.push(Rule {
            tags: group.tags,
            kept: group.keep_tags,
            last: group.keep_last as usize,
            counts_images: group.counts_images,
            keeps_aliases: group.keeps_aliases,
            within_ms: group.keep_pushed_within_ms.max(group.keep_pulled_within_ms),
        });
    }
    if answer.rules.is_empty() {
        return Ok(answer);
    }
    if answer.rules.iter().any(|it| it.within_ms > 0) {
        let oldest = events::after(view, events::bounds(view)?.trimmed, 1)?.pop();
        answer.history_unix_ms = oldest.map_or_else(unix_ms, |it| it.at_unix_ms);
        answer.removed = removed(view, repository)?;
    }
    for rule in document.immutability {
        let mut patterns = rule.repositories.iter();
        if patterns.any(|it| wildcard::matches_repository(it, repository)) {
            let (tags, except) = (rule.tags, rule.except);
            answer.immutable.push(Selection { tags, except });
        }
    }
    let mut tags = Vec::new();
    for (key, row) in view.rows(&keys::tags(repository), &[], usize::MAX)? {
        let tag = keys::last_part(&key);
        if let (Some(pushed_unix_ms), None) = (retention::push_time(&row), cosign_subject(&tag)) {
            let digest = row.digest;
            tags.push((
                tag,
                Dated {
                    digest,
                    pushed_unix_ms,
                },
            ));
        }
    }
    tags.sort_by_key(|(_, dated)| Reverse(dated.pushed_unix_ms));
    for rule in &answer.rules {
        let mut slots = HashSet::new();
        for (tag, dated) in tags.iter().filter(|(tag, _)| rule.selects(tag)) {
            if slots.insert(rule.slot(tag, dated)) && slots.len() > rule.last.max(1) {
                break;
            }
            answer.tags.insert(tag.clone(), dated.clone());
        }
    }
    Ok(answer)
}
