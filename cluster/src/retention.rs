//! Plans retention for one repository. Previews and real runs use the same plan.

mod copies;
mod order;
mod rules;

use std::collections::{HashMap, HashSet};

use roadstead_proto::rpc::metadata::Removal;
use roadstead_proto::rpc::policy::{ExpiredTag, Policy, RetentionRule};
use roadstead_proto::wildcard;

pub use self::copies::{USER, caused, has_expired};
pub use self::order::push_time;
use self::order::{dated_by_image, drop_newest, drop_newest_images};
use self::rules::selects;
pub use self::rules::{groups, keeps_tags, rule_for, rule_for_tag};
use crate::image::graph::{Graph, Tagged};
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
}

fn is_pinned(rule: &RetentionRule, immutability: &Immutability, tag: &str) -> bool {
    immutability.covers(tag) || rule.keep_tags.iter().any(|it| wildcard::matches(it, tag))
}

/// Gives tags of unknown push time their creation time. Returns [`Plan::undated`].
fn date_by_creation(
    tags: &mut [Tagged],
    graph: &Graph,
    groups: &[RetentionRule],
    facts: &Facts,
) -> Vec<String> {
    let mut undated = Vec::new();
    for tag in tags.iter_mut().filter(|tag| tag.push_time.is_none()) {
        let digest = graph.digest(tag);
        tag.push_time = facts.created_unix_ms.get(digest).copied();
        if tag.push_time.is_none()
            && groups
                .iter()
                .any(|rule| rule.keep_last > 0 && selects(rule, &tag.name))
        {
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
    let groups = groups(policy, repository);
    if rule.untagged_ms == 0 && groups.iter().all(|it| row.tags <= u64::from(it.keep_last)) {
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
    let age = |at_ms: u64| now.cluster_ms.saturating_sub(at_ms);
    let is_kept = |rule: &RetentionRule, tag: &Tagged| {
        let wall_age = now.unix_ms.saturating_sub(tag.updated_at_unix_ms);
        if is_pinned(rule, &immutability, &tag.name)
            || facts.used_elsewhere.contains(&tag.name)
            || tag.arrived_at_ms.map_or(wall_age, age) < rule.keep_pushed_within_ms
            || graph.is_protected(tag)
            || rule.keeps_aliases && graph.is_listed(tag)
        {
            return true;
        }
        // A client that pushed a manifest by digest may be about to push its index.
        let repush_window = rule.keep_pushed_within_ms.max(grace_ms);
        let pull_window = match rule.keep_pulled_within_ms {
            0 => 0,
            window => window.saturating_add(resolution_ms),
        };
        let used = graph.image_activity(tag);
        used.repushed_at_ms > 0 && age(used.repushed_at_ms) < repush_window
            || age(used.pulled_at_ms.max(recorded_since)) < pull_window
    };

    let unkept = |group: &RetentionRule, tags: &[Tagged]| {
        let mut selected =
            Vec::from_iter(tags.iter().filter(|tag| selects(group, &tag.name)).cloned());
        if group.counts_images {
            // An attachment is part of its image, and takes no slot of its own.
            selected.retain(|tag| !graph.is_referrer(tag));
            drop_newest_images(&mut selected, group.keep_last as usize, &graph);
        } else {
            drop_newest(&mut selected, group.keep_last as usize);
        }
        let unkept = selected.into_iter().filter(|tag| !is_kept(group, tag));
        HashSet::<String>::from_iter(unkept.map(|tag| tag.name))
    };
    // A tag expires if it does so under every rule that selects it.
    let mut votes = HashMap::<String, usize>::new();
    for group in &groups {
        let mut names = unkept(group, &tags);
        if group.keeps_aliases {
            let by_image = unkept(group, &dated_by_image(&tags, &graph));
            names.retain(|name| by_image.contains(name));
        }
        for name in names {
            *votes.entry(name).or_default() += 1;
        }
    }
    drop_newest(&mut tags, 0);
    let selecting =
        |tag: &Tagged| Vec::from_iter(groups.iter().filter(|it| selects(it, &tag.name)));
    let (mut tags, staying): (Vec<_>, Vec<_>) = tags
        .into_iter()
        .partition(|tag| votes.get(&tag.name) == Some(&selecting(tag).len()));
    let staying = HashSet::<&str>::from_iter(staying.iter().map(|tag| graph.digest(tag)));
    tags.retain(|tag| {
        !staying.contains(graph.digest(tag)) || !selecting(tag).iter().any(|it| it.keeps_aliases)
    });
    graph.keep_signed_indexes(&mut tags);

    let expired = tags.iter().map(|tag| graph.remove(view, repository, tag));
    let mut expired: Vec<_> = expired.collect::<Result<_, _>>()?;
    // As with `gc.untagged`, a client that has seen a manifest can use it for one grace period.
    let untagged_ms = rule
        .untagged_ms
        .max(grace_ms.saturating_mul(2))
        .saturating_add(resolution_ms);
    if rule.untagged_ms > 0 && age(recorded_since) >= untagged_ms {
        expired.extend(graph.remove_untagged(view, repository, now.cluster_ms - untagged_ms)?);
    }
    Ok(Plan {
        expired,
        undated,
        has_restores: graph.has_restores(),
    })
}
