//! Restores a cluster from a backup or from the metadata archive: creates the data directory of its
//! first node and writes a marker with the new incarnation to the store.
//!
//! The marker is written after all other work, and the directory is renamed into place after that.
//! A restore that is interrupted earlier has changed nothing and can be repeated.

mod absent_signatures;
pub mod explicit;
mod history;
mod later;
pub mod limits;
pub mod marker;
mod objects;
pub mod offline;
pub mod preview;
mod purges;
mod recovery;
mod removals;
pub mod scratch;
mod signatures;
pub mod stateless;
pub mod takeover;

use std::fs::{self, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use roadstead_auth::authenticator::enforcement::LOGIN_REQUIRED;
use roadstead_base::error::{outcome, with_causes};
use roadstead_base::integrity::marker::StoreGuard;
use roadstead_base::integrity::{bootstrap, divergence, ownership};
use roadstead_base::runtime::limits::{LOG_ENTRIES_KEPT, SNAPSHOT_AFTER_ENTRIES};
use roadstead_cluster::conditions::Board;
use roadstead_cluster::events::RECORD_ACCESS;
use roadstead_cluster::{Metadata, OpenError, Options, Restore, create_directory};
use roadstead_config::limits::PROPOSAL_TIMEOUT;
use roadstead_config::{DataDirectory, NodeConfig};
use roadstead_maintenance::gc;
use roadstead_maintenance::verify::{Event, Report, Verifier, VerifyError, VerifyOptions};
use roadstead_proto::rpc::admin::{BackupHead, BackupPiece};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{ChangeSettings, ConfirmMarker, Refusal, RestoreCluster};
use roadstead_proto::rpc::state::AdminCall;
use roadstead_registry::audit::access;
use roadstead_replication::workers::resume;
use roadstead_storage::{BlobStore, Marker};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

use self::scratch::Scratch;

/// The reason why a restore failed.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The data directory already contains metadata.
    #[error(
        "{} already contains metadata; move it or set another `cluster.datadir`",
        .0.display()
    )]
    NotEmpty(PathBuf),
    /// The restored directory cannot be renamed to this path.
    #[error(
        "{} is a mount point or not empty ({source}); set `cluster.datadir` to a directory that \
         does not exist yet, such as a subdirectory",
        .path.display()
    )]
    InTheWay {
        /// The data directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// No data directory is configured, so the restored metadata would be lost.
    #[error("`cluster.datadir` must be set to restore a backup")]
    NoFolder,
    /// The store has no marker.
    #[error(
        "the object store has no marker; it is the wrong store, empty, or not mounted. Pass \
         `--config` with the store that the backup belongs to, or a copy of it. If only the marker was lost, run \
         `roadstead cluster repair-marker --config FILE`"
    )]
    NoMarker,
    /// The store belongs to a different cluster than the backup.
    #[error("the object store belongs to cluster {found}, but the backup belongs to {own}")]
    StoreOfAnother {
        /// The cluster that owns the store.
        found: Uuid,
        /// The cluster that the backup was taken from.
        own: String,
    },
    /// Nodes of the cluster are still writing heartbeats to the store.
    #[error(
        "nodes of the cluster are still running on this object store; stop them, or pass \
         `--take-over` to make them refuse pushes. To test a restore, use a copy of the store"
    )]
    StillAlive,
    /// Another restore is writing to this directory or to a sibling; the lock is on the parent.
    #[error(
        "another `roadstead cluster restore` is running in {}; wait for it or stop it",
        .0.display()
    )]
    Underway(PathBuf),
    /// Another restore finished first. Continuing would start two clusters from one backup.
    #[error(
        "another `roadstead cluster restore` finished first; join this node to that cluster with \
         `cluster.join`"
    )]
    Overtaken,
    /// A store operation failed.
    #[error("object store error: {0}")]
    Store(#[from] roadstead_storage::Error),
    /// The store refused to read the archive, or did not respond.
    #[error(
        "cannot read the archive, which has the later revocations ({}); correct that and restore \
         again. If the archive is lost, first move `roadstead/v1/archive` out of the store",
        with_causes(.0)
    )]
    ArchiveWithheld(roadstead_storage::Error),
    /// The backup cannot be read, or the data directory cannot be written.
    #[error("{0}")]
    Folder(#[from] OpenError),
    /// A file system operation failed.
    #[error("cannot write {}: {source}", .path.display())]
    System {
        /// The path that was being written.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// An operation on the restored metadata failed.
    #[error("cannot open the restored metadata: {0}")]
    Metadata(#[from] roadstead_cluster::Error),
    /// The restored metadata rejected a command that it should always accept.
    #[error("cannot start a new incarnation from the restored metadata ({0:?})")]
    Refused(Refusal),
    /// The blobs that the backup references could not be checked.
    #[error("{0}")]
    Verify(#[from] VerifyError),
}

async fn read_marker(store: &dyn BlobStore) -> Result<Marker, RestoreError> {
    store.read_marker().await?.ok_or(RestoreError::NoMarker)
}

/// Where the restored metadata is written.
#[derive(Debug)]
pub(crate) struct Destination {
    pub(crate) datadir: PathBuf,
    /// Set for a node without a data directory.
    scratch: Option<Scratch>,
}

impl Destination {
    pub(crate) fn of(config: &NodeConfig) -> Result<Self, RestoreError> {
        let (datadir, scratch) = match &config.cluster.data {
            DataDirectory::At(datadir) => (resolve_paths(datadir)?.0, None),
            DataDirectory::Temporary if config.archive.is_only_copy => {
                let path = std::env::temp_dir();
                let scratch =
                    Scratch::new(&path).map_err(|source| RestoreError::System { path, source })?;
                (scratch.path().join("metadata"), Some(scratch))
            }
            DataDirectory::Temporary => return Err(RestoreError::NoFolder),
        };
        match Metadata::discard_unused(&datadir) {
            Ok(()) if Metadata::is_fresh(&datadir) => Ok(Self { datadir, scratch }),
            Err(error @ OpenError::Folder { .. }) => Err(error.into()),
            _ => Err(RestoreError::NotEmpty(datadir)),
        }
    }

    /// Archives the result if the directory is temporary, so that the next start finds it.
    pub(crate) async fn finish(
        self,
        config: &NodeConfig,
        store: Arc<dyn BlobStore>,
    ) -> Result<(), RestoreError> {
        if self.scratch.is_none() {
            return Ok(());
        }
        let metadata = open_offline(config, &self.datadir).await?;
        let archived = async {
            stateless::claim(metadata.clone(), store)
                .await?
                .close(true)
                .await
        };
        let archived = archived
            .await
            .map_err(|error| roadstead_cluster::Error::Unarchived {
                reason: format!("{error}; run the restore again"),
                full: None,
            });
        metadata.close().await?;
        Ok(archived?)
    }
}

/// How a restore treats blobs that the store lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BlobCheck {
    /// Leaves them to a later verification.
    Skip,
    /// Marks them as damaged, so that the next push repairs them.
    Mark,
}

/// The settings that an explicit restore adds to the restored state.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Carried<'a> {
    is_rehearsal: bool,
    is_paused: bool,
    requires_login: bool,
    held_rules: &'a [String],
}

/// The parameters of [`install`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan<'a> {
    pub(crate) config: &'a NodeConfig,
    pub(crate) datadir: &'a Path,
    pub(crate) store: &'a Arc<dyn BlobStore>,
    /// The marker to replace.
    pub(crate) marker: Marker,
    pub(crate) takes_over: bool,
    /// Otherwise the caller replaces it.
    pub(crate) writes_marker: bool,
    pub(crate) blobs: BlobCheck,
    pub(crate) carried: Carried<'a>,
    pub(crate) events: &'a mpsc::Sender<Event>,
}

