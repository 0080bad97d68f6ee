//! Pushes the changes in a batch of events.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_proto::rpc::state::Event;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::{Digest, Reference};

use super::rule::Pass;
use super::{AGENT, Error};

impl Pass<'_> {
    pub(super) async fn follow(&mut self, events: &[Event]) -> Result<(), Error> {
        let mut copied = BTreeSet::new();
        let mut deleted = BTreeMap::<&str, BTreeSet<Digest>>::new();
        for event in events {
            let name = if event.tag.is_empty() {
                &event.digest
            } else {
                &event.tag
            };
            let (Ok(Some(pair)), Ok(reference)) =
                (self.rule.pair(&event.repository), name.parse::<Reference>())
            else {
                // Reconciliation reports names that cannot be mapped.
                continue;
            };
            // Sent back to its origin, a deletion could remove a tag that was pushed again.
            let is_replicated = event
                .caller
                .as_ref()
                .is_some_and(|it| it.user_agent.starts_with(AGENT));
            let deletes = self.rule.config.deletes && !is_replicated;
            match (event.kind(), &reference) {
                (Kind::ManifestPush, _) if copied.insert((&event.repository, name)) => {
                    self.copy(&pair, &reference).await?;
                }
                (Kind::TagDelete, Reference::Tag(tag)) if deletes => {
                    let result = self
                        .rule
                        .push_tag_deletion(&pair, tag, event.at_unix_ms)
                        .await;
                    self.note(pair.describe(&reference), result).await?;
                }
                (Kind::ManifestDelete, Reference::Digest(digest)) if deletes => {
                    deleted
                        .entry(&event.repository)
                        .or_default()
                        .insert(digest.clone());
                }
                _ => {}
            }
        }
        // Last, because the events for a manifest's tags follow its own.
        for (repository, digests) in deleted {
            let Some(pair) = self.rule.pair(repository)? else {
                continue;
            };
            self.push_manifest_deletions(&pair, digests).await?;
        }
        Ok(())
    }
}

/// Shortens a full batch, so that it does not end between a deleted manifest and its tags.
pub(super) fn keep_deletions_whole(events: &mut Vec<Event>) {
    let last = events
        .iter()
        .rposition(|event| event.kind() != Kind::TagDelete);
    if let Some(index) =
        last.filter(|index| *index > 0 && events[*index].kind() == Kind::ManifestDelete)
    {
        events.truncate(index);
    }
}
