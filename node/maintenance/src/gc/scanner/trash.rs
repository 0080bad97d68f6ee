//! Expires the trash.

use roadstead_cluster::in_use::Awaited;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{trash, unix_ms};
use roadstead_proto::rpc::admin::FreeSpaceRequest;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{ExpireTrash, PurgeTrash, RenewTrash, TrashChanged};
use roadstead_proto::rpc::state::TrashEntry;
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_registry::audit::acting_as;
use roadstead_registry::in_use::trashed;

use crate::gc::worker::cursor::Turn;
use crate::gc::worker::{Run, Worker};
use crate::gc::{CollectionError, Progress};

/// The user of the purges that only free space, and concern no leaked secret.
pub const PURGING_USER: &str = "system:garbage-collect";

/// Returns whether a forced run leaves the removals of a cause in the trash. Distribution's job
/// frees only what clients have deleted, and untagged manifests on request.
pub(crate) fn is_spared(request: FreeSpaceRequest, cause: Cause) -> bool {
    request.spares_automatic_removals
        && match cause {
            Cause::Retention | Cause::Replication => true,
            Cause::UntaggedExpiry => !request.delete_untagged,
            Cause::Request | Cause::RepositoryDeletion | Cause::CacheEviction | Cause::Import => {
                false
            }
        }
}

/// Returns whether [`Worker::purge_deleted`] destroys an entry. A tag goes only with its manifest.
fn is_purged(
    view: &dyn View,
    request: FreeSpaceRequest,
    entry: &TrashEntry,
) -> Result<bool, Fault> {
    let own = entry.record.as_ref();
    let manifest = trash::removal_of(view, &entry.repository, &entry.digest)?;
    Ok(entry.digest.is_empty()
        || [own, manifest.as_ref()]
            .iter()
            .all(|record| record.is_some_and(|it| !is_spared(request, it.cause()))))
}

/// Selects entries of the trash.
type Filter<'a> = &'a (dyn Fn(&dyn View, &TrashEntry) -> Result<bool, Fault> + Sync);

impl Worker {
    /// Destroys the expired entries, and those that were removed at or before `forced_ms`. A run
    /// that no operator awaits stops after one turn. Images in use stay.
    pub(crate) async fn expire_trash(
        &self,
        run: Run,
        forced_ms: Option<u64>,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        let settings = self.check(run).await?;
        let (metadata, now_ms) = (&self.tools.metadata, self.now_ms().await?);
        let until_ms = now_ms
            .checked_sub(trash::period_ms(&settings))
            .max(forced_ms);
        if run.is_dry {
            return self
                .count_trash(until_ms, forced_ms.is_some(), &|_, _| Ok(true), progress)
                .await;
        }
        let turn = Turn::begin(run);
        let mut has_more = metadata
            .read(|view| trash::has_expired_entries(view, now_ms, forced_ms))
            .await?;
        if !has_more {
            return Ok(());
        }
        let checked_ms = until_ms.unwrap_or(0);
        let used = trashed::find(metadata, checked_ms).await?;
        progress.count_trash_in_use(used.len() as u64);
        let awaited = metadata.read(|view| Awaited::read(view, unix_ms())).await?;
        let mut kept = Vec::from_iter(used.into_iter().map(|it| it.entry));
        if !awaited.is_empty() {
            let filter: Filter<'_> = &|view, entry| trash::may_be_used(view, entry, &awaited);
            kept.extend(self.find_in_trash(checked_ms, filter).await?);
        }
        let renew = |repository, items| Action::RenewTrash(RenewTrash { repository, items });
        trashed::propose(metadata, kept.iter().collect(), renew).await?;
        while has_more {
            let _step = self.step(run, 1).await?;
            let changed: TrashChanged = metadata
                .execute(Action::ExpireTrash(ExpireTrash {
                    forced_ms,
                    checked_ms: Some(checked_ms),
                }))
                .await?;
            progress.count_trash(changed.tags, changed.manifests);
            has_more = changed.has_more && (run.is_awaited || !turn.is_over());
        }
        Ok(())
    }

