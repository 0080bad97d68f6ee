//! Checks the events of each command against the change that it made.

use std::collections::BTreeSet;

use proptest::prelude::{TestCaseError, prop_assert, prop_assert_eq};
use roadstead_proto::rpc::state::Event;
use roadstead_proto::rpc::state::event::Kind;

use crate::model::facts::{Facts, Name};

/// Returns the manifests that a client can pull.
fn visible(facts: &Facts) -> BTreeSet<Name> {
    let manifests = facts.manifests.iter();
    let visible = manifests
        .filter(|(name, it)| !it.deleting && !facts.deleting_repositories.contains(&name.0));
    visible.map(|(name, _)| name.clone()).collect()
}

/// Checks that replaying a command's events on the previous tags and manifests yields the new ones.
pub(crate) fn check(before: &Facts, emitted: &[Event], after: &Facts) -> Result<(), TestCaseError> {
    if after
        .settings
        .as_ref()
        .is_none_or(|it| it.feature_level < 2)
    {
        prop_assert!(emitted.is_empty());
        return Ok(());
    }
    let (mut tags, mut manifests) = (before.tags.clone(), visible(before));
    let mut links: BTreeSet<_> = before.links.keys().cloned().collect();
    let mut deleting = BTreeSet::from_iter(&before.deleting_repositories);
    for event in emitted {
        let content = (event.repository.clone(), event.digest.clone());
        let tag = (event.repository.clone(), event.tag.clone());
        prop_assert_eq!(
            tags.get(&tag).map_or("", String::as_str),
            &event.previous_digest
        );
        match event.kind() {
            Kind::ManifestPush => {
                manifests.insert(content);
                if !event.tag.is_empty() {
                    tags.insert(tag, event.digest.clone());
                }
            }
            // A deleted repository reports its untagged images, which are already invisible.
            Kind::ManifestDelete if deleting.contains(&event.repository) => {
                prop_assert!(before.manifests.contains_key(&content));
            }
            Kind::ManifestDelete => prop_assert!(manifests.remove(&content)),
            Kind::TagDelete => prop_assert!(tags.remove(&tag).is_some()),
            Kind::RepositoryDelete => {
                deleting.insert(&event.repository);
                manifests.retain(|name| name.0 != event.repository);
            }
            Kind::BlobPush | Kind::BlobMount => {
                prop_assert!(after.links.contains_key(&content));
                links.insert(content);
            }
            Kind::BlobDelete => prop_assert!(links.remove(&content)),
            Kind::Notice => prop_assert!(event.notice.is_some()),
            Kind::AdminCall => prop_assert!(event.admin_call.is_some()),
            other => prop_assert!(false, "unexpected {:?}", other),
        }
    }
    prop_assert_eq!(&tags, &after.tags);
    prop_assert_eq!(manifests, visible(after));
    // Garbage collection removes links without an event.
    prop_assert!(after.links.keys().all(|link| links.contains(link)));
    Ok(())
}
