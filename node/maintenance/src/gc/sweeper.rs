//! The sweeper: deletes objects that the metadata does not refer to.
//!
//! It lists the store, then passes a read barrier, and only then looks up the keys. An object is
//! created only after the command that records its key was applied, so a listed key without a row
//! will never have one. Every key with a row is kept: an unfinished write whether or not it has a
//! checkpoint, and a reclaimed object until the deleter removes it.
//!
//! The one exception is a *leftover*: an unfinished write that a crash left under the key of a live
//! object. A key becomes live by a commit, after its object is finished. It is never written again,
//! and either stays live or is reclaimed. An unfinished write under it is therefore unused, and if
//! the write finished after the listing, there is nothing to discard. A store that cannot
//! distinguish the write from the object's own data keeps it.
//!
//! An object without a row is also kept while a retained restore point needs it, or while it is
//! the only intact copy of a blob.

use std::collections::HashSet;
use std::sync::Arc;

use futures::{StreamExt, stream};
use roadstead_base::error::with_causes;
use roadstead_cluster::metadata::View;
use roadstead_cluster::{garbage, unix_ms};
use roadstead_proto::Digest;
use roadstead_proto::rpc::state::object::State;
use roadstead_registry::blobs::recheck;
use roadstead_storage::batch_delete::Attempt;
use roadstead_storage::{Error as StoreError, ObjectInfo, path};
use tokio::time::Instant;

use super::CollectionError;
use super::limits::{COLLECTED_PER_STEP, VERIFY_CONCURRENCY};
use super::progress::{Counts, Phase, Progress, SweepReport};
use super::remover::{Removal, RemovalResult, Remover};
use super::spares::Sizes;
use super::worker::{Run, Tools, Worker};
use crate::archive;
use crate::archive::Retained;

/// Compares a listing of the store with the metadata.
#[derive(Debug)]
pub(super) struct Sweeper {
    worker: Arc<Worker>,
    orphans: Orphans,
    remover: Remover,
}

impl Sweeper {
    pub(super) fn new(worker: Arc<Worker>) -> Self {
        Self {
            worker,
            orphans: Orphans::default(),
            remover: Remover::default(),
        }
    }

    /// Lists the whole store and deletes the orphans. This takes as long as the listing, so no
    /// other work waits for it.
    pub(super) async fn sweep(
        &mut self,
        run: Run,
        progress: &Progress,
    ) -> Result<SweepReport, CollectionError> {
        // Do not list the store if nothing may be deleted.
        self.worker.check(run).await?;
        progress.set_concurrent(Phase::Sweep, true);
        let result = self.sweep_and_report(run, progress).await;
        progress.set_concurrent(Phase::Sweep, false);
        result
    }

    /// Examines every object that uploads have written, deletes the orphans and returns a report.
    async fn sweep_and_report(
        &mut self,
        run: Run,
        progress: &Progress,
    ) -> Result<SweepReport, CollectionError> {
        let mut report = SweepReport {
            started_at_unix_ms: unix_ms(),
            ..SweepReport::default()
        };
        let started = Instant::now();
        progress.record_sweep(&report);
        let result = self.sweep_store(run, progress, &mut report, started).await;
        self.orphans = Orphans::default();
        report.duration = started.elapsed();
        let deleted = report.check();
        // An interruption, such as a lost leadership, is not a failure that an operator must fix.
        let failure = result.as_ref().err().filter(|error| !error.is_pause());
        let error = failure.or(deleted.as_ref().err());
        report.error = error.map(|error| with_causes(error));
        progress.record_sweep(&report);
        result.map(|()| report)
    }

