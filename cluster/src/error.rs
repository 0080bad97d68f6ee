//! Errors of the metadata service.

use std::error::Error as StdError;
use std::path::PathBuf;

use crate::metadata::Fault;

type Source = Box<dyn StdError + Send + Sync>;

/// What has run out of space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Full {
    /// The object store, or the disk that has its blobs.
    Store,
    /// A disk without blobs, on which deleting images frees nothing.
    MetadataDisk,
}

/// The reason why a read or proposal failed. A refusal by the state machine is a response, not an
/// error.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// There is no leader or no quorum. The caller can retry later.
    #[error("the cluster has no leader or no quorum")]
    Unavailable(#[source] Source),
    /// The operation timed out. A proposed command may or may not have been applied.
    #[error("the cluster did not respond within {0:?}")]
    TimedOut(std::time::Duration),
    /// The node is stopping, because its storage failed or it is no longer a member.
    #[error("the metadata service on this node has stopped")]
    Stopped(#[source] Source),
    /// The node was permanently removed from its cluster.
    #[error(
        "node {0} was removed from its cluster; to rejoin, delete its `cluster.datadir` and start \
         it with `cluster.join`"
    )]
    Removed(u64),
    /// The state cannot be read.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The command is too large for the log.
    #[error("a command of {bytes} bytes exceeds the limit of {bytes_max}")]
    TooLarge {
        /// The encoded size of the command.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// Changes are applied, but not yet in the metadata archive.
    #[error("cannot write the metadata archive: {reason}")]
    Unarchived {
        /// Why the archive is behind.
        reason: String,
        /// Set if the cause is a lack of space.
        full: Option<Full>,
    },
    /// A later incarnation of the cluster owns the object store.
    #[error("the cluster was restored elsewhere, so this node's metadata is out of date")]
    Superseded,
    /// The archive has changes that this metadata lacks. The node must not run.
    #[error("{0}")]
    Outdated(String),
    /// The operation requires a higher feature level. Nothing was proposed.
    #[error(
        "this feature requires feature level {required}, but the cluster is at level {current}; \
         upgrade every node, check `roadstead cluster status`, then run `roadstead cluster \
         raise-feature-level {required}` (older releases can no longer run after that)"
    )]
    FeatureLevel {
        /// The level that the operation requires.
        required: u64,
        /// The cluster's level.
        current: u64,
    },
}

impl Error {
    /// Advice for operators on [`Self::Unavailable`].
    pub const QUORUM_HINT: &str = "run `roadstead doctor` for the cause and its remedy";
}

/// The reason why the metadata could not be opened. Each message names the location and the remedy.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The data directory cannot be created, read or written.
    #[error("cannot use the data directory {}: {source}; {hint}", .path.display())]
    Folder {
        /// The affected directory or file.
        path: PathBuf,
        /// The suggested remedy.
        hint: &'static str,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// Another process has locked the data directory.
    #[error(
        "the data directory {} is in use by another process; stop that process or set a different \
         `cluster.datadir`",
        .0.display()
    )]
    Locked(PathBuf),
    /// The data directory was written in a format that this version does not support.
    #[error(
        "the data directory {} has format {found}, but this version of roadstead supports only \
         format {supported}; run the version that wrote it",
        .path.display()
    )]
    OtherFormat {
        /// The data directory.
        path: PathBuf,
        /// The format of the directory.
        found: u64,
        /// The format that this version supports.
        supported: u64,
    },
    /// The stored metadata is damaged.
    #[error(
        "the metadata in {} is damaged: {reason}; nothing was changed; check the disk. \
         Replace a cluster member: run `roadstead cluster remove`, delete the directory and \
         rejoin. Recover a single node with `roadstead cluster restore`, from the store or a backup",
        .path.display()
    )]
    Corrupt {
        /// The affected directory or file.
        path: PathBuf,
        /// A description of the damage.
        reason: String,
    },
    /// The backup to restore is damaged or truncated.
    #[error("the backup is damaged or truncated: {0}; nothing was changed")]
    Backup(String),
    /// A stopped node's data directory cannot be backed up.
    #[error("cannot back up {}: {reason}", .path.display())]
    Unsalvageable {
        /// The data directory.
        path: PathBuf,
        /// The reason why the backup is not possible.
        reason: String,
    },
    /// The cluster refuses this node.
    #[error("this node cannot join the cluster: {0}")]
    Refused(String),
    /// The peer listener could not be started.
    #[error("cannot listen for peer connections: {0}; check `cluster.listen`")]
    Listen(#[source] std::io::Error),
    /// Raft could not be started.
    #[error("cannot start Raft")]
    Raft(#[source] Source),
    /// The node did not become ready.
    #[error(transparent)]
    Metadata(#[from] Error),
}

impl OpenError {
    /// Returns whether the node was removed or rolled back, and can never rejoin with its data.
    pub fn is_exclusion(&self) -> bool {
        match self {
            Self::Metadata(Error::Removed(_)) => true,
            Self::Refused(reason) => crate::rollback::is_message(reason),
            _ => false,
        }
    }
}

/// Formats an error with its direct cause, for operators.
pub(crate) fn with_source(error: &Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}
