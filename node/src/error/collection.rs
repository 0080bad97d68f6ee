//! Errors of garbage collection and of the divergence check that guards its deletes.

/// Why a look for garbage did not come to its end. The next one begins anew.
#[derive(Debug, thiserror::Error)]
pub enum CollectionError {
    /// Another node leads: that one collects.
    #[error(
        "another node leads the cluster, and collects; `roadstead cluster status` says which, and \
         `--address` asks it"
    )]
    NotLeader,
    /// An operator has stopped it.
    #[error("collection is paused; `roadstead gc resume` lets it go on")]
    Paused,
    /// The configuration has stopped it.
    #[error("the registry is read-only (`storage.maintenance.readonly`); nothing is collected")]
    ReadOnly,
    /// It was cut off, since the node ends.
    #[error("the node is stopping")]
    Stopping,
    /// The cluster was restored.
    #[error(
        "the metadata were restored from a backup, rolled back or copied; nothing is collected \
         until `roadstead verify` has compared the store with them"
    )]
    Unverified,
    /// The store is not the cluster's.
    #[error("{0}")]
    Alarm(String),
    /// The metadata did not answer.
    #[error("the metadata cannot be used: {0}")]
    Metadata(#[from] roadstead_cluster::Error),
    /// The store did not delete so many objects that nothing names.
    #[error("the object store refused to delete {0} objects that nothing names")]
    Undeleted(u64),
    /// The store did not answer.
    #[error("the object store cannot be used: {0}")]
    Store(#[from] roadstead_storage::Error),
    /// A pattern of the policy for untagged manifests is no regular expression.
    #[error("gc.untagged.repositories: {0}")]
    Pattern(#[from] regex::Error),
    /// The state machine refused what it never should.
    #[error("a command of the collector was refused: {0}")]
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