    async fn sweep_store(
        &mut self,
        run: Run,
        progress: &Progress,
        report: &mut SweepReport,
        started: Instant,
    ) -> Result<(), CollectionError> {
        self.worker.tools.guard.recheck().await?;
        self.orphans = Orphans::default();
        let store = Arc::clone(&self.worker.tools.store);
        // Process the available entries without waiting for a full batch. The deleter may remove
        // them in the meantime.
        let listed = store.list(path::OBJECTS_PREFIX);
        let mut steps = listed.ready_chunks(COLLECTED_PER_STEP);
        let mut failed = None;
        while let Some(entries) = steps.next().await {
            let mut step = Vec::with_capacity(entries.len());
            for entry in entries {
                match entry {
                    Ok(info) if info.key.is_of_upload() => step.push(info),
                    // The registry did not write this entry.
                    Ok(_) | Err(StoreError::InvalidKey { .. }) => report.foreign += 1,
                    // An unreadable directory must not keep the others from being swept.
                    Err(error) => failed = Some(error),
                }
            }
            self.worker.check(run).await?;
            report.objects += step.len() as u64;
            self.sweep_batch(run, progress, &step, report).await?;
            report.duration = started.elapsed();
            progress.record_sweep(report);
        }
        failed.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Looks up a batch of listed entries, and removes the orphans and leftovers among them.
    pub(super) async fn sweep_batch(
        &mut self,
        run: Run,
        progress: &Progress,
        listed: &[ObjectInfo],
        report: &mut SweepReport,
    ) -> Result<(), CollectionError> {
        let Unreferenced { orphans, leftovers } = unreferenced(&self.worker.tools, listed).await?;
        let orphans = self.orphans.unretained(&self.worker.tools, orphans).await?;
        for digest in std::mem::take(&mut self.orphans.damaged) {
            if !run.is_dry {
                recheck::suspect(&self.worker.tools.guard, &digest).await;
            }
        }
        report.orphans += orphans.len() as u64;
        report.leftovers += leftovers.len() as u64;
        report.refused += self
            .remove(run, progress, &orphans, Removal::Everything)
            .await?;
        report.refused += self
            .remove(run, progress, &leftovers, Removal::Unfinished)
            .await?;
        Ok(())
    }

    /// Removes the entries, or counts them in a dry run. Progress is updated after each step, so
    /// that an interruption loses no counts. Returns the number that the store did not delete.
    async fn remove(
        &mut self,
        run: Run,
        progress: &Progress,
        found: &[&ObjectInfo],
        removal: Removal,
    ) -> Result<u64, CollectionError> {
        let Some(first) = found.first() else {
            return Ok(0);
        };
        if run.is_dry {
            progress.count(|counts| *counter(counts, removal) += found.len() as u64);
            return Ok(0);
        }
        let message = match removal {
            Removal::Everything => "deleting orphaned objects",
            Removal::Unfinished => "discarding leftover partial writes",
        };
        tracing::info!(found = found.len(), first = %first.key, "{message}");
        let mut refused = 0;
        // Use the deleter's batch size, because other workers share the rate limit and may wait
        // for this step.
        for objects in found.chunks(self.worker.deletes_per_step()) {
            let step = self.worker.step(run, objects.len()).await?;
            let keys = objects.iter().map(|info| info.key.as_str());
            let (tools, finished) = (&self.worker.tools, HashSet::new());
            let removed = self
                .remover
                .remove(tools, &step, keys, &finished, removal, Attempt::First)
                .await?;
            let deleted = removed
                .iter()
                .filter(|result| **result == RemovalResult::Removed)
                .count() as u64;
            let failures = removed.len() as u64 - deleted;
            refused += failures;
            progress.count(|counts| {
                *counter(counts, removal) += deleted;
                counts.failures += failures;
            });
        }
        Ok(refused)
    }
}

/// Returns the counter for a kind of removal.
fn counter(counts: &mut Counts, removal: Removal) -> &mut u64 {
    match removal {
        Removal::Everything => &mut counts.orphans,
        Removal::Unfinished => &mut counts.leftovers,
    }
}

/// The entries of a listing that the metadata does not refer to.
#[derive(Debug, Default)]
struct Unreferenced<'a> {
    /// Objects and unfinished writes whose key has no row.
    orphans: Vec<&'a ObjectInfo>,
    /// Unfinished writes under the key of a live object.
    leftovers: Vec<&'a ObjectInfo>,
}