    /// Like a forced [`Self::expire_trash`], but leaves what [`is_spared`] selects. Expiry cannot skip
    /// an entry, so this purges the others.
    pub(crate) async fn purge_deleted(
        &self,
        run: Run,
        request: FreeSpaceRequest,
        before_ms: u64,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        if run.is_dry {
            let filter: Filter<'_> = &|view, entry| is_purged(view, request, entry);
            return self
                .count_trash(Some(before_ms), true, filter, progress)
                .await;
        }
        self.expire_trash(run, None, progress).await?;
        let metadata = &self.tools.metadata;
        let awaited = metadata.read(|view| Awaited::read(view, unix_ms())).await?;
        let is_next: Filter<'_> = &|view, entry| {
            Ok(is_purged(view, request, entry)?
                && !trash::is_part(view, entry)?
                && !trash::may_be_used(view, entry, &awaited)?
                && trash::use_of(view, entry)?.is_none())
        };
        let purge = |repository, items| Action::PurgeTrash(PurgeTrash { repository, items });
        // Each round releases the parts of what it destroys, so an image that stays keeps its parts.
        let mut has_changed = true;
        while std::mem::take(&mut has_changed) {
            let entries = self.find_in_trash(before_ms, is_next).await?;
            for batch in entries.chunks(metadata.items_per_step()) {
                let _step = self.step(run, 1).await?;
                let purged = trashed::propose(metadata, batch.iter().collect(), purge);
                let changed = acting_as(PURGING_USER).scope(purged).await?;
                progress.count_trash(changed.tags, changed.manifests);
                has_changed |= changed.tags + changed.manifests > 0;
            }
        }
        Ok(())
    }

    /// Returns the selected entries among those that were removed at or before `until_ms`.
    async fn find_in_trash(
        &self,
        until_ms: u64,
        filter: Filter<'_>,
    ) -> Result<Vec<TrashEntry>, CollectionError> {
        let (mut found, mut next) = (Vec::new(), Some(Vec::new()));
        while let Some(from) = next {
            let read = |view: &dyn View| {
                let page = trash::entries(view, &from, until_ms)?;
                let mut selected = Vec::new();
                for entry in page.items {
                    selected.extend(filter(view, &entry)?.then_some(entry));
                }
                Ok((selected, page.next))
            };
            let (selected, resume_at) = self.tools.metadata.read(read).await?;
            found.extend(selected);
            next = resume_at;
            tokio::task::yield_now().await;
        }
        Ok(found)
    }

    /// Counts the selected entries until a time and, for a forced run, the blobs that only they keep.
    async fn count_trash(
        &self,
        until_ms: Option<u64>,
        is_forced: bool,
        filter: Filter<'_>,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        let mut next = Some(Vec::new());
        while let (Some(from), Some(until_ms)) = (next, until_ms) {
            let count = |view: &dyn View| {
                let page = trash::entries(view, &from, until_ms)?;
                let awaited = Awaited::read(view, unix_ms())?;
                for entry in page.items.iter().filter(|entry| !entry.digest.is_empty()) {
                    if !filter(view, entry)? || trash::may_be_used(view, entry, &awaited)? {
                        continue;
                    }
                    if trash::use_of(view, entry)?.is_some() {
                        progress.count_trash_in_use(1);
                        continue;
                    }
                    let is_tag = !entry.tag.is_empty();
                    progress.count_trash(u64::from(is_tag), u64::from(!is_tag));
                    for (blob, _) in trash::unlinked_blobs(view, entry)?
                        .iter()
                        .filter(|it| is_forced && it.1 <= until_ms)
                    {
                        progress.count(|counts| {
                            counts.objects += 1;
                            counts.bytes += blob.size;
                        });
                    }
                }
                Ok(page.next)
            };
            next = self.tools.metadata.read(count).await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
