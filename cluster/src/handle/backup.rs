//! Backs up the metadata, and restores a cluster from a backup.
//!
//! A backup is a snapshot with a header, taken from a cluster with a quorum or from a stopped
//! surviving node. A restore creates the data directory of a new node that is the cluster's only
//! member. The former members are removed, and nothing is deleted from the object store until it
//! has been compared with the metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use futures::{Stream, StreamExt, stream};
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{RaftLogReader, Snapshot, StoredMembership};
use roadstead_proto::rpc::admin::backup_piece::Piece;
use roadstead_proto::rpc::admin::{BackupHead, BackupPiece};
use roadstead_proto::rpc::state::Settings;
use tokio::task::spawn_blocking;

use super::{Metadata, SCRATCH, SENDING, Stores, open_error};
use crate::clock::unix_ms;
use crate::consensus::{Applied, Membership, Peer, SnapshotMeta, Vote, vote_of};
use crate::error::{Error, OpenError};
use crate::identity::{FORMAT, Identity};
use crate::metadata::state::read;
use crate::network::{TempSnapshot, received, sent};
use crate::store::log::LogStore;
use crate::store::machine::StateMachine;
use crate::store::state::set_position_in;

/// The backup format. It equals the data directory format, because both store the state the same
/// way.
pub const BACKUP_FORMAT: u64 = FORMAT;

/// The target of a restore.
#[derive(Debug)]
pub struct Restore<'a> {
    /// The data directory to create. It must not exist.
    pub datadir: &'a Path,
    /// The node's `cluster.advertise`. Empty for a standalone node.
    pub address: String,
}

impl Metadata {
    /// Streams a copy of the current state, including every write acknowledged before this call: a
    /// header followed by snapshot chunks. Later writes do not affect the copy.
    ///
    /// # Errors
    /// As [`Self::read`], and [`Error::Fault`] if the copy is damaged or cannot be written.
    pub async fn backup(
        &self,
    ) -> Result<impl Stream<Item = BackupPiece> + Send + 'static + use<>, Error> {
        let settings = self.settings().await?;
        let kept = TempSnapshot::below(&self.shared.datadir.join(SENDING));
        let state = self.state.clone();
        let taken = spawn_blocking(move || {
            let applied = state.verified_checkpoint(&kept.prepare()?)?;
            Ok::<_, io::Error>((kept, applied))
        });
        let failed = |error: io::Error| Error::Fault(crate::metadata::Fault::Read(error.into()));
        let taken = taken
            .await
            .map_err(|error| failed(io::Error::other(error)))?;
        let (kept, applied) = taken.map_err(failed)?;
        Ok(pieces(&self.shared.local.name, settings, &applied, kept))
    }
}

pub(super) fn pieces(
    name: &str,
    settings: Settings,
    applied: &Applied,
    kept: TempSnapshot,
) -> impl Stream<Item = BackupPiece> + Send + 'static + use<> {
    let reading_delay_ms = read::reading_delay_ms(&settings).unwrap_or_default();
    let head = BackupHead {
        format: BACKUP_FORMAT,
        name: name.to_owned(),
        cluster_id: settings.cluster_id,
        incarnation: settings.incarnation,
        feature_level: settings.feature_level,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        taken_at_unix_ms: unix_ms(),
        index: applied.0.map_or(0, |log_id| log_id.index),
        reading_delay_ms,
    };
    let pieces = sent(applied, kept).map(Piece::Snapshot);
    let pieces = stream::iter([Piece::Head(head)]).chain(pieces);
    pieces.map(|piece| BackupPiece { piece: Some(piece) })
}

/// Backs up a stopped node after the cluster has lost its quorum. The backup contains the node's
/// state and all later log entries. Without a quorum it is unknown whether those were committed,
/// and they may include acknowledged writes.
///
/// The data directory stays locked until the stream is dropped. A node can then start from it as
/// before.
///
/// # Errors
/// [`OpenError`], also if the node is running.
pub async fn salvage(
    datadir: &Path,
    name: &str,
    feature_level_max: u64,
) -> Result<impl Stream<Item = BackupPiece> + Send + 'static + use<>, OpenError> {
    let unsalvageable = |reason: String| OpenError::Unsalvageable {
        path: datadir.to_owned(),
        reason,
    };
    if Metadata::is_fresh(datadir) {
        return Err(unsalvageable(
            "the directory contains no metadata".to_owned(),
        ));
    }
    let failed = |error: io::Error| open_error(datadir.to_owned(), error);
    let identity = Identity::open(datadir)?;
    let Stores {
        log, mut machine, ..
    } = Stores::open(datadir)?;
    let supported = machine.set_feature_level_max(feature_level_max);
    supported.map_err(|error| unsalvageable(error.to_string()))?;
    let scratch = datadir.join(SCRATCH);
    let kept = TempSnapshot::below(&datadir.join(SENDING));
    crate::store::directory::remove(&scratch).map_err(failed)?;
    let copied = apply_all(log, machine, &scratch, &kept, feature_level_max).await;
    crate::store::directory::remove(&scratch).map_err(failed)?;
    let (settings, applied) = copied.map_err(failed)?;
    let pieces = pieces(name, settings, &applied, kept);
    Ok(pieces.inspect(move |_piece| _ = &identity))
}

