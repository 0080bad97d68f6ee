//! Errors of the use cases that the admin API, the JSON API and the web UI share.

use roadstead_cluster::CommandError;

use super::RegistryError;

/// The reason an operation failed. The messages are safe to show to the client.
#[derive(Debug, thiserror::Error)]
pub enum OperationError {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    NotFound(String),
    /// The current state does not allow the operation.
    #[error("{0}")]
    Conflict(String),
    #[error(transparent)]
    Registry(#[from] RegistryError),
    #[error(transparent)]
    Metadata(#[from] roadstead_cluster::Error),
}

impl From<CommandError> for OperationError {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::Failed(error) => Self::Metadata(error),
            error => Self::Registry(error.into()),
        }
    }
}

impl From<tokio::task::JoinError> for OperationError {
    fn from(error: tokio::task::JoinError) -> Self {
        Self::Registry(RegistryError::Internal(error.into()))
    }
}
