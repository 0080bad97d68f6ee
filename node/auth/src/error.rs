//! Why a request is refused. No variant contains a secret.

use std::time::Duration;

use roadstead_base::conditions::review::UNTIL_ACCEPTED;
use roadstead_base::error::RegistryError;
use roadstead_config::{Action, Role};

#[derive(Debug, thiserror::Error)]
pub enum AuthError {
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
pub struct Denied {
    /// The user that the client claimed to be, if that user exists.
    pub user: Option<String>,
    pub action: &'static str,
    pub repository: Option<String>,
    pub reason: String,
}
