//! Adapts the pure `apply` function to openraft's state machine interface.
//!
//! Entries are applied in order within one transaction. The changes and the log position are
//! written to the database in one batch, and only then do the proposers receive their responses.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use futures::{FutureExt, Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder, StoredMembership};
use prost::Message;
use roadstead_crash::{Point, mistake, point};
use roadstead_proto::rpc::metadata::Response;
use roadstead_proto::rpc::state::Settings;
use tokio::task::spawn_blocking;

use super::snapshot::{SnapshotDirectory, SnapshotOf, Snapshots};
use super::state::StateStore;
use super::transfers::Transfers;
use crate::clock::unix_ms;
use crate::consensus::{Applied, Entry, LogId, Proposal, SnapshotMeta, TypeConfig};
use crate::limits::{BATCH_BYTES_MAX, BATCH_ENTRIES_MAX};
use crate::metadata::state::transaction::Changes;
use crate::metadata::state::{keys, read};
use crate::metadata::{Fault, Transaction, View, apply};
use crate::statistics::Recorder;

/// The state machine that openraft drives.
#[derive(Debug)]
pub(crate) struct StateMachine {
    state: StateStore,
    snapshots: Snapshots,
    applied: Applied,
    // The highest feature level that this node can apply.
    feature_level_max: u64,
    transfers: Arc<Transfers>,
    recorder: Arc<Recorder>,
}

/// Builds a snapshot while entries continue to be applied. The snapshot has the position of its
/// checkpoint, which may be later than when openraft requested it.
#[derive(Debug, Clone)]
pub(crate) struct Builder {
    state: StateStore,
    snapshots: Snapshots,
}

impl Builder {
    fn build(&self) -> io::Result<SnapshotOf> {
        self.snapshots
            .create(|target| self.state.checkpoint(target))
    }
}

/// An entry, with its responder if a proposer is waiting.
pub(super) type Waiting = (Entry, Option<ApplyResponder<TypeConfig>>);

impl StateMachine {
    /// Opens the state and the snapshots in `directory`.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let state = StateStore::open(&directory.join("state"))?;
        let snapshots = Snapshots::open(&directory.join("snapshots"))?;
        let snapshot = snapshots.newest().map(|newest| newest.snapshot.database());
        state.recheck_damage(snapshot.as_deref())?;
        let applied = state.applied()?;
        Ok(Self {
            state,
            snapshots,
            applied,
            feature_level_max: u64::MAX,
            transfers: Arc::default(),
            recorder: Arc::default(),
        })
    }

    /// Refuses to apply entries above this feature level. They may have a different meaning, and
    /// their rows may contain fields that this version would drop.
    ///
    /// # Errors
    /// If the state is already at a higher level.
    pub(crate) fn set_feature_level_max(&mut self, level: u64) -> io::Result<()> {
        self.feature_level_max = level;
        self.check_feature_level()
    }

    /// Defers snapshots while one of these transfers is in progress.
    pub(crate) fn set_transfers(&mut self, transfers: Arc<Transfers>) {
        self.transfers = transfers;
    }

    /// Reports the duration of each batch to this recorder.
    pub(crate) fn set_recorder(&mut self, recorder: Arc<Recorder>) {
        self.recorder = recorder;
    }

    fn check_feature_level(&self) -> io::Result<()> {
        let settings = self.state.view(|view| read::settings(view));
        let settings = settings.map_err(io::Error::other)?.unwrap_or_default();
        self.allow(&settings)
    }

    fn allow(&self, settings: &Settings) -> io::Result<()> {
        let (level, max) = (settings.feature_level, self.feature_level_max);
        if level > max {
            return Err(io::Error::other(format!(
                "the cluster is at feature level {level}, but this node supports only level \
                 {max}; upgrade roadstead, or raise `cluster.featurelevel` if it is set"
            )));
        }
        Ok(())
    }

    /// Returns the state store, for readers.
    pub(crate) fn state(&self) -> StateStore {
        self.state.clone()
    }

    fn builder(&self) -> Builder {
        Builder {
            state: self.state.clone(),
            snapshots: self.snapshots.clone(),
        }
    }

    /// Takes a snapshot if the log, which ends at `end`, is behind the state.
    ///
    /// A follower may apply entries that a quorum has synced before it has synced them itself. A
    /// power failure can then keep the state and lose the end of the log. openraft restarts after
    /// the state with an empty log, which would leave a gap after the previous snapshot.
    pub(crate) fn snapshot_if_log_is_behind(&self, end: Option<LogId>) -> io::Result<()> {
        if end < self.applied.0 {
            self.builder().build()?;
        }
        Ok(())
    }

    /// Applies and writes a batch, then responds to its proposers.
    fn apply_batch(&mut self, batch: Vec<Waiting>) -> io::Result<()> {
        point(Point::Apply);
        let (started, mut applied) = (Instant::now(), self.applied.clone());
        let (changes, responses) = self
            .state
            .latest(|view| {
                let mut transaction = Transaction::new(view);
                let mut responses = Vec::with_capacity(batch.len());
                for (entry, responder) in batch {
                    let response = apply_entry(&mut transaction, &mut applied, entry)?;
                    responses.push((responder, response));
                }
                Ok::<(Changes, Vec<_>), Fault>((transaction.into_changes(), responses))
            })
            .map_err(io::Error::other)?;
        let settings = keys::settings();
        let settings = changes.get(&(settings.table(), settings.bytes().to_vec()));
        if let Some(Some(row)) = settings {
            self.allow(&Settings::decode(row.as_slice()).map_err(io::Error::other)?)?;
        }
        point(Point::ApplyWrite);
        self.state.write(changes, &applied)?;
        point(Point::Applied);
        if let Some(observer) = self.recorder.observer.get() {
            observer.apply(started.elapsed());
        }
        self.applied = applied;
        for (responder, response) in responses {
            if let Some(responder) = responder {
                responder.send(response);
            }
        }
        Ok(())
    }
}

