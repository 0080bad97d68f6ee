//! What can go wrong with the metadata, by meaning.

use std::error::Error as StdError;
use std::path::PathBuf;

use crate::metadata::Fault;

type Source = Box<dyn StdError + Send + Sync>;

/// Why a read or a proposal got no answer. A refusal by the state is not an error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// There is no leader, or no quorum answers. Trying again later helps.
    #[error("the cluster has no leader or no quorum")]
    Unavailable(#[source] Source),
    /// No answer in time: whether the command happened is not known.
    #[error("the cluster did not respond within {0:?}")]
    TimedOut(std::time::Duration),
    /// The node has lost its storage or its place and is stopping.
    #[error("the metadata service on this node has stopped")]
    Stopped(#[source] Source),
    /// The node was removed from its cluster, for ever.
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
        /// Its encoded size.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// Changes are applied, but not yet in the metadata archive.
    #[error("cannot write the metadata archive: {reason}")]
    Unarchived {
        /// Why the archive is behind.
        reason: String,
        /// Whether the cause is a lack of space.
        is_full: bool,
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
    /// What an operator can do about [`Self::Unavailable`].
    pub const QUORUM_HINT: &str = "check `roadstead cluster status` and start the unreachable \
        nodes. If a majority is permanently lost, stop a surviving node, run `roadstead cluster \
        backup FILE --config CONFIG` on it, then `roadstead cluster restore`";
}

/// Why the metadata could not be opened. Each says where, and what to do.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The folder cannot be made, read or written.
    #[error("cannot use the data directory {}: {source}; {hint}", .path.display())]
    Folder {
        /// The folder or file.
        path: PathBuf,
        /// What to do.
        hint: &'static str,
        /// What the system said.
        source: std::io::Error,
    },
    /// Another process has it open.
    #[error(
        "the data directory {} is in use by another process; stop that process or set a different \
         `cluster.datadir`",
        .0.display()
    )]
    Locked(PathBuf),
    /// It was written by a version that keeps its data in another way.
    #[error(
        "the data directory {} has format {found}, but this version of roadstead supports only \
         format {supported}; run the version that wrote it",
        .path.display()
    )]
    OtherFormat {
        /// The folder.
        path: PathBuf,
        /// The format found.
        found: u64,
        /// The one that is known.
        supported: u64,
    },
    /// What lies there is damaged.
    #[error(
        "the metadata in {} is damaged: {reason}; nothing was changed; check the disk. \
         Replace a cluster member: run `roadstead cluster remove`, delete the directory and \
         rejoin. Recover a single node with `roadstead cluster restore`, from the store or a backup",
        .path.display()
    )]
    Corrupt {
        /// The folder or file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// What was to be restored is not whole.
    #[error("the backup is damaged or truncated: {0}; nothing was changed")]
    Backup(String),
    /// A folder cannot be made a backup of.
    #[error("cannot back up {}: {reason}", .path.display())]
    Unsalvageable {
        /// The folder.
        path: PathBuf,
        /// What is in the way.
        reason: String,
    },
    /// The cluster refuses this node.
    #[error("this node cannot join the cluster: {0}")]
    Refused(String),
    /// Other nodes cannot be listened to.
    #[error("cannot listen for peer connections: {0}; check `cluster.listen`")]
    Listen(#[source] std::io::Error),
    /// Raft could not be started.
    #[error("cannot start Raft")]
    Raft(#[source] Source),
    /// The node did not become ready.
    #[error(transparent)]
    Metadata(#[from] Error),
}

/// An error with what it came from, for people.
pub(crate) fn with_source(error: &Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}