/// Copies the state and applies all remaining log entries to the copy.
async fn apply_all(
    mut log: LogStore,
    mut machine: StateMachine,
    scratch: &Path,
    kept: &TempSnapshot,
    feature_level_max: u64,
) -> io::Result<(Settings, Applied)> {
    let present = TempSnapshot::below(scratch);
    let applied = machine.state().checkpoint(&present.prepare()?)?;
    let mut base = Snapshot {
        meta: SnapshotMeta {
            last_log_id: applied.0,
            last_membership: applied.1,
        },
        snapshot: present.directory(),
    };
    // As at startup: a crash may have lost recent state, and the log continues from the latest
    // snapshot.
    if let Some(newest) = machine.get_current_snapshot().await?
        && newest.meta.last_log_id > base.meta.last_log_id
    {
        base = newest;
    }
    let mut copy = StateMachine::open(&scratch.join("copy"))?;
    copy.install_snapshot(&base.meta, base.snapshot).await?;
    copy.set_feature_level_max(feature_level_max)?;
    let mut next = base.meta.last_log_id.map_or(0, |last| last.index + 1);
    loop {
        let entries = log.limited_get_log_entries(next, u64::MAX).await?;
        let Some(last) = entries.last() else { break };
        next = last.log_id.index + 1;
        let entries = entries.into_iter().map(|entry| Ok((entry, None)));
        copy.apply(stream::iter(entries)).await?;
    }
    let applied = copy.state().verified_checkpoint(&kept.prepare()?)?;
    let settings = copy.state().view(|view| read::settings(view));
    let settings = settings.map_err(io::Error::other)?.unwrap_or_default();
    Ok((settings, applied))
}

/// Creates a data directory from the chunks that follow a backup's header. The directory belongs to
/// a new node that is the cluster's only member. The first command proposed after opening it must
/// be `RestoreCluster`.
///
/// # Errors
/// [`OpenError`]. The directory must then not be used.
pub async fn restore(
    restore: &Restore<'_>,
    pieces: impl Stream<Item = io::Result<BackupPiece>> + Send + Unpin,
) -> Result<(), OpenError> {
    let datadir = restore.datadir;
    let failed = |error: io::Error| open_error(datadir.to_owned(), error);
    let mut identity = Identity::open(datadir)?;
    let (applied, kept) = received(&datadir.join(SENDING), pieces)
        .await
        .map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::Other => {
                OpenError::Backup(error.to_string())
            }
            _ => failed(error),
        })?;
    let empty = || OpenError::Backup("it contains no metadata".to_owned());
    let last = applied.0.ok_or_else(empty)?;
    let mut machine = StateMachine::open(datadir).map_err(failed)?;
    let database = kept.directory().database();
    let node = next_node(datadir, &database).await.map_err(failed)?;
    let peer = Peer {
        instance: identity.instance.to_string(),
        address: restore.address.clone(),
    };
    let nodes = BTreeMap::from([(node, peer)]);
    let voters = vec![BTreeSet::from([node])];
    let membership = Membership::new(voters, nodes);
    let membership = membership.map_err(|error| failed(io::Error::other(error)))?;
    let applied = (Some(last), StoredMembership::new(Some(last), membership));
    set_position_in(&database, &applied).map_err(failed)?;
    let meta = SnapshotMeta {
        last_log_id: applied.0,
        last_membership: applied.1,
    };
    let installed = machine.install_snapshot(&meta, kept.directory()).await;
    installed.map_err(failed)?;
    let mut log = LogStore::open(&datadir.join("log")).map_err(failed)?;
    let vote: Vote = vote_of(&roadstead_proto::rpc::raft::Vote {
        term: last.leader_id.term,
        node,
        is_committed: false,
    });
    log.save_vote(&vote).await.map_err(failed)?;
    log.purge(last).await.map_err(failed)?;
    identity.set_node(node)
}

/// Returns a node ID that no member in the backup has ever had.
async fn next_node(datadir: &Path, database: &Path) -> io::Result<u64> {
    let (scratch, database) = (datadir.join(SCRATCH), database.to_owned());
    let found = spawn_blocking(move || {
        crate::store::directory::remove(&scratch)?;
        let state = crate::store::state::StateStore::open(&scratch)?;
        state.install(&database)?;
        let members = state.view(|view| read::members(view));
        drop(state);
        crate::store::directory::remove(&scratch)?;
        let members = members.map_err(io::Error::other)?;
        Ok(members.last().map_or(0, |(node, _)| *node) + 1)
    });
    found.await.map_err(io::Error::other)?
}
