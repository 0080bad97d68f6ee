//! Presents a retention plan as the messages of a preview.

use prost::Message;
use roadstead_cluster::resources;
use roadstead_cluster::retention::{self, Expiry, Kept, Plan};
use roadstead_config::policy_document::reasons;
use roadstead_proto::rpc::policy::{ExpiredTags, KeptTag, Policy, RetentionRule};

use crate::limits::EXPIRED_TAGS_BYTES;

/// Groups the expired tags of a repository by the reason why no rule keeps them.
pub(crate) fn messages(document: &Policy, repository: &str, plan: Plan) -> Vec<ExpiredTags> {
    let reason = |expiry: &Expiry| match expiry.tag.tag.as_str() {
        "" => reasons::untagged(&retention::rule_for(document, repository).unwrap_or_default()),
        tag => reasons::expired(&retention::rules_for_tag(document, repository, tag)),
    };
    let mut expired = Vec::from_iter(plan.expired.into_iter().map(|it| (reason(&it), it.tag)));
    expired.sort_by(|a, b| a.0.cmp(&b.0));
    let (mut expired, mut undated) = (expired.into_iter().peekable(), plan.undated.len() as u64);
    let mut messages = Vec::new();
    while expired.len() > 0 || undated > 0 {
        let reason = expired.peek().map(|it| it.0.clone()).unwrap_or_default();
        let (mut tags, mut bytes) = (Vec::new(), 0);
        while bytes < EXPIRED_TAGS_BYTES
            && let Some((_, tag)) = expired.next_if(|it| it.0 == reason)
        {
            bytes += tag.encoded_len();
            tags.push(tag);
        }
        messages.push(ExpiredTags {
            repository: repository.to_owned(),
            reason,
            tags,
            undated_tags: std::mem::take(&mut undated),
            ..ExpiredTags::default()
        });
    }
    messages
}

/// Lists the tags that stay, each with the rule that keeps it.
pub(crate) fn kept(
    global: &Policy,
    projects: &resources::Policies,
    repository: &str,
    kept: Vec<Kept>,
) -> Vec<ExpiredTags> {
    // A plan numbers the rules in this order.
    let mut owners = vec![("the global policy".to_owned(), global)];
    let named = projects.named(repository);
    owners.extend(named.map(|(name, policy)| (format!("project {name}"), policy)));
    let rules = owners.iter().flat_map(|(owner, policy)| {
        let numbered = policy.retention.iter().zip(1..);
        numbered.map(move |(rule, number)| (rule, number, owner))
    });
    let (rules, none) = (Vec::from_iter(rules), RetentionRule::default());
    let mut tags = kept.into_iter().map(|Kept { tag, rule, cause }| {
        let rule = rule.and_then(|position| rules.get(position));
        KeptTag {
            tag,
            rule: rule.map_or(String::new(), |(_, number, owner)| {
                format!("rule {number} of {owner}")
            }),
            reason: reasons::kept(&cause, rule.map_or(&none, |it| it.0)),
        }
    });
    let mut messages = Vec::new();
    while tags.len() > 0 {
        let (mut kept, mut bytes) = (Vec::new(), 0);
        while bytes < EXPIRED_TAGS_BYTES
            && let Some(tag) = tags.next()
        {
            bytes += tag.encoded_len();
            kept.push(tag);
        }
        messages.push(ExpiredTags {
            repository: repository.to_owned(),
            kept,
            ..ExpiredTags::default()
        });
    }
    messages
}
