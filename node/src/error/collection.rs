//! Errors of garbage collection and of the divergence check that guards its deletes.

/// Why a look for garbage did not come to its end. The next one begins anew.
#[derive(Debug, thiserror::Error)]
pub enum CollectionError {
    /// Another node leads: that one collects.
    #[error(
        "garbage collection runs on the leader; find it with `roadstead cluster status` and pass \
         its `--address`"
    )]
    NotLeader,
    /// An operator has stopped it.
    #[error("garbage collection is paused; run `roadstead gc resume` to continue")]
    Paused,
    /// The configuration has stopped it.
    #[error(
        "garbage collection is disabled because the registry is read-only \
         (`storage.maintenance.readonly`)"
    )]
    ReadOnly,
    /// It was cut off, since the node ends.
    #[error("the node is stopping")]
    Stopping,
    /// The cluster was restored.
    #[error(
        "the metadata was restored from a backup, rolled back or copied; garbage collection is \
         suspended until you run `roadstead verify`, which discards any newer state. After a \
         rollback, recover that state with `roadstead cluster restore --from-store` instead"
    )]
    Unverified,
    /// The store is not the cluster's.
    #[error("{0}")]
    Alarm(String),
    /// The metadata did not answer.
    #[error("metadata error: {0}")]
    Metadata(#[from] roadstead_cluster::Error),
    /// The store did not delete so many objects that nothing names.
    #[error("the object store refused to delete {0} orphaned objects")]
    Undeleted(u64),
    /// The store did not answer.
    #[error("object store error: {0}")]
    Store(#[from] roadstead_storage::Error),
    /// A pattern of the policy for untagged manifests is no regular expression.
    #[error("gc.untagged.repositories: {0}")]
    Pattern(#[from] regex::Error),
    /// The state machine refused what it never should.
    #[error("garbage collection command refused: {0}")]
    Refused(String),
}

impl CollectionError {
    /// Whether it was cut short by what is no failure.
    pub fn is_pause(&self) -> bool {
        matches!(
            self,
            Self::Paused | Self::Unverified | Self::NotLeader | Self::Stopping
        )
    }
}
