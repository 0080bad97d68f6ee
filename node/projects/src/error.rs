//! Why an operation on resources failed. The messages are safe to show to the client.

use roadstead_base::error::{OperationError, RegistryError};
use roadstead_cluster::CommandError;
use roadstead_cluster::metadata::limits::ROBOTS_MAX;
use roadstead_cluster::resources::kind_name;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::resources::Kind;
use tonic::Status;

#[derive(Debug, thiserror::Error)]
pub enum ResourceError {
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
    pub(crate) fn not_found(kind: Kind, name: &str) -> Self {
        Self::NotFound(format!("{} {name:.256} not found", kind_name(kind)))
    }

    pub(crate) fn contended() -> Self {
        Self::Conflict("other changes keep arriving first; try again".to_owned())
    }

    /// Starts the message with the place that it is about.
    pub(crate) fn at(mut self, place: &str) -> Self {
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

impl From<ResourceError> for Status {
    fn from(error: ResourceError) -> Self {
        match error {
            ResourceError::Invalid(message) => Self::invalid_argument(message),
            ResourceError::NotFound(message) => Self::not_found(message),
            ResourceError::Forbidden(message) => Self::permission_denied(message),
            ResourceError::Exists(message) => Self::already_exists(message),
            ResourceError::Stale(message) => Self::aborted(message),
            ResourceError::Conflict(message) => Self::failed_precondition(message),
            ResourceError::Failed(error) => error.into(),
        }
    }
}