/// Looks up the listed keys after a read barrier, so that every command acknowledged before this
/// call is visible.
async fn unreferenced<'a>(
    tools: &Tools,
    listed: &'a [ObjectInfo],
) -> Result<Unreferenced<'a>, roadstead_cluster::Error> {
    let query = |view: &dyn View| {
        let mut unreferenced = Unreferenced::default();
        for info in listed {
            match garbage::object(view, info.key.as_str())?.map(|row| row.state) {
                None => unreferenced.orphans.push(info),
                Some(Some(State::Live(_))) if info.unfinished => unreferenced.leftovers.push(info),
                // An upload in progress, a reclaimed object, or a state that this version does not
                // know.
                Some(_) => {}
            }
        }
        Ok(unreferenced)
    };
    let mut unreferenced = tools.metadata.read(query).await?;
    // The deleter may have removed some objects and their rows since the listing. Those are not
    // orphans.
    let sizes = unreferenced
        .orphans
        .iter()
        .map(|info| tools.store.size(&info.key));
    // Collect first: the compiler cannot prove the future `Send` if the closure is held across an
    // await.
    let sizes: Vec<_> = sizes.collect();
    let sizes = stream::iter(sizes).buffered(VERIFY_CONCURRENCY);
    let sizes: Vec<_> = sizes.collect().await;
    let exists = |(info, size): &(&ObjectInfo, _)| {
        info.unfinished || !matches!(size, Err(StoreError::NotFound { .. }))
    };
    let existing = unreferenced.orphans.into_iter().zip(sizes).filter(exists);
    unreferenced.orphans = existing.map(|(info, _)| info).collect();
    Ok(unreferenced)
}

/// Finds orphans during one listing of the store. The archive is read when the first candidate
/// appears.
#[derive(Debug, Default)]
pub(crate) struct Orphans {
    retained: Option<Retained>,
    sizes: Option<Sizes>,
    /// The blobs whose only intact copy was among the listed objects. The caller marks them.
    pub(crate) damaged: Vec<Digest>,
}

impl Orphans {
    /// Returns the listed objects that neither the metadata nor a retained restore point
    /// references.
    pub(crate) async fn among<'a>(
        &mut self,
        tools: &Tools,
        listed: &'a [ObjectInfo],
    ) -> Result<Vec<&'a ObjectInfo>, CollectionError> {
        let unreferenced = unreferenced(tools, listed).await?;
        self.unretained(tools, unreferenced.orphans).await
    }

    async fn unretained<'a>(
        &mut self,
        tools: &Tools,
        listed: Vec<&'a ObjectInfo>,
    ) -> Result<Vec<&'a ObjectInfo>, CollectionError> {
        let mut objects = Vec::new();
        for object in listed {
            let sizes = match &self.sizes {
                Some(sizes) => sizes,
                None => self.sizes.insert(Sizes::load(&tools.metadata).await?),
            };
            match Box::pin(sizes.needed_by(tools, object)).await {
                Ok(Some(digest)) => self.damaged.push(digest),
                Ok(None) => objects.push(object),
                // It may become readable again, and be the only intact copy of a blob.
                Err(CollectionError::Store(StoreError::Unreadable { .. })) => {}
                Err(error) => return Err(error),
            }
        }
        if self.retained.is_none() && !objects.is_empty() {
            let loaded = Box::pin(Retained::load(&tools.metadata, tools.store.as_ref())).await;
            self.retained = Some(loaded.map_err(|error| match error {
                archive::Error::Store(error) => CollectionError::Store(error),
                archive::Error::Metadata(error) => CollectionError::Metadata(error),
                error => CollectionError::Alarm(format!(
                    "cannot tell which objects the restore points need: {}",
                    with_causes(&error)
                )),
            })?);
        }
        if let Some(retained) = &self.retained {
            let found = objects.len();
            objects.retain(|object| !retained.contains(object.key.as_str()));
            let kept = found - objects.len();
            if kept > 0 {
                tracing::info!(kept, "keeping objects for restore points");
            }
        }
        Ok(objects)
    }
}
