//! Selects the items that a restore or a purge proposes, a page at a time.

use std::collections::BTreeSet;

use roadstead_proto::rpc::metadata::TrashItem;

use super::read::{self as trash, TOGETHER_MS, Unit};
use super::{at_ms, expired_before_ms, rows};
use crate::metadata::limits::{ROWS_PER_SCAN, TRASH_PARTS_MAX};
use crate::metadata::policies::retention::attached_to;
use crate::metadata::state::keys as live;
use crate::metadata::state::keys::{Prefix, trash as keys};
use crate::metadata::state::view::{ViewExt, for_each};
use crate::metadata::{Fault, View};

/// A set of entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selection {
    /// What a retention run or an image deletion removed.
    Run(u64),
    /// What the deletion of a repository at this time removed, without the record of the deletion.
    Deletion(String, u64),
    /// The tags and images of a repository, except attachments that were removed on their own.
    Images(String),
    /// Every tag, manifest and deletion of a repository.
    Everything(String),
    /// The tags of a digest that were removed at or after a time, and the manifest itself.
    Digest(String, String, u64),
    /// One tag with its digest.
    Tag(String, String, String),
}

impl Selection {
    /// Selects the latest deletion of a repository, or else its tags and images.
    pub fn of_repository(view: &dyn View, repository: &str) -> Result<Self, Fault> {
        let (before_ms, mut latest) = (expired_before_ms(view)?, None);
        for_each(view, &keys::deletions(repository), Vec::new(), |_, row| {
            latest = Some(row.value).filter(|at_ms| *at_ms >= before_ms);
            Ok(())
        })?;
        Ok(match latest {
            Some(at_ms) => Self::Deletion(repository.to_owned(), at_ms),
            None => Self::Images(repository.to_owned()),
        })
    }

    /// Selects a removed tag, by default its most recent value. If its image is in the trash too, selects
    /// the other tags that were removed with the image.
    pub fn of_tag(
        view: &dyn View,
        repository: &str,
        tag: &str,
        digest: Option<&str>,
    ) -> Result<Vec<Self>, Fault> {
        let mut digests = values(view, repository, tag)?;
        digests.retain(|it| digest.is_none_or(|digest| digest == it));
        let Some(digest) = digests.pop() else {
            return Ok(Vec::new());
        };
        let record = trash::manifest(view, repository, &digest)?.and_then(|row| row.record);
        // The ID of a run is the time at which it began.
        let since_ms = record.map(|it| {
            if it.run > 0 {
                it.run
            } else {
                it.at_ms.saturating_sub(TOGETHER_MS)
            }
        });
        let own = Self::Tag(repository.to_owned(), tag.to_owned(), digest.clone());
        let others = since_ms.map(|since_ms| Self::Digest(repository.to_owned(), digest, since_ms));
        Ok([own].into_iter().chain(others).collect())
    }
}

/// Returns the digests with which a tag was removed, oldest first.
pub(super) fn values(view: &dyn View, repository: &str, tag: &str) -> Result<Vec<String>, Fault> {
    let (before_ms, mut found) = (expired_before_ms(view)?, BTreeSet::new());
    for_each(
        view,
        &keys::values(repository, tag),
        Vec::new(),
        |key, row| {
            found.insert((at_ms(row.record.as_ref()), live::last_part(key)));
            Ok(())
        },
    )?;
    Ok(found
        .into_iter()
        .filter(|it| it.0 >= before_ms)
        .map(|it| it.1)
        .collect())
}

/// Returns at most `limit` digests that begin with `start` and that the repository's trash has as a
/// manifest or needs for a tag.
pub fn digests_beginning(
    view: &dyn View,
    repository: &str,
    start: &str,
    limit: usize,
) -> Result<Vec<String>, Fault> {
    let mut digests = BTreeSet::new();
    for key in view.keys(&keys::manifests(repository, start), &[], limit)? {
        let digest = live::last_part(&key);
        digests.extend(trash::manifest(view, repository, &digest)?.map(|_| digest));
    }
    for key in view.keys(&live::manifests_beginning(repository, start), &[], limit)? {
        let digest = live::last_part(&key);
        if view.any(&keys::holders(repository, &digest))? {
            digests.insert(digest);
        }
    }
    Ok(digests.into_iter().take(limit).collect())
}

/// A position in a [`Selection`]. The default is its start.
#[derive(Debug, Clone, Default)]
pub struct Cursor {
    stage: u8,
    from: Vec<u8>,
}

