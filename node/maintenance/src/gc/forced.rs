//! Forced collection: frees space now instead of after the holds and the deletion delay.

use roadstead_cluster::in_use::Awaited;
use roadstead_cluster::metadata::View;
use roadstead_cluster::metadata::upkeep::forced;
use roadstead_cluster::{events, garbage, trash, unix_ms};
use roadstead_proto::rpc::admin::FreeSpaceRequest;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{ForceCondemn, ForceExpireManifests};
use roadstead_proto::rpc::state::event::Kind;

use super::deleter::Deleter;
use super::limits::{CONDEMNED_PER_STEP, EVENTS_PER_STEP, EXPIRED_PER_STEP, UNTAGGED_DEPTH_MAX};
use super::scanner::trash::is_spared;
use super::scanner::untagged::Selection;
use super::worker::expired;
use super::{CollectionError, Phase, Progress, Run};

impl Deleter {
    /// Removes and deletes everything that has been unreferenced for the requested time.
    pub(super) async fn force(
        &mut self,
        request: FreeSpaceRequest,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        let run = Run {
            is_dry: request.dry_run,
            is_awaited: true,
            ..Run::default()
        };
        self.worker.check(run).await?;
        if request.delete_untagged {
            progress.enter(Phase::ExpireManifests);
            // Deleting an index or a subject releases its children and referrers.
            for _ in 0..UNTAGGED_DEPTH_MAX {
                let before = progress.counts().manifests;
                if let Some(before_ms) = self
                    .worker
                    .now_ms()
                    .await?
                    .checked_sub(request.older_than_ms)
                {
                    self.force_manifests(run, before_ms, progress).await?;
                }
                if run.is_dry || progress.counts().manifests == before {
                    break;
                }
            }
        }
        let started_ms = self.worker.now_ms().await?;
        let Some(before_ms) = started_ms.checked_sub(request.older_than_ms) else {
            return Ok(());
        };
        progress.enter(Phase::Condemn);
        if request.spares_automatic_removals {
            self.worker
                .purge_deleted(run, request, before_ms, progress)
                .await?;
        } else {
            self.worker
                .expire_trash(run, Some(before_ms), progress)
                .await?;
        }
        self.force_links(run, request, before_ms, progress).await?;
        progress.enter(Phase::Delete);
        // Delete the objects reclaimed before the cutoff, then those that this run reclaimed.
        let this_run = started_ms.max(before_ms + 1)..=self.worker.now_ms().await?;
        self.delete_reclaimed(run, 0..=before_ms, progress).await?;
        if self.backups_may_need_blobs(request).await? {
            tracing::info!("content was deleted recently; keeping reclaimed objects for backups");
            return Ok(());
        }
        self.delete_reclaimed(run, this_run, progress).await
    }

    /// Returns whether a blob whose remaining links are all old may have been referenced both
    /// within `gc.backupretention` and within the requested age. Deleting a repository or a blob
    /// removes links without a hold, and only the event log records that.
    async fn backups_may_need_blobs(
        &self,
        request: FreeSpaceRequest,
    ) -> Result<bool, CollectionError> {
        let metadata = &self.worker.tools.metadata;
        let retention_ms = metadata.settings().await?.backup_retention_ms;
        let window_ms = retention_ms.min(request.older_than_ms);
        if window_ms == 0 {
            return Ok(false);
        }
        let since_ms = self.worker.now_ms().await?.saturating_sub(window_ms);
        let bounds = metadata.read(|view| events::bounds(view)).await?;
        let mut end = bounds.last;
        while end > bounds.trimmed {
            let start = end.saturating_sub(EVENTS_PER_STEP).max(bounds.trimmed);
            let count = (end - start) as usize;
            let page = metadata.read_local(|view| events::after(view, start, count))?;
            for event in page.iter().rev().filter(|event| event.sequence <= end) {
                if event.at_ms <= since_ms {
                    return Ok(false);
                }
                if matches!(event.kind(), Kind::RepositoryDelete | Kind::BlobDelete) {
                    return Ok(true);
                }
            }
            end = start;
            tokio::task::yield_now().await;
        }
        // The event log does not reach back far enough to rule out a recent deletion.
        Ok(true)
    }

    async fn force_manifests(
        &self,
        run: Run,
        before_ms: u64,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        let limit = self.worker.throttle.batch(EXPIRED_PER_STEP);
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            let read = |view: &dyn View| {
                let awaited = Awaited::read(view, unix_ms())?;
                let page =
                    garbage::unheld(view, &from, before_ms, limit, |it| !awaited.covers(it))?;
                let selection = Selection::new(view, page.items, before_ms)?;
                let count = forced::count_without_subject(view, &selection.expired)?;
                Ok((count, selection, page.next))
            };
            let (mut count, selection, resume_at) = self.worker.tools.metadata.read(read).await?;
            next = resume_at;
            if count > 0 && !run.is_dry {
                let step = self.worker.step(run, selection.expired.len()).await?;
                let expire = ForceExpireManifests {
                    manifests: selection.expired.clone(),
                    before_ms,
                };
                count = expired(
                    self.worker
                        .propose(Action::ForceExpireManifests(expire))
                        .await?,
                );
                drop(step);
                self.worker.finish_expiry(run, selection).await?;
            }
            progress.count(|counts| counts.manifests += count);
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn force_links(
        &self,
        run: Run,
        request: FreeSpaceRequest,
        before_ms: u64,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        let is_estimated = run.is_dry && !self.backups_may_need_blobs(request).await?;
        let limit = self.worker.throttle.batch(CONDEMNED_PER_STEP);
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            // Links are ordered by the end of their hold, which does not reveal its start, so read
            // all of them.
            let read = |view: &dyn View| {
                let page = garbage::due_links(view, &from, u64::MAX, limit)?;
                let (mut links, mut estimated) = (Vec::new(), Vec::new());
                for name in page.items.into_iter().map(|link| link.name) {
                    if is_estimated
                        && !trash::is_pinned_by(view, &name.digest, |it| is_spared(request, it))?
                    {
                        estimated.extend(forced::removable_blob(view, &name, before_ms)?);
                    }
                    if forced::removable_link(view, &name.repository, &name.digest, before_ms)?
                        .is_some()
                    {
                        links.push(name);
                    }
                }
                Ok((links, estimated, page.next))
            };
            let (links, estimated, resume_at) = self.worker.tools.metadata.read(read).await?;
            next = resume_at;
            let mut count = links.len() as u64;
            if count > 0 && !run.is_dry {
                let _step = self.worker.step(run, links.len()).await?;
                let condemn = Action::ForceCondemn(ForceCondemn { links, before_ms });
                if let Outcome::Condemned(condemned) = self.worker.propose(condemn).await? {
                    count = condemned.links;
                }
            }
            progress.count(|counts| {
                counts.links += count;
                counts.objects += estimated.len() as u64;
                counts.bytes += estimated.iter().map(|blob| blob.size).sum::<u64>();
            });
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
