//! Presents a retention plan as the messages of a preview.

use prost::Message;
use roadstead_cluster::retention::{self, Expiry, Plan};
use roadstead_proto::rpc::policy::{ExpiredTags, Policy};

use super::limits::EXPIRED_TAGS_BYTES;
use crate::config::policy_document;

/// Groups the expired tags of a repository by the reason why no rule keeps them.
pub(super) fn messages(document: &Policy, repository: &str, plan: Plan) -> Vec<ExpiredTags> {
    let reason = |expiry: &Expiry| match expiry.tag.tag.as_str() {
        "" => policy_document::untagged_reason(
            &retention::rule_for(document, repository).unwrap_or_default(),
        ),
        tag => policy_document::retention_reason(
            &retention::rule_for_tag(document, repository, tag).unwrap_or_default(),
        ),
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
