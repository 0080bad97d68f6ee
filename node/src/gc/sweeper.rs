//! The sweep: what lies in the store and is named by nothing.
//!
//! It lists first, then waits until everything that was acknowledged before is applied here, and
//! only then looks the keys up. No object is created before the command that names its key was
//! applied, so a key that was listed and has no row by then will never have one again. Whatever has
//! a row stays: an unfinished write whether a checkpoint names it or not, a reclaimed object until
//! its own time comes.
//!
//! One thing goes that has a row: an unfinished write under the key of a blob's object, which a
//! crash has left there. A key becomes live by a commit, after its object was finished, and then
//! nobody writes it any more; it stays live or is reclaimed. So what is unfinished there is needed
//! by nobody, and when it was finished since it was listed there is nothing to discard. A store
//! that cannot tell it from what the object is made of keeps it.
//!
//! An object without a row also stays while a retained restore point needs it.

use futures::{StreamExt, stream};
use roadstead_cluster::metadata::View;
use roadstead_cluster::{garbage, unix_ms};
use roadstead_proto::rpc::state::object::State;
use roadstead_storage::batch_delete::Attempt;
use roadstead_storage::{Error as StoreError, ObjectInfo, path};
use tokio::time::Instant;

use super::CollectionError;
use super::deleter::{Fate, Removal};
use super::limits::{COLLECTED_PER_STEP, VERIFIED_AT_ONCE};
use super::progress::{Counts, Progress, Swept};
use super::scanner::{Pass, Run, Tools};
use crate::archive::{self, Retained};
use crate::error::with_causes;

/// Looks at every object that uploads have written, and deletes those that nothing names. Returns
/// what came of it.
pub(super) async fn sweep(
    pass: &mut Pass,
    run: Run,
    progress: &Progress,
) -> Result<Swept, CollectionError> {
    let mut swept = Swept {
        started_at_unix_ms: unix_ms(),
        ..Swept::default()
    };
    let started = Instant::now();
    progress.note_sweep(&swept);
    let ended = look_at_all(pass, run, progress, &mut swept, started).await;
    pass.orphans = Orphans::default();
    swept.duration = started.elapsed();
    let deleted = swept.check();
    // A node that does not lead any more has nothing to mend.
    let ended_early = ended.as_ref().err().filter(|error| !error.is_pause());
    let error = ended_early.or(deleted.as_ref().err());
    swept.error = error.map(|error| with_causes(error));
    progress.note_sweep(&swept);
    ended.map(|()| swept)
}

async fn look_at_all(
    pass: &mut Pass,
    run: Run,
    progress: &Progress,
    swept: &mut Swept,
    started: Instant,
) -> Result<(), CollectionError> {
    pass.tools.guard.look().await?;
    pass.orphans = Orphans::default();
    let store = std::sync::Arc::clone(&pass.tools.store);
    // What was listed does not wait for the store to list more: it may be gone in its turn by then.
    let listed = store.list(path::OBJECTS_PREFIX);
    let mut steps = listed.ready_chunks(COLLECTED_PER_STEP);
    let mut failed = None;
    while let Some(entries) = steps.next().await {
        let mut step = Vec::with_capacity(entries.len());
        for entry in entries {
            match entry {
                Ok(info) if info.key.is_of_upload() => step.push(info),
                // Somebody else's, whatever it is.
                Ok(_) | Err(StoreError::InvalidKey { .. }) => swept.foreign += 1,
                // A folder that cannot be read keeps none of the others from being swept.
                Err(error) => failed = Some(error),
            }
        }
        pass.check(run).await?;
        swept.objects += step.len() as u64;
        look_up(pass, run, progress, &step, swept).await?;
        swept.duration = started.elapsed();
        progress.note_sweep(swept);
    }
    failed.map_or(Ok(()), |error| Err(error.into()))
}

/// Looks up what was listed before, and removes of it what nothing names.
pub(super) async fn look_up(
    pass: &mut Pass,
    run: Run,
    progress: &Progress,
    listed: &[ObjectInfo],
    swept: &mut Swept,
) -> Result<(), CollectionError> {
    let Unnamed { orphans, leftovers } = unnamed(&pass.tools, listed).await?;
    let orphans = pass.orphans.unretained(&pass.tools, orphans).await?;
    swept.orphans += orphans.len() as u64;
    swept.leftovers += leftovers.len() as u64;
    swept.refused += remove(pass, run, progress, &orphans, Removal::Everything).await?;
    swept.refused += remove(pass, run, progress, &leftovers, Removal::Unfinished).await?;
    Ok(())
}

