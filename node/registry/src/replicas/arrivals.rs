//! Describes a repository's retention and history to those who bring tags from another site.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use roadstead_base::net::agent::Agent;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, Table, View};
use roadstead_cluster::{events, policy, read, resources, retention, unix_ms};
use roadstead_proto::digest_tag::DigestTag;
use roadstead_proto::rpc::state::Event;
use roadstead_proto::wildcard;
use roadstead_remote::sites::retention::{Dated, Retention, Rule, Selection};

use crate::limits::{RANKED_TAGS_MAX, REPLACEMENTS_SEARCHED_MAX, TAG_CHANGES_SEARCHED_MAX};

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

fn is_copy(change: &Event) -> bool {
    let caller = change.caller.as_ref();
    caller.is_some_and(|caller| Agent::parse(&caller.user_agent).is_copier())
}

/// Returns whether this site has moved a tag away from `digest` since a copy last moved it, as with a
/// hotfix or a rollback. Deleting the tag by hand withdraws that decision.
pub fn has_replaced(
    view: &dyn View,
    repository: &str,
    tag: &str,
    digest: &str,
) -> Result<bool, Fault> {
    let history = events::tag_history(view, repository, tag, u64::MAX, REPLACEMENTS_SEARCHED_MAX)?;
    let Some((last, earlier)) = history.split_first() else {
        return Ok(false);
    };
    let mut own_changes = earlier.iter().take_while(|change| !is_copy(change));
    let was_replaced_earlier = own_changes.any(|change| change.previous_digest == digest);
    let was_last = last.previous_digest == digest;
    Ok(match read::tag(view, repository, tag)? {
        Some(row) => {
            // Only a forced import gives a copy the time of its arrival.
            let is_own = !row.is_replica || row.updated_at_unix_ms == last.at_unix_ms;
            is_own && (was_last || was_replaced_earlier)
        }
        None => retention::caused(last) && !was_last && was_replaced_earlier,
    })
}

/// Reads all tags of a repository that has a rule.
pub fn retention_of(view: &dyn View, repository: &str) -> Result<Retention, Fault> {
    let mut document = policy::current(view)?.policy.unwrap_or_default();
    resources::policies(view, repository)?.add_to(&mut document);
    let mut answer = Retention::default();
    for group in retention::groups(&document, repository) {
        answer.rules.push(Rule {
            selection: Selection::of(group.selector()),
            kept: group.keep_tags,
            last: group.keep_last as usize,
            counts_images: group.counts_images,
            keeps_aliases: group.keeps_aliases,
            orders_by_version: group.orders_by_version,
            per: group.per,
            groups: group.keep_groups as usize,
            within_ms: group.keep_pushed_within_ms.max(group.keep_pulled_within_ms),
        });
    }
    if answer.rules.is_empty() {
        return Ok(answer);
    }
    if answer.rules.iter().any(|it| it.within_ms > 0) {
        let trimmed = events::bounds(view)?.trimmed;
        if trimmed > 0 {
            let oldest = events::after(view, trimmed, 1)?.pop();
            answer.history_unix_ms = oldest.map_or_else(unix_ms, |event| event.at_unix_ms);
        }
        answer.removed = removed(view, repository)?;
    }
    for rule in document.immutability {
        let mut patterns = rule.repositories.iter();
        if patterns.any(|it| wildcard::matches_repository(it, repository)) {
            answer.immutable.push(Selection::of(rule.selector()));
        }
    }
    let mut tags = Vec::new();
    for (key, row) in view.rows(&keys::tags(repository), &[], usize::MAX)? {
        let tag = keys::last_part(&key);
        if let (Some(pushed_unix_ms), None) = (retention::push_time(&row), DigestTag::parse(&tag)) {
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
        let slots_max = if rule.keeps_newest() {
            rule.last.max(1)
        } else {
            RANKED_TAGS_MAX
        };
        for (tag, dated) in tags.iter().filter(|(tag, _)| rule.selects(tag)) {
            if slots.insert(rule.slot(tag, dated)) && slots.len() > slots_max {
                break;
            }
            answer.tags.insert(tag.clone(), dated.clone());
        }
    }
    Ok(answer)
}
