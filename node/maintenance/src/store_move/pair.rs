//! The two stores of a node that has `storage.next`, and which of them it uses.

use roadstead_cluster::boxed;
use std::sync::{Arc, Mutex, OnceLock};

use roadstead_base::error::with_causes;
use roadstead_base::integrity::marker::marker_of;
use roadstead_base::integrity::store;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::metadata::upkeep::store_move;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Metadata, read};
use roadstead_config::Driver;
use roadstead_proto::rpc::state::StoreMove;
use roadstead_proto::rpc::state::store_move::Phase;
use roadstead_storage::{BlobStore, Deferred, Result};
use tokio::sync::{OnceCell, RwLock};
use tokio::time::sleep;

use super::label::{Side, timely, unavailable};
use super::limits::TARGET_CHECK_INTERVAL;

const NEXT: &str = "storage.next";

/// Which stores are in use.
#[derive(Clone, Debug)]
pub(crate) enum Mode {
    /// Only the main driver.
    Main,
    /// Both, because a move is copying.
    Spread(StoreMove),
    /// Only `storage.next`.
    Moved(StoreMove),
}

/// A store that consists of the main driver, as the source of a move, and `storage.next`.
#[derive(Debug)]
pub struct Pair {
    source: Arc<dyn BlobStore>,
    target: Arc<dyn BlobStore>,
    pub(crate) next: Driver,
    /// Beneath `target`, so that the node can start while that store is down.
    deferred: Arc<Deferred>,
    opened: OnceCell<()>,
    /// Unset during a restore, which looks for every object in both stores.
    metadata: OnceLock<Metadata>,
    /// An earlier move that ended in the main driver.
    pub(crate) settled: OnceLock<u64>,
    /// Why the last check of the new store failed.
    target_error: Mutex<Option<String>>,
    /// The move whose archive is known to be in the target. Writes to the archive share the lock.
    pub(super) handed_over: RwLock<u64>,
}

impl Pair {
    /// `decorate` wraps the new store, for example to measure it.
    pub fn new(
        source: Arc<dyn BlobStore>,
        next: Driver,
        decorate: impl FnOnce(Arc<dyn BlobStore>) -> Arc<dyn BlobStore>,
    ) -> Self {
        let deferred = Arc::new(Deferred::new(next.name()));
        Self {
            source,
            target: decorate(Arc::<Deferred>::clone(&deferred)),
            next,
            deferred,
            opened: OnceCell::new(),
            metadata: OnceLock::new(),
            settled: OnceLock::new(),
            target_error: Mutex::default(),
            handed_over: RwLock::default(),
        }
    }

    /// Routes by `metadata` from now on.
    pub(crate) fn attach(&self, metadata: &Metadata) {
        self.metadata.get_or_init(|| metadata.clone());
    }

    pub(crate) fn metadata(&self) -> Option<&Metadata> {
        self.metadata.get()
    }

    pub(super) fn side(&self, side: Side) -> &Arc<dyn BlobStore> {
        match side {
            Side::Source => &self.source,
            Side::Target => &self.target,
        }
    }

    /// Opens the new store unless it is open. Must run on the runtime of the drivers.
    pub(super) async fn open_target(&self) -> Result<&Arc<dyn BlobStore>> {
        let open = || async {
            let opened = Box::pin(store::open(self.next.clone())).await?;
            self.deferred.connect(opened);
            Ok(())
        };
        timely(self.opened.get_or_try_init(open)).await?;
        Ok(&self.target)
    }

    /// Runs a query on this node's metadata. Returns `None` during a restore.
    pub(crate) fn query<T>(
        &self,
        query: impl FnOnce(&dyn View) -> Result<T, Fault>,
    ) -> Result<Option<T>> {
        let found = self.metadata().map(|metadata| metadata.read_local(query));
        found
            .transpose()
            .map_err(|error| unavailable("metadata", error))
    }

