//! Decides which restore points are retained, and finds the objects that they need.
//!
//! A restore or a rollback leaves a timeline behind whose blobs the current metadata does not
//! know. The last state of that timeline has a row for every object that any of its points needs
//! and that has not been deleted, so one replay for each timeline finds them all.

use std::collections::HashSet;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::{fs, io};

use roadstead_base::integrity::ownership;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::keys::{Prefix, Table};
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::{Metadata, Replay, garbage, read, unix_ms};
use roadstead_proto::rpc::state::object::State;
use roadstead_proto::rpc::state::{Object, Settings};
use roadstead_storage::{BlobStore, Marker};
use tokio::task::yield_now;
use uuid::Uuid;

use super::catalog::Catalog;
use super::layout::Base;
use super::limits::{
    CLOCK_LEAD_MS_MAX, REPLAY_SPACE_FACTOR, RETAINED_KEYS_MAX, RETAINED_ROWS_PER_STEP,
};
use super::{Error, Recovery, base_times};

/// The time before which restore points have expired. A point must be old enough by both clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Horizon {
    pub(super) unix_ms: u64,
    /// The current cluster time.
    pub(super) now_ms: u64,
    pub(super) retention_ms: u64,
}

/// Returns `None` while all restore points are kept.
pub(super) async fn horizon(metadata: &Metadata, settings: &Settings) -> Option<Horizon> {
    if settings.collection_paused || ownership::check_settings(settings).is_err() {
        return None;
    }
    // Restore points last as long as the blobs that they need.
    let retention_ms = read::reading_delay_ms(settings)?;
    let now_ms = match metadata.cluster_time().await {
        Ok(now_ms) => now_ms,
        Err(_) => metadata.read_local(|view| read::now_ms(view)).ok()?,
    };
    // An operator who verifies a restore gets a whole period to undo it. A synchronous node may be
    // verified at every start, and would then never prune.
    let is_synchronous = metadata
        .archive_status()
        .is_some_and(|status| status.is_synchronous);
    let may_be_undone =
        settings.verified_ms > 0 && now_ms < settings.verified_ms.saturating_add(retention_ms);
    (is_synchronous || !may_be_undone).then(|| Horizon {
        unix_ms: unix_ms().saturating_sub(retention_ms),
        now_ms,
        retention_ms,
    })
}

impl Catalog {
    /// The first base that a restore to `horizon` or later can need.
    pub(super) async fn base_at(
        &self,
        store: &dyn BlobStore,
        horizon: Horizon,
    ) -> Result<Option<Base>, Error> {
        // The log is read only if a base would expire.
        let by_name = last_before(&self.bases, horizon.unix_ms);
        if by_name <= self.bases.first() {
            return Ok(by_name.cloned());
        }
        let count =
            base_times::count_older(store, &self.bases, horizon.now_ms, horizon.retention_ms);
        let older = &self.bases[..Box::pin(count).await?];
        Ok(last_before(older, horizon.unix_ms).cloned())
    }
}

fn last_before(bases: &[Base], horizon_ms: u64) -> Option<&Base> {
    // A base from a clock that was behind must not expire the ones before it, and a base
    // from the far future must not keep all later ones.
    let latest_ms = unix_ms() + CLOCK_LEAD_MS_MAX;
    let plausible = bases.iter().filter(|base| base.unix_ms <= latest_ms);
    plausible
        .take_while(|base| base.unix_ms <= horizon_ms)
        .last()
}

/// The objects that retained restore points need and the current metadata does not know.
#[derive(Debug, Default)]
pub(crate) struct Retained {
    uploads: HashSet<Uuid>,
    /// Some are unknown, so every object must be kept.
    is_incomplete: bool,
}

impl Retained {
    /// Replays every retained timeline except the one that this node is writing.
    pub(crate) async fn load(metadata: &Metadata, store: &dyn BlobStore) -> Result<Self, Error> {
        match Box::pin(Self::replay(metadata, store)).await {
            // For example, a timeline from before a rollback needs a newer release. Failing would
            // block the verification that lets it expire.
            Err(Error::Io(error)) => {
                tracing::warn!(%error, "cannot read a restore point; keeping all orphans");
                Ok(Self {
                    is_incomplete: true,
                    ..Self::default()
                })
            }
            result => result,
        }
    }