/// Creates the data directory and writes the marker. Returns the new incarnation.
pub(crate) async fn install(
    plan: &Plan<'_>,
    head: &BackupHead,
    pieces: impl Stream<Item = io::Result<BackupPiece>> + Send + Unpin,
) -> Result<u64, RestoreError> {
    let Plan {
        config,
        store,
        marker,
        takes_over,
        events,
        ..
    } = *plan;
    let (datadir, partial) = &resolve_paths(plan.datadir)?;
    let heartbeat_before = divergence::heartbeats_of(store.as_ref(), &marker).await?;
    let deadline = Instant::now() + divergence::interval().mul_f64(1.2);
    let group = config.cluster.group.as_ref();
    let system = |path: &Path| {
        let path = path.to_owned();
        move |source| RestoreError::System { path, source }
    };
    // Without the lock, concurrent restores would each mistake the other's directory for the
    // remains of an interrupted restore.
    let parent = datadir.parent().unwrap_or(datadir);
    create_directory(parent).map_err(system(parent))?;
    let locked = fs::File::open(parent).map_err(system(parent))?;
    locked.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => RestoreError::Underway(parent.to_owned()),
        TryLockError::Error(source) => system(parent)(source),
    })?;
    match fs::remove_dir_all(partial) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(system(partial)(error));
        }
        _ => {}
    }
    // The directory is renamed into place at the end, so detect now anything that would prevent
    // that.
    match fs::remove_dir(datadir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(RestoreError::InTheWay {
                path: datadir.clone(),
                source: error,
            });
        }
        _ => {}
    }
    let address = group.map(|group| group.advertise.to_string());
    let restored = Restore {
        datadir: partial,
        address: address.unwrap_or_default(),
    };
    roadstead_cluster::restore(&restored, pieces).await?;
    let metadata = open_offline(config, partial).await?;
    let is_rehearsal = plan.carried.is_rehearsal || ownership::is_rehearsal(head.incarnation);
    let last = marker.incarnation.max(head.incarnation);
    let incarnation = ownership::next_incarnation(last, is_rehearsal);
    let fresh = Marker {
        cluster_id: marker.cluster_id,
        incarnation,
    };
    let begun = begin(&metadata, plan, &fresh, restored.address).await;
    metadata.close().await?;
    begun?;
    if !takes_over {
        let waits = Event::Progress(explicit::WAITING, Report::default());
        // The receiver may have been dropped.
        let _ = events.send(waits).await;
        sleep_until(deadline).await;
        if divergence::heartbeats_of(store.as_ref(), &marker).await? != heartbeat_before {
            fs::remove_dir_all(partial).map_err(system(partial))?;
            return Err(RestoreError::StillAlive);
        }
    }
    if store.read_marker().await? != Some(marker) {
        fs::remove_dir_all(partial).map_err(system(partial))?;
        return Err(RestoreError::Overtaken);
    }
    // Nothing so far is visible to other nodes. Writing the marker fences the previous incarnation.
    if plan.writes_marker {
        store.write_marker(&fresh).await?;
    }
    fs::rename(partial, datadir).map_err(system(datadir))?;
    locked.sync_all().map_err(system(parent))?;
    Ok(incarnation)
}

