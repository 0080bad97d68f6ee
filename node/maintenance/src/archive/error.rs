//! Errors of writing and reading the archive.

use chrono::{DateTime, SecondsFormat};
use roadstead_base::error::{RegistryError, with_causes};
use roadstead_cluster::Full;

use super::comparison::Position;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("object store error: {0}")]
    Store(#[from] roadstead_storage::Error),
    #[error("{0}")]
    Metadata(#[from] roadstead_cluster::Error),
    #[error("{0}")]
    Io(#[from] std::io::Error),
    #[error("{0}")]
    DiskFull(RegistryError),
    #[error("this node is not the leader")]
    NotLeader,
    #[error("the store marker is missing; the store was unmounted, emptied or swapped")]
    NoMarker,
    #[error(
        "another node has taken over the object store; to run several nodes on one store, form a \
         cluster (see docs/guides/cluster.md)"
    )]
    Fenced,
    #[error(
        "this metadata is a copy or was rolled back, so it does not replace the archive; recover \
         the archived state with `roadstead cluster restore --from-store`, or keep this one with \
         `roadstead verify`"
    )]
    Diverged,
    #[error(
        "the metadata archive in the object store has changes that this data directory lacks: \
         the directory ends at {local}, and the archive at {archive}. The directory is an old \
         copy or was rolled back. To recover the newer state, stop all nodes, move their data \
         directories away and run `roadstead cluster restore --from-store --config FILE`. To keep \
         the older state instead, run `roadstead cluster backup old.backup --config FILE`, move \
         the directories away and run `roadstead cluster restore old.backup --config FILE`"
    )]
    Ahead { local: Position, archive: Position },
    #[error(
        "the object store contains no snapshot of this cluster's metadata; set `cluster.datadir` \
         to the existing metadata, or restore a backup file"
    )]
    Empty,
    #[error("the archive does not reach back that far; the earliest restorable point is {}", timestamp(*.0))]
    TooEarly(u64),
    #[error("{0}")]
    Damaged(String),
    /// Damage that may pass, so the object must not be taken for absent.
    #[error("{0}")]
    Unreadable(String),
    #[error(
        "the metadata archive is incomplete: {reason}. The last restorable point is entry \
         {index}; to accept the loss of later changes, run `roadstead cluster restore \
         --from-store --at {}`",
        timestamp(*.unix_ms)
    )]
    Incomplete {
        reason: String,
        index: u64,
        unix_ms: u64,
    },
}

impl Error {
    /// Whether the cause is a change of leader or the lack of a quorum, and not the archive.
    pub(super) fn lacks_leadership(&self) -> bool {
        matches!(
            self,
            Self::NotLeader | Self::Metadata(roadstead_cluster::Error::Unavailable(_))
        )
    }

    /// Returns where freeing space would help.
    pub fn full(&self) -> Option<Full> {
        match self {
            Self::DiskFull(RegistryError::Short(disk)) if !disk.has_blobs => {
                Some(Full::MetadataDisk)
            }
            Self::DiskFull(_) | Self::Store(roadstead_storage::Error::NoSpace { .. }) => {
                Some(Full::Store)
            }
            _ => None,
        }
    }

    /// Distinguishes a damaged object from a store that cannot be reached.
    pub(super) fn of_read(error: roadstead_storage::Error) -> Self {
        use roadstead_storage::Error as E;
        match error {
            E::NotFound { .. } | E::Corrupt { .. } => Self::Damaged(error.to_string()),
            E::Unreadable { .. } => Self::Unreadable(with_causes(&error)),
            error => Self::Store(error),
        }
    }
}

/// A time in the form that `--at` accepts.
pub fn timestamp(unix_ms: u64) -> String {
    let time = DateTime::from_timestamp_millis(unix_ms.cast_signed()).unwrap_or_default();
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}
