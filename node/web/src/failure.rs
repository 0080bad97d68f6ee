//! Errors of UI pages and JSON API requests.

use actix_web::http::StatusCode;
use roadstead_auth::AuthError;
use roadstead_base::error::{OperationError, RegistryError};
use roadstead_config::ConfigError;
use roadstead_http::{Respond, guard};
use roadstead_images::browse;
use roadstead_projects::ResourceError;
use roadstead_proto::name::NameError;
use tonic::{Code, Status};

#[derive(Debug, thiserror::Error)]
pub(crate) enum WebError {
    #[error("authentication required")]
    SignIn,
    #[error("there is nothing at this address")]
    NotFound,
    #[error("{0}")]
    Unknown(String),
    #[error("{0}")]
    Forbidden(String),
    #[error("{0}")]
    BadRequest(String),
    /// The cluster's state does not allow the request.
    #[error("{0}")]
    Conflict(String),
    /// The feature level is too low.
    #[error("{0}")]
    Unsupported(String),
    /// The client read a version that has since been replaced.
    #[error("{0}")]
    Stale(String),
    #[error("the request body is larger than {0} bytes")]
    TooLarge(usize),
    /// An admin service failed. The message may contain causes, so only administrators may see it.
    #[error("{}", .0.message())]
    Admin(#[from] Status),
    #[error(transparent)]
    Registry(#[from] RegistryError),
    #[error(transparent)]
    Auth(AuthError),
}

impl WebError {
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            Self::SignIn => StatusCode::UNAUTHORIZED,
            Self::NotFound | Self::Unknown(_) => StatusCode::NOT_FOUND,
            Self::Forbidden(_) => StatusCode::FORBIDDEN,
            Self::BadRequest(_) => StatusCode::BAD_REQUEST,
            Self::Conflict(_) | Self::Unsupported(_) => StatusCode::CONFLICT,
            Self::Stale(_) => StatusCode::PRECONDITION_FAILED,
            Self::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Admin(status) => match status.code() {
                Code::InvalidArgument => StatusCode::BAD_REQUEST,
                Code::NotFound => StatusCode::NOT_FOUND,
                Code::PermissionDenied => StatusCode::FORBIDDEN,
                Code::AlreadyExists | Code::FailedPrecondition => StatusCode::CONFLICT,
                Code::Unavailable | Code::ResourceExhausted => StatusCode::SERVICE_UNAVAILABLE,
                _ => StatusCode::INTERNAL_SERVER_ERROR,
            },
            Self::Registry(error) => error.status_code(),
            Self::Auth(error) => guard::status(error),
        }
    }
}

impl From<AuthError> for WebError {
    fn from(error: AuthError) -> Self {
        match error {
            AuthError::Required => Self::SignIn,
            AuthError::Registry(error) => Self::Registry(error),
            error => Self::Auth(error),
        }
    }
}

impl From<NameError> for WebError {
    fn from(error: NameError) -> Self {
        Self::Registry(error.into())
    }
}

impl From<roadstead_cluster::Error> for WebError {
    fn from(error: roadstead_cluster::Error) -> Self {
        match error {
            roadstead_cluster::Error::FeatureLevel { .. } => Self::Unsupported(error.to_string()),
            error => Self::Registry(RegistryError::metadata(error)),
        }
    }
}

impl From<browse::Error> for WebError {
    fn from(error: browse::Error) -> Self {
        match error {
            browse::Error::Invalid(message) => Self::BadRequest(message),
            browse::Error::Registry(error) => error.into(),
            browse::Error::Metadata(error) => error.into(),
        }
    }
}

impl From<OperationError> for WebError {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Invalid(message) => Self::BadRequest(message),
            OperationError::NotFound(message) => Self::Unknown(message),
            OperationError::Conflict(message) => Self::Conflict(message),
            OperationError::Registry(error) => error.into(),
            OperationError::Metadata(error) => error.into(),
        }
    }
}

impl From<ResourceError> for WebError {
    fn from(error: ResourceError) -> Self {
        match error {
            ResourceError::Invalid(message) => Self::BadRequest(message),
            ResourceError::NotFound(message) => Self::Unknown(message),
            ResourceError::Forbidden(message) => Self::Forbidden(message),
            ResourceError::Exists(message) | ResourceError::Stale(message) => Self::Stale(message),
            ResourceError::Conflict(message) => Self::Conflict(message),
            ResourceError::Failed(error) => error.into(),
        }
    }
}

impl From<ConfigError> for WebError {
    fn from(error: ConfigError) -> Self {
        Self::BadRequest(error.to_string())
    }
}
