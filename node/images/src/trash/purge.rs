//! Destroys content in the trash, and reports where copies of it survive.

use super::OnProgress;
use roadstead_cluster::boxed;
use std::collections::{BTreeMap, BTreeSet};

use roadstead_base::error::OperationError;
use roadstead_cluster::metadata::content::import;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::trash::{self, Cursor, Purge, Selection};
use roadstead_cluster::{Metadata, events, read};
use roadstead_proto::rpc::admin::TrashProgress;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{PurgeTrash, TrashItem};
use roadstead_proto::rpc::state::import::Phase;
use roadstead_registry::WriteAccess;
use roadstead_registry::manifests::image_deletion::{Target, Version};

use super::limits::{DIGESTS_TRACED_MAX, PURGE_PASSES_MAX, SURVIVORS_MAX};
use super::{expand, finished, propose_all, target_not_found};

/// Purges a target. Without `access`, only reports what would be destroyed.
#[boxed]
pub async fn purge(
    access: Option<WriteAccess>,
    metadata: &Metadata,
    target: &Target,
    progress: &OnProgress<'_>,
) -> Result<TrashProgress, OperationError> {
    let name = target.repository.as_str();
    let plan = match &target.version {
        None => None,
        Some(version) => {
            let digests = match version {
                Version::Tag(tag) => {
                    metadata
                        .read(|view| Purge::digests_of(view, name, tag.as_str()))
                        .await?
                }
                Version::Digest(digest) => {
                    vec![expand(metadata, &target.repository, digest).await?]
                }
            };
            Some(
                metadata
                    .read(|view| trash::plan_purge(view, name, digests))
                    .await?,
            )
        }
    };
    let mut purger = Purger {
        metadata,
        repository: name,
        is_dry: access.is_none(),
        totals: TrashProgress::default(),
        has_items: false,
        manifests: BTreeSet::new(),
        blobs: BTreeSet::new(),
        present: BTreeSet::new(),
    };
    for _ in 0..PURGE_PASSES_MAX {
        let before = purger.totals.manifests;
        let mut next = Some(Cursor::default());
        while let Some(cursor) = next.take() {
            let items = match &plan {
                Some(plan) => plan.items.clone(),
                None => {
                    let all = Selection::Everything(name.to_owned());
                    let page;
                    (page, next) = metadata
                        .read(|view| trash::next_items(view, &all, &cursor))
                        .await?;
                    page.into_iter().map(|(_, item)| item).collect()
                }
            };
            purger.destroy(&items).await?;
            progress(&purger.totals);
        }
        // A manifest stays until the indexes that contain it are gone.
        if purger.is_dry || purger.totals.manifests == before {
            break;
        }
    }
    if !purger.has_items {
        return Err(target_not_found(target));
    }
    if let Some(Version::Tag(tag)) = &target.version {
        purger.present.extend(
            metadata
                .read(|view| earlier_values(view, name, tag.as_str()))
                .await?,
        );
    }
    purger.totals.survivors = metadata.read(|view| purger.survivors(view)).await?;
    Ok(finished(purger.totals))
}

/// Returns the images that a tag pointed to before it was moved, and that still exist.
fn earlier_values(view: &dyn View, repository: &str, tag: &str) -> Result<Vec<String>, Fault> {
    let mut digests = Vec::new();
    for event in events::tag_history(view, repository, tag, u64::MAX, SURVIVORS_MAX)? {
        if read::manifest(view, repository, &event.previous_digest)?.is_some() {
            digests.push(event.previous_digest);
        }
    }
    Ok(digests)
}

struct Purger<'a> {
    metadata: &'a Metadata,
    repository: &'a str,
    is_dry: bool,
    totals: TrashProgress,
    has_items: bool,
    /// The first digests that were purged.
    manifests: BTreeSet<String>,
    blobs: BTreeSet<String>,
    /// The first parts of the purged images that were never deleted.
    present: BTreeSet<String>,
}

