//! Why a request is refused. No variant contains a secret.

use std::time::Duration;

use crate::base::error::RegistryError;
use crate::base::review::UNTIL_ACCEPTED;
use crate::config::{Action, Role};

#[derive(Debug, thiserror::Error)]
pub(crate) enum AuthError {
    #[error("authentication required")]
    Required,
    #[error("invalid user name or password")]
    InvalidCredentials,
    #[error("the robot account has expired")]
    RobotExpired,
    #[error("the robot account is disabled")]
    RobotDisabled,
    #[error("these credentials are withheld after a restore, {UNTIL_ACCEPTED}")]
    Withheld,
    #[error("invalid token: {0}")]
    InvalidToken(&'static str),
    #[error("the token does not grant the requested access")]
    InsufficientScope,
    #[error("{} access to {repository} is denied", action.as_str())]
    Forbidden { action: Action, repository: String },
    #[error("the {0} role is required")]
    RoleRequired(Role),
    #[error("too many login attempts; retry later")]
    Backoff(Duration),
    #[error("request rate limit exceeded; retry later")]
    RateLimited(Duration),
    #[error("invalid token request: {0}")]
    BadRequest(&'static str),
    /// The credentials could not be checked.
    #[error(transparent)]
    Registry(#[from] RegistryError),
}

impl From<roadstead_cluster::Error> for AuthError {
    fn from(error: roadstead_cluster::Error) -> Self {
        Self::Registry(RegistryError::metadata(error))
    }
}

/// A refused request, for logs. The challenge that starts every login is not one.
#[derive(Debug, Clone)]
pub(crate) struct Denied {
    /// The user that the client claimed to be, if that user exists.
    pub(crate) user: Option<String>,
    pub(crate) action: &'static str,
    pub(crate) repository: Option<String>,
    pub(crate) reason: String,
}
