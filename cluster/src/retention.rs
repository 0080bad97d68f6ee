//! Plans retention for one repository. Previews and real runs use the same plan.

mod copies;
mod order;

use std::collections::{HashMap, HashSet};

use roadstead_proto::rpc::metadata::Removal;
use roadstead_proto::rpc::policy::{ExpiredTag, Policy, RetentionRule};
use roadstead_proto::wildcard;

pub use self::copies::{USER, caused, has_expired};
use self::order::drop_newest;
pub use self::order::push_time;
use crate::image::graph::Graph;
use crate::metadata::policy::Immutability;
use crate::metadata::{Fault, View, activity, read};

/// The feature level from which copied tags have a push time, and rules can use creation times.
pub const PUSH_TIME_LEVEL: u64 = crate::metadata::manifest::ORIGIN_LEVEL;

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
    /// The removals of the tag and of all that only it keeps. They must be applied in one command,
    /// in this order.
    pub removals: Vec<Removal>,
}

/// The inputs to a plan that come from outside the metadata.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Facts {
    /// The creation times of images by digest, for tags whose push time is unknown.
    pub created_unix_ms: HashMap<String, u64>,
    /// Tags that are in use at another site.
    pub used_elsewhere: HashSet<String>,
}

/// The plan for one repository.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Plan {
    /// The expired tags, oldest first.
    pub expired: Vec<Expiry>,
    /// The digest of each tag that `last` keeps because its push time is unknown.
    pub undated: Vec<String>,
}

/// Returns the union of the rules that match a repository, or `None` if none matches.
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
        if rule.keep_last > 0 {
            // A rule that has not opted in keeps every tag of unknown push time.
            union.uses_creation_time =
                rule.uses_creation_time && (union.keep_last == 0 || union.uses_creation_time);
        }
        union.keep_last = union.keep_last.max(rule.keep_last);
        union.keep_pushed_within_ms = union.keep_pushed_within_ms.max(pushed_ms);
        union.keep_pulled_within_ms = union.keep_pulled_within_ms.max(rule.keep_pulled_within_ms);
        union.keep_tags.extend_from_slice(&rule.keep_tags);
    }
    union
}

fn is_pinned(rule: &RetentionRule, immutability: &Immutability, tag: &str) -> bool {
    immutability.covers(tag) || rule.keep_tags.iter().any(|it| wildcard::matches(it, tag))
}

/// Returns the expired tags of a repository, oldest first, as [`plan_with`] finds them without
/// [`Facts`].
pub fn plan(
    view: &dyn View,
    policy: &Policy,
    repository: &str,
    now: Now,
) -> Result<Vec<Expiry>, Fault> {
    Ok(plan_with(view, policy, repository, now, &Facts::default())?.expired)
}

/// Plans retention for a repository. Reads all its tags and manifests, so it must not run on an
/// async worker thread.
pub fn plan_with(
    view: &dyn View,
    policy: &Policy,
    repository: &str,
    now: Now,
    facts: &Facts,
) -> Result<Plan, Fault> {
    let (Some(rule), Some(row)) = (
        rule_for(policy, repository),
        read::repository(view, repository)?,
    ) else {
        return Ok(Plan::default());
    };
    if row.tags <= u64::from(rule.keep_last) {
        return Ok(Plan::default());
    }
    let immutability = Immutability::new(policy.immutability.clone(), repository);
    let is_pinned = |tag: &str| is_pinned(&rule, &immutability, tag);
    let (mut graph, mut tags) = Graph::load(view, repository, is_pinned)?;
    let mut undated = Vec::new();
    for tag in tags.iter_mut().filter(|tag| tag.push_time.is_none()) {
        let digest = graph.digest(tag);
        tag.push_time = facts.created_unix_ms.get(digest).copied();
        if tag.push_time.is_none() && rule.keep_last > 0 {
            undated.push(digest.to_owned());
        }
    }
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
    tags.retain(|tag| {
        let wall_age = now.unix_ms.saturating_sub(tag.updated_at_unix_ms);
        if is_pinned(&tag.name)
            || facts.used_elsewhere.contains(&tag.name)
            || tag.arrived_at_ms.map_or(wall_age, age) < rule.keep_pushed_within_ms
        {
            return false;
        }
        let used = graph.image_activity(tag);
        let is_repushed = used.repushed_at_ms > 0 && age(used.repushed_at_ms) < repush_window;
        !is_repushed && age(used.pulled_at_ms.max(recorded_since)) >= pull_window
    });
    graph.keep_signed_indexes(&mut tags);
    let expired = tags.iter().map(|tag| graph.remove(view, repository, tag));
    Ok(Plan {
        expired: expired.collect::<Result<_, _>>()?,
        undated,
    })
}