impl Purger<'_> {
    async fn destroy(&mut self, items: &[TrashItem]) -> Result<(), OperationError> {
        let (metadata, repository) = (self.metadata, self.repository);
        self.has_items |= !items.is_empty();
        for item in items.iter().filter(|item| !item.digest.is_empty()) {
            let is_manifest = item.tag.is_empty();
            if self.is_dry {
                self.totals.tags += u64::from(!is_manifest);
                self.totals.manifests += u64::from(is_manifest);
            }
            if self.present.len() <= SURVIVORS_MAX {
                self.present.extend(
                    metadata
                        .read_local(|view| Purge::present_parts(view, repository, &item.digest))?,
                );
            }
            if is_manifest && self.manifests.len() + self.blobs.len() < DIGESTS_TRACED_MAX {
                self.manifests.insert(item.digest.clone());
                self.blobs.extend(
                    metadata.read_local(|view| Purge::blobs_of(view, repository, &item.digest))?,
                );
            }
        }
        if self.is_dry {
            return Ok(());
        }
        let command = |items| {
            let repository = repository.to_owned();
            Action::PurgeTrash(PurgeTrash { repository, items })
        };
        propose_all(metadata, items, command, |changed| {
            self.totals.tags += changed.tags;
            self.totals.manifests += changed.manifests;
        })
        .await
    }

    /// Describes the repositories that have the purged manifests or blobs.
    fn survivors(&self, view: &dyn View) -> Result<Vec<String>, Fault> {
        let mut places = BTreeMap::<String, (usize, BTreeSet<&str>)>::new();
        for digest in &self.manifests {
            for key in view.keys(&keys::holders_of_manifest(digest), &[], SURVIVORS_MAX)? {
                places.entry(keys::last_part(&key)).or_default().0 += 1;
            }
        }
        for blob in &self.blobs {
            for name in read::holders_of_blob(view, blob, SURVIVORS_MAX)? {
                // The purge unlinks the blobs that nothing else in its repository references.
                if name != self.repository || view.any(&keys::references(&name, blob))? {
                    places.entry(name).or_default().1.insert(blob);
                }
            }
            for name in trash::holders_of(view, blob, SURVIVORS_MAX)? {
                if name != self.repository || !self.is_dry {
                    places
                        .entry(format!("the trash of {name}"))
                        .or_default()
                        .1
                        .insert(blob);
                }
            }
        }
        let mut places = Vec::from_iter(places);
        places.sort_by_key(|(_, (manifests, blobs))| std::cmp::Reverse((*manifests, blobs.len())));
        let (all_manifests, all_blobs) = (self.manifests.len(), self.blobs.len());
        let describe = |(place, (manifests, blobs)): &(String, (usize, BTreeSet<&str>))| {
            let example = blobs
                .first()
                .map(|it| format!(", such as {it}"))
                .unwrap_or_default();
            format!(
                "{place} has {manifests} of the {all_manifests} manifests and {} of the {all_blobs} blobs{example}",
                blobs.len()
            )
        };
        let present = self.present.iter().take(SURVIVORS_MAX).map(|digest| {
            format!("{}@{digest} was not deleted and can still be pulled; delete that image, then purge it", self.repository)
        });
        let mut lines =
            Vec::from_iter(present.chain(places.iter().take(SURVIVORS_MAX).map(describe)));
        if self.present.len() > SURVIVORS_MAX {
            lines.push(
                "more parts were not deleted; see `roadstead image list --untagged`".to_owned(),
            );
        }
        if places.len() > SURVIVORS_MAX || all_manifests + all_blobs >= DIGESTS_TRACED_MAX {
            lines.push(
                "more repositories may have copies; check a digest with `roadstead gc explain`"
                    .to_owned(),
            );
        }
        if all_manifests > 0 {
            lines.push(
                "backups and restore points from before the purge have the manifests, and the object store \
                 has the blobs until `gc.readingdelay` and `gc.backupretention` have passed"
                    .to_owned(),
            );
        }
        if all_blobs > 0
            && (Phase::Images..Phase::Finalizing).contains(&import::state(view)?.phase())
        {
            lines.push(
                "imported blobs stay in Distribution's tree until `roadstead import finalize`"
                    .to_owned(),
            );
        }
        Ok(lines)
    }
}
