//! Errors of garbage collection and of the divergence check that guards its deletes.

/// The reason a GC cycle did not complete. The next cycle starts from the beginning.
#[derive(Debug, thiserror::Error)]
pub enum CollectionError {
    /// This node is not the leader, and only the leader runs GC.
    #[error("garbage collection runs on the leader, which has just changed; try again")]
    NotLeader,
    /// An operator has paused GC.
    #[error("garbage collection is paused; run `roadstead gc resume` to continue")]
    Paused,
    /// The registry is configured as read-only.
    #[error(
        "garbage collection is disabled because the registry is read-only \
         (`storage.maintenance.readonly`)"
    )]
    ReadOnly,
    /// The cycle was interrupted because the node is shutting down.
    #[error("the node is stopping")]
    Stopping,
    /// The metadata was restored, rolled back or copied, and has not been verified since.
    #[error(
        "the metadata was restored from a backup, rolled back or copied; garbage collection is \
         suspended until you run `roadstead verify`, which discards any newer state. After a \
         rollback, recover that state with `roadstead cluster restore --from-store` instead"
    )]
    Unverified,
    /// The object store does not belong to this cluster.
    #[error("{0}")]
    Alarm(String),
    /// A metadata read or proposal failed.
    #[error("metadata error: {0}")]
    Metadata(#[from] roadstead_cluster::Error),
    /// The store failed to delete this many orphans.
    #[error("the object store refused to delete {0} orphaned objects")]
    Undeleted(u64),
    /// An object store request failed.
    #[error("object store error: {0}")]
    Store(#[from] roadstead_storage::Error),
    /// A pattern in the policy for untagged manifests is not a valid regular expression.
    #[error("gc.untagged.repositories: {0}")]
    Pattern(#[from] regex::Error),
    /// The state machine unexpectedly refused a GC command.
    #[error("garbage collection command refused: {0}")]
    Refused(String),
}

impl From<roadstead_cluster::CommandError> for CollectionError {
    fn from(error: roadstead_cluster::CommandError) -> Self {
        match error {
            roadstead_cluster::CommandError::Failed(error) => Self::Metadata(error),
            error => Self::Refused(error.to_string()),
        }
    }
}

impl CollectionError {
    /// Returns whether the cycle was interrupted by an expected condition rather than a failure.
    pub fn is_pause(&self) -> bool {
        matches!(
            self,
            Self::Paused | Self::Unverified | Self::NotLeader | Self::Stopping
        )
    }
}