/// Items with the repository of each, and where the next page starts.
type Items = (Vec<(String, TrashItem)>, Option<Cursor>);

fn item(repository: &str, tag: &str, digest: &str) -> (String, TrashItem) {
    let item = TrashItem {
        tag: tag.to_owned(),
        digest: digest.to_owned(),
        at_ms: 0,
    };
    (repository.to_owned(), item)
}

/// Returns the next page of a selection. Tags precede manifests. A page may be empty.
pub fn next_items(view: &dyn View, selection: &Selection, cursor: &Cursor) -> Result<Items, Fault> {
    let before_ms = expired_before_ms(view)?;
    let (is_first, from) = (cursor.stage == 0, cursor.from.as_slice());
    let mut items = Vec::new();
    let (next, stages) = match selection {
        Selection::Run(_) | Selection::Deletion(..) => {
            let (prefix, start_ms, run) = match selection {
                Selection::Deletion(name, at_ms) => (keys::entries_at(*at_ms, name), *at_ms, 0),
                Selection::Run(run) => (keys::entries(), *run, *run),
                _ => (keys::entries(), 0, 0),
            };
            let start = keys::entries_since(start_ms.max(before_ms));
            let next = page(view, &prefix, from.max(&start), |_, entry| {
                let is_selected =
                    entry.record.is_some_and(|it| it.run == run) && !entry.digest.is_empty();
                if is_selected && entry.tag.is_empty() != is_first {
                    items.push(item(&entry.repository, &entry.tag, &entry.digest));
                }
                Ok(())
            })?;
            (next, 2)
        }
        Selection::Images(name) | Selection::Everything(name) => {
            let is_all = matches!(selection, Selection::Everything(_));
            let next = match cursor.stage {
                0 => page(view, &keys::tags(name, ""), from, |key, row| {
                    let Some([_, _, tag, digest]) = live::split(key) else {
                        return Ok(());
                    };
                    if is_all {
                        items.push(item(name, tag, digest));
                    } else if at_ms(row.record.as_ref()) >= before_ms && attached_to(tag).is_none()
                    {
                        // The most recent value gets the name, even if it sorts later.
                        let newest = values(view, name, tag)?.pop().filter(|it| it != digest);
                        items.extend(
                            newest
                                .filter(|it| it.as_str() > digest)
                                .map(|it| item(name, tag, &it)),
                        );
                        items.push(item(name, tag, digest));
                    }
                    Ok(())
                })?,
                1 => page(view, &keys::manifests(name, ""), from, |key, row| {
                    let digest = live::last_part(key);
                    if is_all
                        || at_ms(row.record.as_ref()) >= before_ms
                            && rows::subject(&row).is_empty()
                            && !view.any(&keys::holders(name, &digest))?
                    {
                        items.push(item(name, "", &digest));
                    }
                    Ok(())
                })?,
                _ => page(view, &keys::deletions(name), from, |_, row| {
                    let at_ms = row.value;
                    items.push((
                        name.clone(),
                        TrashItem {
                            at_ms,
                            ..TrashItem::default()
                        },
                    ));
                    Ok(())
                })?,
            };
            (next, 2 + u8::from(is_all))
        }
        Selection::Digest(name, digest, since_ms) if is_first => {
            let next = page(view, &keys::holders(name, digest), from, |key, _| {
                let tag = live::last_part(key);
                if trash::tag(view, name, &tag, digest)?
                    .is_some_and(|it| at_ms(it.record.as_ref()) >= *since_ms)
                {
                    items.push(item(name, &tag, digest));
                }
                Ok(())
            })?;
            (next, 2)
        }
        Selection::Digest(name, digest, _) => {
            items.extend(trash::manifest(view, name, digest)?.map(|_| item(name, "", digest)));
            (None, 2)
        }
        Selection::Tag(name, tag, digest) => {
            items.push(item(name, tag, digest));
            (None, 1)
        }
    };
    let stage = cursor.stage + u8::from(next.is_none());
    let from = next.unwrap_or_default();
    Ok((items, (stage < stages).then_some(Cursor { stage, from })))
}

/// Visits one page of rows, and returns the start of the next.
fn page<R: prost::Message + Default>(
    view: &dyn View,
    prefix: &Prefix<R>,
    from: &[u8],
    mut visit: impl FnMut(&[u8], R) -> Result<(), Fault>,
) -> Result<Option<Vec<u8>>, Fault> {
    let rows = view.rows(prefix, from, ROWS_PER_SCAN)?;
    let next = rows
        .last()
        .filter(|_| rows.len() == ROWS_PER_SCAN)
        .map(|(key, _)| live::after(key));
    for (key, row) in rows {
        visit(&key, row)?;
    }
    Ok(next)
}

