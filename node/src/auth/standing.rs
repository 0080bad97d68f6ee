//! Pauses the credentials of an OpenID Connect user for whom the provider no longer vouches.

use std::fs;
use std::path::Path;

use roadstead_cluster::metadata::{Fault, View, accounts, level};
use roadstead_cluster::{milliseconds, read, unix_ms};
use roadstead_proto::rpc::state::Account;

use super::AuthError;
use super::accounts::{is_expired, is_oidc};
use super::limits::UNCONFIRMED_MAX;

/// Holds `BOOT TIME`: the node's latest start with this release, and the time of its upgrade.
const UPGRADE_FILE: &str = "upgraded-at";

/// Why credentials do not work until their user signs in again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pause {
    Refused,
    Unconfirmed,
}

impl Pause {
    pub(crate) fn reason(self) -> &'static str {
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
pub(super) fn has_credentials(account: &Account) -> bool {
    let mut credentials = account.sessions.iter().chain(&account.tokens);
    credentials.any(|credential| !is_expired(credential))
}

/// Returns why the credentials of an account are paused. `upgraded_at_unix_ms` is from
/// [`record_upgrade`].
pub(super) fn pause(
    view: &dyn View,
    account: &Account,
    upgraded_at_unix_ms: u64,
) -> Result<Option<Pause>, Fault> {
    if !is_oidc(account) || !has_credentials(account) {
        return Ok(None);
    }
    if accounts::is_refused(account) {
        return Ok(Some(Pause::Refused));
    }
    let grace_start = match read::feature_level(view)? >= level::PROVIDER_CHECKS {
        true => accounts::grace_start_unix_ms(view)?,
        false => upgraded_at_unix_ms,
    };
    let since = accounts::confirmed_at_unix_ms(account).max(grace_start);
    let is_overdue = unix_ms().saturating_sub(since) >= milliseconds(UNCONFIRMED_MAX);
    Ok(is_overdue.then_some(Pause::Unconfirmed))
}

/// Returns when this node was upgraded, for a feature level that cannot store that time.
pub(super) fn record_upgrade(datadir: &Path, boot: u64) -> Result<u64, String> {
    let path = datadir.join(UPGRADE_FILE);
    let recorded = fs::read_to_string(&path).unwrap_or_default();
    let time = upgrade_time(&recorded, boot).unwrap_or_else(unix_ms);
    fs::write(&path, format!("{boot} {time}"))
        .map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    Ok(time)
}

/// A start that the file lacks was one of the previous release, so this is another upgrade.
fn upgrade_time(recorded: &str, boot: u64) -> Option<u64> {
    let (last_boot, time) = recorded.split_once(' ')?;
    let is_continued = last_boot.parse().ok() == boot.checked_sub(1);
    time.parse().ok().filter(|_| is_continued)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_voids_the_time_of_the_upgrade() {
        assert_eq!(upgrade_time("4 1000", 5), Some(1000));
        assert_eq!(upgrade_time("4 1000", 6), None);
        assert_eq!(upgrade_time("", 5), None);
    }
}