    async fn replay(metadata: &Metadata, store: &dyn BlobStore) -> Result<Self, Error> {
        let mut retained = Self::default();
        let settings = metadata.settings().await?;
        if read::reading_delay_ms(&settings) == Some(0) && !settings.collection_paused {
            return Ok(retained);
        }
        let marker = Marker {
            cluster_id: Uuid::try_parse(&settings.cluster_id).map_err(io::Error::other)?,
            incarnation: settings.incarnation,
        };
        let status = metadata.archive_status();
        let is_writing = status.is_some_and(|status| status.index > 0 && status.error.is_empty());
        let catalog = Catalog::load(store, marker.cluster_id).await?;
        let oldest = match horizon(metadata, &settings).await {
            Some(horizon) => catalog.base_at(store, horizon).await?,
            None => None,
        };
        let oldest = oldest.as_ref();
        for bases in catalog.bases.chunk_by(|a, b| a.timeline == b.timeline) {
            let timeline = bases[0].timeline;
            let is_own = is_writing && catalog.newest == Some(timeline);
            if is_own || oldest.is_some_and(|oldest| timeline < oldest.timeline) {
                continue;
            }
            let scratch = scratch(&metadata.scratch_directory(), bases)?;
            let recovery = Recovery {
                store,
                marker,
                at_unix_ms: None,
                scratch: scratch.path(),
                feature_level_max: metadata.feature_level_max(),
                progress: &|_, _| {},
            };
            match Box::pin(recovery.last_state_of(bases)).await {
                Ok(state) if state.has_unreadable => retained.is_incomplete = true,
                Err(Error::Unreadable(_)) => retained.is_incomplete = true,
                Ok(state) => retained.add(&state.replay, metadata).await?,
                // Without an intact base, the timeline has no restore point.
                Err(Error::Damaged(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(retained)
    }

    /// Whether the current metadata knows every object that a restore point needs.
    pub(crate) fn is_empty(&self) -> bool {
        !self.is_incomplete && self.uploads.is_empty()
    }

    /// Whether the object must be kept.
    pub(crate) fn contains(&self, key: &str) -> bool {
        self.is_incomplete || upload_id(key).is_some_and(|id| self.uploads.contains(&id))
    }

    async fn add(&mut self, replay: &Replay, metadata: &Metadata) -> Result<(), Error> {
        let (table, mut from) = (Prefix::<Object>::whole(Table::Objects), Vec::new());
        while !self.is_incomplete {
            let rows = replay.read(|view| view.rows(&table, &from, RETAINED_ROWS_PER_STEP))?;
            let Some((last, _)) = rows.last() else { break };
            from = keys::after(last);
            metadata.read_local(|view| {
                for (key, row) in &rows {
                    let key = keys::last_part(key);
                    if !matches!(row.state, Some(State::Uploading(_)))
                        && garbage::object(view, &key)?.is_none()
                    {
                        self.uploads.extend(upload_id(&key));
                    }
                }
                Ok(())
            })?;
            self.is_incomplete = self.uploads.len() >= RETAINED_KEYS_MAX;
            yield_now().await;
        }
        Ok(())
    }
}

fn upload_id(key: &str) -> Option<Uuid> {
    Uuid::try_parse(key.rsplit('/').next()?).ok()
}

/// A directory for one replay. The disk also holds the Raft log, so it must not fill up.
fn scratch(parent: &Path, bases: &[Base]) -> io::Result<tempfile::TempDir> {
    fs::create_dir_all(parent)?;
    let size = bases.iter().map(|base| base.size).max().unwrap_or(0);
    let needed = size.saturating_mul(REPLAY_SPACE_FACTOR);
    let disk = rustix::fs::statvfs(parent)?;
    if disk.f_bavail.saturating_mul(disk.f_frsize) < needed {
        let reason = format!("{needed} bytes must be free in {}", parent.display());
        return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
    }
    let private = fs::Permissions::from_mode(0o700);
    tempfile::Builder::new()
        .permissions(private)
        .tempdir_in(parent)
}