/// What a purge of some images destroys.
#[derive(Debug, Clone, Default)]
pub struct Purge {
    /// Tags precede manifests. A manifest that a remaining entry needs is not included.
    pub items: Vec<TrashItem>,
}

impl Purge {
    /// Returns the digests with which a tag was removed.
    pub fn digests_of(view: &dyn View, repository: &str, tag: &str) -> Result<Vec<String>, Fault> {
        values(view, repository, tag)
    }

    /// Returns the parts of an item that are not in the trash, and so can still be pulled after its
    /// purge: the manifest of a tag, or the platforms and attachments of a manifest.
    pub fn present_parts(
        view: &dyn View,
        repository: &str,
        digest: &str,
    ) -> Result<Vec<String>, Fault> {
        let Some(row) = view.row(&keys::manifest(repository, digest))? else {
            let is_present = view.has(&live::manifest(repository, digest))?;
            return Ok(Vec::from_iter(is_present.then(|| digest.to_owned())));
        };
        let mut parts = Vec::new();
        for child in rows::children(&row) {
            if view.has(&live::manifest(repository, child))? {
                parts.push(child.clone());
            }
        }
        let referrers = view.keys(&live::referrers(repository, digest), &[], ROWS_PER_SCAN)?;
        parts.extend(referrers.iter().map(|key| live::last_part(key)));
        let attached = live::tags_beginning(repository, &digest.replacen(':', "-", 1));
        parts.extend(
            view.rows(&attached, &[], ROWS_PER_SCAN)?
                .into_iter()
                .map(|(_, tag)| tag.digest),
        );
        Ok(parts)
    }

    /// Returns the blobs that a manifest in the trash pins.
    pub fn blobs_of(view: &dyn View, repository: &str, digest: &str) -> Result<Vec<String>, Fault> {
        let row = view
            .row(&keys::manifest(repository, digest))?
            .unwrap_or_default();
        Ok(rows::blobs(&row).cloned().collect())
    }
}

/// Plans the purge of images, with their tags and the indexes in the trash that contain them.
pub fn plan_purge(view: &dyn View, repository: &str, digests: Vec<String>) -> Result<Purge, Fault> {
    let holders = |digest: &str| {
        let mut names = Vec::new();
        for_each(
            view,
            &keys::holders(repository, digest),
            Vec::new(),
            |key, _| {
                names.push(live::last_part(key));
                Ok(())
            },
        )?;
        Ok::<_, Fault>(names)
    };
    let is_digest = |holder: &String| holder.contains(':');
    let (mut purge, mut roots, mut pending) = (Purge::default(), BTreeSet::new(), digests);
    while roots.len() < TRASH_PARTS_MAX
        && let Some(digest) = pending.pop()
    {
        if roots.insert(digest.clone()) {
            pending.extend(holders(&digest)?.into_iter().filter(is_digest));
        }
    }
    let (mut tags, mut parts) = (BTreeSet::new(), BTreeSet::new());
    for root in &roots {
        let own = holders(root)?.into_iter().filter(|it| !is_digest(it));
        tags.extend(own.map(|tag| (tag, root.clone())));
        let unit = Unit::read(view, repository, root, None)?;
        tags.extend(unit.tags);
        parts.extend(unit.manifests.into_iter().map(|(digest, _)| digest));
    }
    // Keep a part that another image in the trash shares, and then whatever that part needs.
    loop {
        let mut kept = BTreeSet::new();
        for part in &parts {
            let is_purged = |holder: &String| {
                parts.contains(holder) || tags.contains(&(holder.clone(), part.clone()))
            };
            let subject =
                trash::manifest(view, repository, part)?.map(|row| rows::subject(&row).to_owned());
            let subject = subject.filter(|it| !roots.contains(part) && !it.is_empty());
            if !holders(part)?.iter().all(is_purged)
                || subject.is_some_and(|it| !parts.contains(&it))
            {
                kept.insert(part.clone());
            }
        }
        if kept.is_empty() {
            break;
        }
        parts.retain(|part| !kept.contains(part));
        tags.retain(|(tag, _)| attached_to(tag).is_none_or(|subject| !kept.contains(&subject)));
    }
    let tags = tags
        .iter()
        .map(|(tag, digest)| item(repository, tag, digest).1);
    purge.items = tags
        .chain(parts.iter().map(|digest| item(repository, "", digest).1))
        .collect();
    Ok(purge)
}
