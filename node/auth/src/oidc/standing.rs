//! Pauses the credentials of an OpenID Connect user for whom the provider no longer vouches.

use roadstead_cluster::metadata::{Fault, View, accounts};
use roadstead_cluster::{milliseconds, unix_ms};
use roadstead_proto::rpc::state::Account;

use crate::AuthError;
use crate::accounts::{is_expired, is_oidc};
use crate::limits::UNCONFIRMED_MAX;

/// Why credentials do not work until their user signs in again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pause {
    Refused,
    Unconfirmed,
}

impl Pause {
    pub fn reason(self) -> &'static str {
        match self {
            Self::Refused => "the identity provider has refused the user",
            Self::Unconfirmed => "the identity provider has not confirmed the user for seven days",
        }
    }
}

impl From<Pause> for AuthError {
    fn from(pause: Pause) -> Self {
        Self::InvalidToken(match pause {
            Pause::Refused => {
                "it is paused, because the identity provider has refused its user; \
                 sign in to the web UI to resume it"
            }
            Pause::Unconfirmed => {
                "it is paused, because the identity provider has not confirmed its user for \
                 seven days; sign in to the web UI to resume it"
            }
        })
    }
}

/// Whether an account has a session or a personal token that has not expired.
pub(crate) fn has_credentials(account: &Account) -> bool {
    let mut credentials = account.sessions.iter().chain(&account.tokens);
    credentials.any(|credential| !is_expired(credential))
}

/// Returns why the credentials of an account are paused.
pub(crate) fn pause(view: &dyn View, account: &Account) -> Result<Option<Pause>, Fault> {
    if !is_oidc(account) || !has_credentials(account) {
        return Ok(None);
    }
    if accounts::is_refused(account) {
        return Ok(Some(Pause::Refused));
    }
    let grace_start = accounts::grace_start_unix_ms(view)?;
    let since = accounts::confirmed_at_unix_ms(account).max(grace_start);
    let is_overdue = unix_ms().saturating_sub(since) >= milliseconds(UNCONFIRMED_MAX);
    Ok(is_overdue.then_some(Pause::Unconfirmed))
}