/// Collects `first` and the entries that are ready after it, up to the batch limits.
pub(super) fn batch(
    first: Waiting,
    entries: &mut (impl Stream<Item = io::Result<Waiting>> + Unpin),
) -> io::Result<Vec<Waiting>> {
    let mut bytes = 0;
    let mut batch = Vec::new();
    let mut next = Some(first);
    while let Some(entry) = next {
        if let EntryPayload::Normal(Proposal(command)) = &entry.0.payload {
            bytes += command.encoded_len();
        }
        batch.push(entry);
        if batch.len() >= BATCH_ENTRIES_MAX || bytes >= BATCH_BYTES_MAX {
            break;
        }
        // Take only entries that are ready. Never wait for a fuller batch.
        next = entries.next().now_or_never().flatten().transpose()?;
    }
    Ok(batch)
}

fn apply_entry(
    transaction: &mut Transaction<'_, dyn View + '_>,
    applied: &mut Applied,
    entry: Entry,
) -> Result<Response, Fault> {
    applied.0 = Some(entry.log_id);
    match entry.payload {
        EntryPayload::Blank => Ok(Response::default()),
        EntryPayload::Normal(Proposal(mut command)) => {
            if mistake("applies-at-its-own-time") {
                Arc::make_mut(&mut command).now_ms += unix_ms() % 100;
            }
            apply(transaction, &command)
        }
        EntryPayload::Membership(membership) => {
            applied.1 = StoredMembership::new(Some(entry.log_id), membership);
            Ok(Response::default())
        }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotDirectory;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<Applied> {
        Ok(self.applied.clone())
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        while let Some(first) = entries.next().await {
            let batch = batch(first?, &mut entries)?;
            self.apply_batch(batch)?;
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        (force || !self.transfers.defer_snapshots()).then(|| self.builder())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.builder()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotDirectory,
    ) -> io::Result<()> {
        let (state, snapshots) = (self.state.clone(), self.snapshots.clone());
        let applied = (meta.last_log_id, meta.last_membership.clone());
        let expected = applied.clone();
        spawn_blocking(move || {
            // Save the snapshot before installing it, because openraft requests it again after a
            // crash.
            let kept = snapshots.keep(&applied, &snapshot)?;
            state.install(&kept.database())
        })
        .await
        .map_err(io::Error::other)??;
        self.applied = self.state.applied()?;
        if self.applied != expected {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the snapshot's log position does not match its header",
            ));
        }
        self.check_feature_level()
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf>> {
        Ok(self.snapshots.newest())
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotDirectory;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf> {
        let builder = self.clone();
        let built = spawn_blocking(move || builder.build()).await;
        built.map_err(io::Error::other)?
    }
}