/// Removes what was found, or counts what would be. Each step counts when it is done, so that what
/// is gone is counted when the next one is not taken. Returns how many the store refused to delete.
async fn remove(
    pass: &mut Pass,
    run: Run,
    progress: &Progress,
    found: &[&ObjectInfo],
    removal: Removal,
) -> Result<u64, CollectionError> {
    let Some(first) = found.first() else {
        return Ok(0);
    };
    if run.is_dry {
        progress.count(|counts| *of(counts, removal) += found.len() as u64);
        return Ok(0);
    }
    let what = match removal {
        Removal::Everything => "deleting orphaned objects",
        Removal::Unfinished => "discarding leftover partial writes",
    };
    tracing::info!(found = found.len(), first = %first.key, "{what}");
    let mut refused = 0;
    // No more at once than other steps take, which may have to wait for it.
    for objects in found.chunks(pass.deletes_per_step()) {
        let step = pass.step(run, objects.len()).await?;
        let keys = objects.iter().map(|info| info.key.as_str());
        let removed = pass.remove(&step, keys, removal, Attempt::First).await?;
        let gone = removed.iter().filter(|fate| **fate == Fate::Gone).count() as u64;
        let stayed = removed.len() as u64 - gone;
        refused += stayed;
        progress.count(|counts| {
            *of(counts, removal) += gone;
            counts.failures += stayed;
        });
    }
    Ok(refused)
}

/// Where what was removed is counted.
fn of(counts: &mut Counts, removal: Removal) -> &mut u64 {
    match removal {
        Removal::Everything => &mut counts.orphans,
        Removal::Unfinished => &mut counts.leftovers,
    }
}

/// What of a listing nothing names.
#[derive(Debug, Default)]
struct Unnamed<'a> {
    /// Objects and unfinished writes whose key has no row.
    orphans: Vec<&'a ObjectInfo>,
    /// Unfinished writes whose key is that of a blob's object.
    leftovers: Vec<&'a ObjectInfo>,
}

/// Looks the listed keys up in a state that holds all that was acknowledged before this call.
async fn unnamed<'a>(
    tools: &Tools,
    listed: &'a [ObjectInfo],
) -> Result<Unnamed<'a>, roadstead_cluster::Error> {
    let look = |view: &dyn View| {
        let mut unnamed = Unnamed::default();
        for info in listed {
            match garbage::object(view, info.key.as_str())?.map(|row| row.state) {
                None => unnamed.orphans.push(info),
                Some(Some(State::Live(_))) if info.unfinished => unnamed.leftovers.push(info),
                // An upload under way, reclaimed and waiting, or of a kind that is not known here.
                Some(_) => {}
            }
        }
        Ok(unnamed)
    };
    let mut unnamed = tools.metadata.read(look).await?;
    // Since they were listed the collector may have deleted and forgotten some in their turn.
    let sizes = unnamed
        .orphans
        .iter()
        .map(|info| tools.store.size(&info.key));
    // The compiler does not see that the closure may be held while others work.
    let sizes: Vec<_> = sizes.collect();
    let sizes = stream::iter(sizes).buffered(VERIFIED_AT_ONCE);
    let sizes: Vec<_> = sizes.collect().await;
    let is_there = |(info, size): &(&ObjectInfo, _)| {
        info.unfinished || !matches!(size, Err(StoreError::NotFound { .. }))
    };
    let looked = unnamed.orphans.into_iter().zip(sizes).filter(is_there);
    unnamed.orphans = looked.map(|(info, _)| info).collect();
    Ok(unnamed)
}

/// Finds orphans during one listing of the store. It reads the archive when it meets the first one.
#[derive(Debug, Default)]
pub(crate) struct Orphans {
    retained: Option<Retained>,
}

impl Orphans {
    /// The listed objects that neither the metadata nor a retained restore point references.
    pub(crate) async fn among<'a>(
        &mut self,
        tools: &Tools,
        listed: &'a [ObjectInfo],
    ) -> Result<Vec<&'a ObjectInfo>, CollectionError> {
        let unnamed = unnamed(tools, listed).await?;
        self.unretained(tools, unnamed.orphans).await
    }

    async fn unretained<'a>(
        &mut self,
        tools: &Tools,
        mut objects: Vec<&'a ObjectInfo>,
    ) -> Result<Vec<&'a ObjectInfo>, CollectionError> {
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