    /// Waits until this node has applied every acknowledged command.
    pub(super) async fn catch_up(&self) -> Result<()> {
        match self.metadata() {
            Some(metadata) => metadata.read(|_| Ok(())).await,
            None => Ok(()),
        }
        .map_err(|error| unavailable("metadata", error))
    }

    pub(super) fn mode_in(&self, view: &dyn View) -> Result<Mode, Fault> {
        let current = store_move::state(view)?.filter(|it| self.settled.get() != Some(&it.id));
        Ok(match current {
            Some(current) if current.phase() == Phase::Copying => Mode::Spread(current),
            Some(current) if !current.is_returning => Mode::Moved(current),
            _ => Mode::Main,
        })
    }

    pub(crate) fn mode(&self) -> Result<Mode> {
        let mode = self.query(|view| self.mode_in(view))?;
        Ok(mode.unwrap_or_else(|| Mode::Spread(StoreMove::default())))
    }

    /// Returns whether new uploads go to `storage.next`.
    pub fn uploads_to_next(&self) -> bool {
        match self.mode() {
            Ok(Mode::Spread(current) | Mode::Moved(current)) => !current.is_returning,
            Ok(Mode::Main) | Err(_) => false,
        }
    }

    /// Returns whether the registry is moving away from the store at `location`.
    pub fn is_leaving(&self, location: &str) -> bool {
        match self.mode() {
            Ok(Mode::Spread(current) | Mode::Moved(current)) => {
                !current.is_returning && current.source == location
            }
            Ok(Mode::Main) | Err(_) => false,
        }
    }

    /// Checks that the new store has this cluster's marker. An unmounted store appears empty, and
    /// would otherwise take uploads and report objects as missing.
    #[boxed]
    pub async fn check_target(&self) -> Result<()> {
        let Some(settings) = self.query(|view| read::settings(view))? else {
            return Ok(());
        };
        let own = settings.as_ref().and_then(marker_of);
        let checked = match timely(self.target.read_marker()).await {
            Ok(Some(found)) if Some(found) == own => Ok(()),
            Ok(Some(found)) => Err(unavailable(
                NEXT,
                format!(
                    "it now belongs to cluster {} (incarnation {})",
                    found.cluster_id, found.incarnation
                ),
            )),
            Ok(None) => Err(unavailable(
                NEXT,
                "its marker is missing; the store was unmounted, emptied or swapped",
            )),
            // Only `Unavailable` keeps callers from treating the failure as damage to an object.
            Err(error) => Err(unavailable(NEXT, error)),
        };
        self.note(&checked);
        checked
    }

    /// Returns whether the last check of the new store failed.
    pub(super) fn is_target_failing(&self) -> bool {
        lock(&self.target_error).is_some()
    }

    /// Returns why pushes to `storage.next` fail, unless the marker check covers that store.
    pub fn upload_error(&self) -> Option<String> {
        let error = lock(&self.target_error).clone()?;
        matches!(self.mode(), Ok(Mode::Spread(current)) if !current.is_returning).then_some(error)
    }

    fn note(&self, checked: &Result<()>) {
        let error = checked.as_ref().err().map(|error| with_causes(error));
        let previous = std::mem::replace(&mut *lock(&self.target_error), error.clone());
        match (previous, error) {
            (None, Some(error)) => tracing::warn!(error, "cannot use the new store of the move"),
            (Some(_), None) => tracing::info!("new store of the move recovered"),
            _ => {}
        }
    }

    /// Keeps opening and checking the new store while a move uses it.
    #[boxed]
    pub async fn watch(self: Arc<Self>) {
        loop {
            if !matches!(self.mode(), Ok(Mode::Main)) {
                match self.open_target().await {
                    // The check logs its result.
                    Ok(_) => drop(self.check_target().await),
                    Err(error) => self.note(&Err(unavailable(NEXT, error))),
                }
            }
            sleep(TARGET_CHECK_INTERVAL).await;
        }
    }
}