async fn open_offline(config: &NodeConfig, datadir: &Path) -> Result<Metadata, OpenError> {
    let group = config.cluster.group.as_ref();
    let allowed = group.and_then(|group| group.feature_level);
    let options = Options {
        datadir: datadir.to_owned(),
        proposal_timeout: PROPOSAL_TIMEOUT,
        snapshot_after_entries: SNAPSHOT_AFTER_ENTRIES,
        keep_entries: LOG_ENTRIES_KEPT,
        feature_level_max: bootstrap::feature_level(allowed),
        cluster: None,
    };
    Box::pin(Metadata::open(&Board::default(), &options)).await
}

/// Returns the absolute path of the data directory, and the sibling staging directory that is
/// written first.
fn resolve_paths(datadir: &Path) -> Result<(PathBuf, PathBuf), RestoreError> {
    let in_the_way = |source| RestoreError::InTheWay {
        path: datadir.to_owned(),
        source,
    };
    let absolute = std::path::absolute(datadir).map_err(in_the_way)?;
    let Some(name) = absolute.file_name() else {
        let nameless = io::Error::new(
            io::ErrorKind::InvalidInput,
            "the path has no final component",
        );
        return Err(in_the_way(nameless));
    };
    let mut partial = name.to_owned();
    partial.push(".restoring");
    let partial = absolute.with_file_name(partial);
    Ok((absolute, partial))
}

