//! Why an operation on resources failed. The messages are safe to show to the client.

use roadstead_cluster::CommandError;
use roadstead_cluster::metadata::limits::ROBOTS_MAX;
use roadstead_cluster::resources::kind_name;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::resources::Kind;

use crate::base::error::{OperationError, RegistryError};

#[derive(Debug, thiserror::Error)]
pub(crate) enum ResourceError {
    #[error("{0}")]
    Invalid(String),
    /// Also for what the caller may not see.
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Forbidden(String),
    #[error("{0}")]
    Exists(String),
    /// The resource does not have the version that the caller expects.
    #[error("{0}")]
    Stale(String),
    /// The current state does not allow the operation.
    #[error("{0}")]
    Conflict(String),
    #[error(transparent)]
    Failed(#[from] OperationError),
}

impl ResourceError {
    pub(super) fn not_found(kind: Kind, name: &str) -> Self {
        Self::NotFound(format!("{} {name:.256} not found", kind_name(kind)))
    }

    pub(super) fn contended() -> Self {
        Self::Conflict("other changes keep arriving first; try again".to_owned())
    }

    /// Starts the message with the place that it is about.
    pub(super) fn at(mut self, place: &str) -> Self {
        match &mut self {
            Self::Invalid(message)
            | Self::NotFound(message)
            | Self::Forbidden(message)
            | Self::Exists(message)
            | Self::Stale(message)
            | Self::Conflict(message) => *message = format!("{place}: {message}"),
            Self::Failed(_) => {}
        }
        self
    }
}

impl From<roadstead_cluster::Error> for ResourceError {
    fn from(error: roadstead_cluster::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl From<RegistryError> for ResourceError {
    fn from(error: RegistryError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<tokio::task::JoinError> for ResourceError {
    fn from(error: tokio::task::JoinError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<CommandError> for ResourceError {
    fn from(error: CommandError) -> Self {
        match error.reason() {
            Some(Reason::LimitExceeded) => Self::Conflict(format!(
                "the limit of {ROBOTS_MAX} robot accounts is reached; revoke unused ones"
            )),
            _ => Self::Failed(error.into()),
        }
    }
}
