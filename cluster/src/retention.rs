//! Plans retention for one repository. Previews and real runs use the same plan.

mod graph;

use roadstead_proto::rpc::metadata::Removal;
use roadstead_proto::rpc::policy::{ExpiredTag, Policy, RetentionRule};
use roadstead_proto::wildcard;

use self::graph::{Graph, Tagged};
use crate::metadata::policy::Immutability;
use crate::metadata::{Fault, View, activity, read};

/// The time of a plan.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// Cluster time.
    pub cluster_ms: u64,
    /// Wall-clock time, for tags that have no cluster time.
    pub unix_ms: u64,
}

/// A tag that no rule keeps.
#[derive(Debug, Clone)]
pub struct Expiry {
    /// The tag and the effect of its removal.
    pub tag: ExpiredTag,
    /// The tag and all that only it keeps. They must be applied in one command, in this order.
    pub removals: Vec<Removal>,
}

/// The union of the rules that match a repository; `None` if there are none.
pub fn rule_for(policy: &Policy, repository: &str) -> Option<RetentionRule> {
    let matches = |pattern: &String| wildcard::matches_repository(pattern, repository);
    let mut union = None::<RetentionRule>;
    for rule in policy
        .retention
        .iter()
        .filter(|rule| rule.repositories.iter().any(matches))
    {
        let union = union.get_or_insert_default();
        // A new tag must stay long enough to be pulled for the first time.
        let pushed_ms = match rule.keep_pushed_within_ms {
            0 => rule.keep_pulled_within_ms,
            window => window,
        };
        union.keep_last = union.keep_last.max(rule.keep_last);
        union.keep_pushed_within_ms = union.keep_pushed_within_ms.max(pushed_ms);
        union.keep_pulled_within_ms = union.keep_pulled_within_ms.max(rule.keep_pulled_within_ms);
        union.keep_tags.extend_from_slice(&rule.keep_tags);
    }
    union
}

/// The expired tags of a repository, oldest first. Reads all its tags and manifests, so it must not
/// run on an async worker thread.
pub fn plan(
    view: &dyn View,
    policy: &Policy,
    repository: &str,
    now: Now,
) -> Result<Vec<Expiry>, Fault> {
    let (Some(rule), Some(row)) = (
        rule_for(policy, repository),
        read::repository(view, repository)?,
    ) else {
        return Ok(Vec::new());
    };
    if row.tags <= u64::from(rule.keep_last) {
        return Ok(Vec::new());
    }
    let immutability = Immutability::new(policy.immutability.clone(), repository);
    let is_pinned = |tag: &str| {
        immutability.covers(tag) || rule.keep_tags.iter().any(|it| wildcard::matches(it, tag))
    };
    let (mut graph, mut tags) = Graph::load(view, repository, is_pinned)?;
    drop_newest(&mut tags, rule.keep_last as usize);

    let age = |at_ms: u64| now.cluster_ms.saturating_sub(at_ms);
    // A client that pushed a manifest by digest may be about to push its index.
    let grace_ms = read::settings(view)?.unwrap_or_default().grace_ms;
    let repush_window = rule.keep_pushed_within_ms.max(grace_ms);
    let recorded_since = activity::recorded_since_ms(view)?;
    let pull_window = match rule.keep_pulled_within_ms {
        0 => 0,
        window => window.saturating_add(activity::pull_resolution_ms(policy)),
    };
    let mut expired = Vec::new();
    for tag in tags {
        let wall_age = now.unix_ms.saturating_sub(tag.pushed_at_unix_ms);
        if is_pinned(&tag.name)
            || tag.pushed_at_ms.map_or(wall_age, age) < rule.keep_pushed_within_ms
        {
            continue;
        }
        let used = graph.image_activity(&tag);
        let is_repushed = used.repushed_at_ms > 0 && age(used.repushed_at_ms) < repush_window;
        if !is_repushed && age(used.pulled_at_ms.max(recorded_since)) >= pull_window {
            expired.push(tag);
        }
    }
    graph.keep_signed_indexes(&mut expired);
    let remove = |tag| graph.remove(view, repository, tag);
    expired.into_iter().map(remove).collect()
}

/// Sorts tags by push time and drops the `count` newest, and any that tie with one of those.
fn drop_newest(tags: &mut Vec<Tagged>, count: usize) {
    let time = |tag: &Tagged| (tag.pushed_at_ms, tag.pushed_at_unix_ms);
    let position = tags.len().saturating_sub(count);
    // A repeated import can add tags that are newer than those pushed here.
    tags.sort_by_key(|tag| tag.pushed_at_unix_ms);
    let kept_unix_ms = tags
        .get(position)
        .map_or(u64::MAX, |tag| tag.pushed_at_unix_ms);
    tags.sort_by_key(time);
    if let Some(oldest_kept) = tags.get(position).map(time) {
        tags.retain(|tag| time(tag) < oldest_kept);
    }
    tags.retain(|tag| tag.pushed_at_ms.is_some() || tag.pushed_at_unix_ms < kept_unix_ms);
}
