//! Pushes the changes in a batch of events.

use std::collections::{BTreeMap, HashSet};

use roadstead_cluster::resources::export;
use roadstead_cluster::retention;
use roadstead_proto::rpc::state::Event;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::{Digest, Reference};

use super::copier::Pair;
use super::copy::Request;
use super::delete::{Cause, Item};
use super::pass::Pass;
use super::rule::Rule;
use super::{Error, cursor_name, inventory, is_rule};
use crate::base::live_settings::Version;
use crate::exchange::event_feed::Consumer;

impl Consumer for Rule {
    fn cursor_name(&self) -> String {
        cursor_name(&self.config.name)
    }

    fn version(&self) -> Option<&Version> {
        self.version.as_ref()
    }

    fn wants(&self, event: &Event) -> bool {
        match event.kind() {
            Kind::ManifestPush => self.config.target_of(&event.repository).is_some(),
            // The feed saves cursors late. If it passed a deletion, a rule that is then changed to
            // select more would still send it.
            Kind::TagDelete | Kind::ManifestDelete => true,
            _ => false,
        }
    }
}

/// The repository, and the tag or else the digest.
fn subject(event: &Event) -> (&str, &str) {
    let name = if event.tag.is_empty() {
        &event.digest
    } else {
        &event.tag
    };
    (&event.repository, name)
}

impl Pass<'_> {
    pub(super) async fn follow(&mut self, events: &[Event]) -> Result<(), Error> {
        let mut pushed = BTreeMap::<_, Vec<Digest>>::new();
        for event in events.iter().filter(|it| it.kind() == Kind::ManifestPush) {
            let digests = pushed.entry(subject(event)).or_default();
            digests.extend(event.digest.parse::<Digest>());
        }
        let export = self.rule.local.read(|view| export::last_applied(view))?;
        let has_copied_policy = !export.origin.is_empty();
        let mut deleted = BTreeMap::<&str, (Vec<Item>, Vec<Digest>)>::new();
        for event in events {
            let (repository, name) = subject(event);
            let (Ok(Some(pair)), Ok(reference)) =
                (self.rule.pair(repository), name.parse::<Reference>())
            else {
                // Reconciliation reports names that cannot be mapped.
                continue;
            };
            // Sent back to its origin, a deletion could remove a tag that was pushed again.
            let is_replicated = event
                .caller
                .as_ref()
                .is_some_and(|it| is_rule(&it.user_agent));
            match event.kind() {
                Kind::ManifestPush => {
                    if let Some(earlier) = &pushed.remove(&(repository, name)) {
                        let request = Request {
                            earlier,
                            ..Request::new(&reference)
                        };
                        self.copy(&pair, request).await?;
                    }
                }
                Kind::TagDelete | Kind::ManifestDelete if self.rule.config.deletes => {
                    let cause = match event.caller {
                        Some(_) if is_replicated => Cause::Relayed,
                        Some(_) if has_copied_policy && retention::caused(event) => Cause::Expired,
                        Some(_) => Cause::Deleted,
                        None => Cause::Expired,
                    };
                    let (items, images) = deleted.entry(repository).or_default();
                    items.push(Item { reference, cause });
                    images.extend(
                        [&event.digest, &event.previous_digest]
                            .into_iter()
                            .flat_map(|it| it.parse()),
                    );
                }
                _ => {}
            }
        }
        // Last, because the events for a manifest's tags follow its own.
        for (repository, (items, images)) in deleted {
            if let Some(pair) = self.rule.pair(repository)? {
                self.delete(&pair, items).await?;
                self.revisit_attachments(&pair, images).await?;
            }
        }
        self.settle_differences(false).await
    }

    /// Compares the attachments that were deleted before these images, or before their platforms.
    async fn revisit_attachments(
        &mut self,
        pair: &Pair,
        mut images: Vec<Digest>,
    ) -> Result<(), Error> {
        let mut subjects = HashSet::new();
        while let Some(digest) = images.pop() {
            let document = self.rule.stored(pair, &digest)?;
            if subjects.insert(digest) {
                images.extend(document.iter().flat_map(|it| it.children()).cloned());
            }
        }
        let found = inventory::deleted_attachments(self.rule, pair, |it| subjects.contains(it));
        let items = found
            .await?
            .into_iter()
            .map(|it| Item::relayed(it.reference));
        self.delete(pair, items.collect()).await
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