/// Starts the new incarnation in the restored metadata. Writes nothing to the store.
async fn begin(
    metadata: &Metadata,
    plan: &Plan<'_>,
    marker: &Marker,
    address: String,
) -> Result<(), RestoreError> {
    let store = plan.store;
    let (cluster_id, incarnation) = (marker.cluster_id.to_string(), marker.incarnation);
    let restore = RestoreCluster {
        cluster_id: cluster_id.clone(),
        incarnation,
        node: metadata.identity().node,
        instance: metadata.identity().instance.to_string(),
        address,
    };
    propose(metadata, Action::RestoreCluster(restore)).await?;
    let adopted =
        roadstead_maintenance::store_move::settings::adopt(metadata, store.as_ref()).await;
    adopted.map_err(|error| VerifyError::Alarm(error.to_string()))?;
    let tools = gc::Tools {
        metadata: metadata.clone(),
        store: Arc::clone(store),
        guard: StoreGuard::new(metadata.clone(), Arc::clone(store)),
    };
    let wanted = VerifyOptions {
        hash: false,
        bytes_per_second: 0,
    };
    if plan.blobs == BlobCheck::Mark {
        Verifier::for_restore(tools)
            .run(wanted, plan.events)
            .await?;
    }
    if plan.carried.is_paused {
        let pause = ChangeSettings {
            collection_paused: Some(true),
            ..ChangeSettings::default()
        };
        propose(metadata, Action::ChangeSettings(pause)).await?;
    }
    if plan.carried.requires_login {
        propose(metadata, restored_login()).await?;
    }
    for rule in plan.carried.held_rules {
        resume::hold(metadata, rule).await?;
    }
    let confirm = ConfirmMarker {
        cluster_id,
        incarnation,
    };
    propose(metadata, Action::ConfirmMarker(confirm)).await
}

async fn propose(metadata: &Metadata, action: Action) -> Result<(), RestoreError> {
    let response = metadata.propose(action).await?;
    outcome(response).map(drop).map_err(RestoreError::Refused)
}

/// Returns the period for which a backup's blobs are guaranteed to be kept, if the backup is older
/// than that.
pub fn is_too_old(head: &BackupHead, now_unix_ms: u64) -> Option<Duration> {
    let age_ms = now_unix_ms.saturating_sub(head.taken_at_unix_ms);
    (age_ms > head.reading_delay_ms).then(|| Duration::from_millis(head.reading_delay_ms))
}

/// Returns the record that the registry required a login after the state that is being restored.
pub(crate) fn restored_login() -> Action {
    Action::RecordAdminCall(AdminCall {
        method: RECORD_ACCESS.to_owned(),
        arguments: access::parts("occasion=restore", LOGIN_REQUIRED).concat(),
        error: String::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The staging directory is removed on failure, so it must never be an unrelated directory.
    #[test]
    fn staging_directory_is_a_sibling_of_the_data_directory() {
        let here = std::env::current_dir().unwrap();
        for (datadir, expected) in [
            ("/data/node.1", PathBuf::from("/data/node.1.restoring")),
            ("node1/", here.join("node1.restoring")),
            (".", here.with_extension("restoring")),
        ] {
            let (absolute, partial) = resolve_paths(Path::new(datadir)).unwrap();
            assert_eq!(partial, expected);
            assert!(!partial.starts_with(&absolute) && !absolute.starts_with(&partial));
        }
        for nameless in ["/", "..", "a/.."] {
            let refused = resolve_paths(Path::new(nameless)).expect_err(nameless);
            assert!(matches!(refused, RestoreError::InTheWay { .. }));
        }
    }
}
