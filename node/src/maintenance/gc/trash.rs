//! Expires the trash.

use roadstead_cluster::metadata::View;
use roadstead_cluster::trash;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{ExpireTrash, TrashChanged};

use super::cursor::Turn;
use super::worker::{Run, Worker};
use super::{CollectionError, Progress};
use crate::content::in_use::trashed;

impl Worker {
    /// Destroys the expired entries, and those that were removed at or before `forced_ms`. A run
    /// that no operator awaits stops after one turn. Images in use stay.
    pub(super) async fn expire_trash(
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
                .count_trash(until_ms, forced_ms.is_some(), progress)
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
        trashed::renew(metadata, &used).await?;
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

    /// Counts the entries until a time and, for a forced run, the blobs that only they keep.
    async fn count_trash(
        &self,
        until_ms: Option<u64>,
        is_forced: bool,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        let mut next = Some(Vec::new());
        while let (Some(from), Some(until_ms)) = (next, until_ms) {
            let count = |view: &dyn View| {
                let page = trash::entries(view, &from, until_ms)?;
                for entry in page.items.iter().filter(|entry| !entry.digest.is_empty()) {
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
