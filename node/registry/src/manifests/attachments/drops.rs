//! Finds out whether a site has dropped an image.
//!
//! An image is dropped when its manifest is deleted, or a deletion removes its last tag. A platform
//! follows its indexes, and a referrer its subject.

use roadstead_cluster::metadata::recovery::trash;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, Table, View};
use roadstead_cluster::{activity, events, read};
use roadstead_proto::digest_tag::referrers_subject;
use roadstead_proto::rpc::state::event::Kind;

use super::removals::{Removal, last_removal};
use crate::limits::{OWNERS_SEARCHED_MAX, TAG_CHANGES_SEARCHED_MAX};

/// Returns the removal that has dropped an image, unless the site has kept it ever since `start`.
pub(super) fn since(
    view: &dyn View,
    repository: &str,
    digest: &str,
    start: &Removal,
) -> Result<Option<Removal>, Fault> {
    let mut search = Search {
        view,
        repository,
        start,
        budget: OWNERS_SEARCHED_MAX,
    };
    search.manifest(digest)
}

/// What the tag history shows.
enum Tagged {
    Dropped(Removal),
    /// It had a tag at the start, or had lost the last one because that moved.
    Kept,
    Never,
}

struct Search<'a> {
    view: &'a dyn View,
    repository: &'a str,
    start: &'a Removal,
    /// The indexes and subjects that may still be read.
    budget: usize,
}

impl Search<'_> {
    fn manifest(&mut self, digest: &str) -> Result<Option<Removal>, Fault> {
        let (view, repository, start) = (self.view, self.repository, self.start);
        let Some(row) = read::manifest(view, repository, digest)? else {
            return Ok(Some(
                last_removal(view, repository, digest)?.unwrap_or_default(),
            ));
        };
        let names = |prefix| {
            let found = view.keys(&prefix, &[], TAG_CHANGES_SEARCHED_MAX)?;
            Ok::<_, Fault>(Vec::from_iter(found.iter().map(|key| keys::last_part(key))))
        };
        let mut tags = names(keys::tags_of(repository, digest))?;
        tags.retain(|tag| referrers_subject(tag).is_none());
        let is_new = row.pushed_at_unix_ms > start.at_unix_ms;
        for tag in tags.iter().filter(|_| !is_new) {
            let last = events::tag_history(view, repository, tag, u64::MAX, 1)?;
            if last.iter().all(|it| it.at_ms <= start.at_ms) {
                return Ok(None);
            }
        }
        let mut owners = names(keys::references(repository, digest))?;
        owners.extend(trash::indexes_of(view, repository, digest)?);
        owners.extend(Some(row.subject).filter(|it| !it.is_empty()));
        let mut of_owner = None;
        for owner in owners {
            let Some(budget) = self.budget.checked_sub(1) else {
                return Ok(None);
            };
            self.budget = budget;
            match self.manifest(&owner)? {
                None if !is_new => return Ok(None),
                // The first arrival of an index does not drop its platforms.
                Some(it)
                    if it.at_ms == 0 && read::manifest(view, repository, &owner)?.is_some() => {}
                dropped => of_owner = of_owner.or(dropped),
            }
        }
        let from_unix_ms = if is_new { 0 } else { row.pushed_at_unix_ms };
        let (tagged, has_changed) = self.tagged(digest, tags.len(), from_unix_ms)?;
        let is_restored = activity::of(view, repository, digest)?.restored_at_ms > start.at_ms;
        let unknown = match tagged {
            Tagged::Dropped(removal) => return Ok(Some(removal)),
            _ if is_new => Some(last_removal(view, repository, digest)?.unwrap_or_default()),
            _ => (is_restored && !has_changed).then(Removal::default),
        };
        Ok(match tagged {
            Tagged::Never => of_owner.or(unknown),
            _ => unknown,
        })
    }

    /// Undoes the changes of an image's tags, newest first. It has `tags` tags now. Also returns
    /// whether they have changed since the start, as they do when a tag returns from the trash.
    fn tagged(
        &self,
        digest: &str,
        mut tags: usize,
        from_unix_ms: u64,
    ) -> Result<(Tagged, bool), Fault> {
        // A key of the history begins like that of its tag.
        let (view, prefix) = (self.view, keys::tags(self.repository));
        let changes = view.scan(
            Table::TagHistory,
            prefix.bytes(),
            &[],
            TAG_CHANGES_SEARCHED_MAX,
        )?;
        let mut sequences =
            Vec::from_iter(changes.iter().map(|it| keys::tag_change_sequence(&it.0)));
        sequences.sort_unstable();
        let mut has_changed = false;
        for sequence in sequences.into_iter().rev() {
            let change = view.row(&keys::event(sequence))?.unwrap_or_default();
            let is_loss = change.previous_digest == digest;
            if change.at_unix_ms < from_unix_ms {
                break;
            } else if !is_loss && change.digest != digest
                || referrers_subject(&change.tag).is_some()
            {
                continue;
            } else if tags == 0 && change.kind() == Kind::TagDelete {
                return Ok((Tagged::Dropped(Removal::from(&change)), true));
            } else if change.at_ms <= self.start.at_ms {
                return Ok((Tagged::Kept, has_changed));
            }
            tags = if is_loss {
                tags + 1
            } else {
                tags.saturating_sub(1)
            };
            has_changed = true;
        }
        Ok((
            if tags > 0 {
                Tagged::Kept
            } else {
                Tagged::Never
            },
            has_changed,
        ))
    }
}
