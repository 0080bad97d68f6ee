//! Plans retention for one repository. Previews and real runs use the same plan.

mod copies;
mod keeping;
mod order;
mod ranking;
mod rules;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};

use roadstead_proto::rpc::metadata::Removal;
use roadstead_proto::rpc::policy::{ExpiredTag, Policy, RetentionRule};
use roadstead_proto::selector::matches_any;

pub use self::copies::{USER, caused, has_expired};
use self::keeping::Conditions;
pub use self::keeping::{Cause, Kept};
use self::order::drop_newest;
pub use self::order::push_time;
pub use self::ranking::{Ranking, Rivals};
use self::rules::Merged;
pub use self::rules::{groups, keeps_tags, rule_for, rules_for_tag};
use crate::image::graph::{Graph, Tagged};
use crate::metadata::content::activity;
use crate::metadata::policies::policy::Immutability;
use crate::metadata::state::read;
use crate::metadata::{Fault, View};

/// The time of a plan.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// Cluster time.
    pub cluster_ms: u64,
    /// Wall-clock time, for tags that have no cluster time.
    pub unix_ms: u64,
}

/// A tag or untagged image that no rule keeps.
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
pub struct Facts {
    /// The creation times of images by digest, for tags whose push time is unknown.
    pub created_unix_ms: HashMap<String, u64>,
    /// Tags that are in use at another site.
    pub used_elsewhere: HashSet<String>,
    /// Plans as if the protection of restored images had ended. Only for previews.
    pub ignores_restores: bool,
    /// Fills [`Plan::kept`].
    pub explains: bool,
}

/// The plan for one repository.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// The expired tags, oldest first, and then the expired untagged images.
    pub expired: Vec<Expiry>,
    /// The digest of each tag that `last` keeps because its push time is unknown.
    pub undated: Vec<String>,
    /// Whether a recent restore protects any image.
    pub has_restores: bool,
    /// The tags that stay, oldest first, if the repository has a rule for tags.
    pub kept: Vec<Kept>,
}

fn is_pinned(rule: &RetentionRule, immutability: &Immutability, tag: &str) -> bool {
    immutability.covers(tag) || matches_any(&rule.keep_tags, tag)
}

/// Gives tags of unknown push time their creation time. Returns [`Plan::undated`].
fn date_by_creation(
    tags: &mut [Tagged],
    graph: &Graph,
    groups: &[Merged<'_>],
    facts: &Facts,
) -> Vec<String> {
    let mut undated = Vec::new();
    for tag in tags.iter_mut().filter(|tag| tag.push_time.is_none()) {
        let digest = graph.digest(tag);
        tag.push_time = facts.created_unix_ms.get(digest).copied();
        let needs_time = |Merged { rule, .. }: &Merged<'_>| {
            rule.keep_last > 0 && !rule.orders_by_version && rule.selector().selects(&tag.name)
        };
        if tag.push_time.is_none() && groups.iter().any(needs_time) {
            undated.push(digest.to_owned());
        }
    }
    undated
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
    let groups = rules::merged(policy, repository);
    let explains = facts.explains && !groups.is_empty();
    let keeps_all = |Merged { rule, .. }: &Merged<'_>| {
        row.tags <= u64::from(rule.keep_last) && rule.keep_groups == 0
    };
    if rule.untagged_ms == 0 && !explains && groups.iter().all(keeps_all) {
        return Ok(Plan::default());
    }

    let immutability = Immutability::new(policy.immutability.clone(), repository);
    let (mut graph, mut tags) =
        Graph::load(view, repository, |tag| is_pinned(&rule, &immutability, tag))?;
    if facts.ignores_restores {
        graph.forget_restores();
    }
    let undated = date_by_creation(&mut tags, &graph, &groups, facts);

    let grace_ms = read::settings(view)?.unwrap_or_default().grace_ms;
    let recorded_since = activity::recorded_since_ms(view)?;
    let resolution_ms = activity::pull_resolution_ms(policy);
    let conditions = Conditions {
        graph: &graph,
        immutability: &immutability,
        facts,
        now,
        grace_ms,
        recorded_since_ms: recorded_since,
        resolution_ms,
    };
    let verdicts = Vec::from_iter(groups.iter().map(|it| conditions.judge(it, &tags)));
    drop_newest(&mut tags, 0);
    let mut expiring = keeping::expired(&verdicts, &tags, &graph);
    let explained = tags.iter().filter(|_| explains);
    let mut kept = Vec::from_iter(explained.map(|tag| conditions.explain(&verdicts, tag)));
    graph.keep_signed_indexes(&mut expiring);
    let names = HashSet::<&str>::from_iter(expiring.iter().map(|tag| tag.name.as_str()));
    kept.retain(|it| !names.contains(it.tag.as_str()));

    let expired = expiring
        .iter()
        .map(|tag| graph.remove(view, repository, tag));
    let mut expired: Vec<_> = expired.collect::<Result<_, _>>()?;
    // As with `gc.untagged`, a client that has seen a manifest can use it for one grace period.
    let untagged_ms = rule
        .untagged_ms
        .max(grace_ms.saturating_mul(2))
        .saturating_add(resolution_ms);
    if rule.untagged_ms > 0 && now.cluster_ms.saturating_sub(recorded_since) >= untagged_ms {
        expired.extend(graph.remove_untagged(view, repository, now.cluster_ms - untagged_ms)?);
    }
    Ok(Plan {
        expired,
        undated,
        has_restores: graph.has_restores(),
        kept,
    })
}
