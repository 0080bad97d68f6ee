//! Brings a backup up to date by applying archived log entries to it.

use crate::boxed;
use std::io;
use std::path::{Path, PathBuf};

use futures::{Stream, stream};
use openraft::storage::RaftStateMachine;
use roadstead_proto::rpc::admin::BackupPiece;
use roadstead_proto::rpc::raft;
use roadstead_proto::rpc::state::Settings;

use super::{Metadata, SCRATCH, SENDING, backup};
use crate::consensus::{SnapshotMeta, entry_of};
use crate::metadata::recovery::carry::Amendment;
use crate::metadata::state::read;
use crate::metadata::{Fault, View};
use crate::network::{TempSnapshot, received};
use crate::store::machine::StateMachine;

/// A state machine that runs without Raft, in a directory that the caller removes.
#[derive(Debug)]
pub struct Replay {
    directory: PathBuf,
    machine: StateMachine,
    index: u64,
}

impl Metadata {
    /// A directory for the replays of a running node. It may not exist, and every start removes it.
    pub fn scratch_directory(&self) -> PathBuf {
        self.shared.datadir.join(SCRATCH)
    }
}

impl Replay {
    /// Loads the pieces that follow a backup's header.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if the backup is damaged; otherwise a local failure.
    pub async fn open(
        directory: &Path,
        pieces: impl Stream<Item = io::Result<BackupPiece>> + Send + Unpin,
        feature_level_max: u64,
    ) -> io::Result<Self> {
        let received = received(&directory.join(SENDING), pieces).await;
        let (applied, kept) = received.map_err(|error| match error.kind() {
            io::ErrorKind::Other => io::Error::new(io::ErrorKind::InvalidData, error),
            _ => error,
        })?;
        let meta = SnapshotMeta {
            last_log_id: applied.0,
            last_membership: applied.1,
        };
        let mut machine = StateMachine::open(directory)?;
        machine.install_snapshot(&meta, kept.directory()).await?;
        machine.set_feature_level_max(feature_level_max)?;
        Ok(Self {
            directory: directory.to_owned(),
            machine,
            index: meta.last_log_id.map_or(0, |last| last.index),
        })
    }

    /// The last applied entry.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Applies the entries that directly follow [`Self::index`].
    ///
    /// # Errors
    /// If an entry is out of order or unsupported. The state must then be discarded.
    #[boxed]
    pub async fn apply(&mut self, entries: Vec<raft::Entry>) -> io::Result<()> {
        let mut batch = Vec::with_capacity(entries.len());
        for entry in entries {
            let entry = entry_of(entry)?;
            self.index += 1;
            if entry.log_id.index != self.index {
                let reason = format!(
                    "found entry {}, expected {}",
                    entry.log_id.index, self.index
                );
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }
            batch.push(Ok((entry, None)));
        }
        self.machine.apply(stream::iter(batch)).await
    }

    /// The cluster's settings at [`Self::index`].
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn settings(&self) -> io::Result<Settings> {
        Ok(self.read(|view| read::settings(view))?.unwrap_or_default())
    }

    /// Reads the state at [`Self::index`].
    ///
    /// # Errors
    /// If `query` fails.
    pub fn read<T>(&self, query: impl FnOnce(&dyn View) -> Result<T, Fault>) -> io::Result<T> {
        self.machine.state().view(query).map_err(io::Error::other)
    }

    /// Changes the state outside the log. It must then become the start of a new incarnation.
    ///
    /// # Errors
    /// If `change` fails, or the state cannot be written.
    pub fn amend<T>(
        &self,
        change: impl FnOnce(&mut Amendment<'_>) -> Result<T, Fault>,
    ) -> io::Result<T> {
        let (result, changes) = self.read(|view| {
            let mut amendment = Amendment::new(view, crate::unix_ms())?;
            Ok((change(&mut amendment)?, amendment.into_changes()))
        })?;
        let state = self.machine.state();
        state.write(changes, &state.applied()?)?;
        Ok(result)
    }

    /// The state as a backup, header included.
    ///
    /// # Errors
    /// If the directory cannot be written.
    pub fn into_backup(self) -> io::Result<impl Stream<Item = BackupPiece> + Send + 'static> {
        let kept = TempSnapshot::below(&self.directory.join(SENDING));
        let applied = self.machine.state().checkpoint(&kept.prepare()?)?;
        Ok(backup::pieces("", self.settings()?, &applied, kept))
    }
}
