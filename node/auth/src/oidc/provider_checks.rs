//! Asks the OpenID Connect provider hourly about each user who has credentials.
//!
//! A provider may accept a refresh token only once. Only the leader of a verified cluster therefore
//! asks, and it commits the start of each check first, so that a successor does not repeat it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use roadstead_base::conditions::Dependency;
use roadstead_base::error::RegistryError;
use roadstead_base::integrity::ownership;
use roadstead_cluster::metadata::accounts;
use roadstead_cluster::{RequestContext, milliseconds, read, unix_ms};
use roadstead_crash::bound;
use roadstead_proto::rpc::metadata::change_account::{Change, RecordCheck};
use roadstead_proto::rpc::state::{Account, Caller, Standing};
use serde_json::json;
use tokio::time::sleep;

use super::standing::has_credentials;
use super::{Oidc, Verdict};
use crate::accounts::{AccountError, Accounts};
use crate::limits::{
    ACCOUNTS_PER_PAGE, CHECK_RECORD_ATTEMPTS, CHECK_RECORD_RETRY, PROVIDER_CHECK_INTERVAL,
    PROVIDER_CHECKS_MAX, PROVIDER_SCAN_MS,
};

impl Accounts {
    /// Whether a sign-in should ask for a refresh token. In a rehearsal, a new one could replace that
    /// of the real registry at the provider.
    pub fn can_keep_refresh_tokens(&self) -> bool {
        let settings = self.metadata.read_rows(|view| read::settings(view));
        let settings = settings.ok().flatten();
        settings.is_some_and(|settings| !ownership::is_rehearsal(settings.incarnation))
            && !self.keyring.get().is_empty()
    }

    /// The associated data of a refresh token, which is part of the stored format. A provider would
    /// refuse the token of another client as it refuses a disabled user.
    fn binding(&self, subject: &str) -> String {
        let client_id = self.users.oidc.as_ref().map(Oidc::client_id);
        json!(["refresh token", client_id, subject]).to_string()
    }

    /// Encrypts a refresh token. The result is empty without a key.
    pub(crate) fn seal(&self, subject: &str, token: &str) -> Bytes {
        let text = json!(token).to_string();
        let sealed = self.keyring.get().encrypt(&self.binding(subject), text);
        sealed.unwrap_or_default().into()
    }

    fn unseal(&self, subject: &str, sealed: &[u8]) -> Option<String> {
        let opened = self.keyring.get().decrypt(&self.binding(subject), sealed);
        serde_json::from_slice(&opened.ok()?.0).ok()
    }
}

struct Checker<'a> {
    accounts: &'a Accounts,
    oidc: &'a Oidc,
    provider: Dependency,
}

/// Runs until the node stops.
pub(crate) async fn run(accounts: Accounts) {
    let Some(oidc) = &accounts.users.oidc else {
        return;
    };
    let provider = Dependency::new(
        accounts.metadata.board(),
        "users cannot be checked with the OpenID Connect provider, which pauses their tokens after seven days",
        "check the provider, the client's ID and secret in `auth.oidc`, and `secrets.keyfile`",
    );
    let checker = Checker {
        accounts: &accounts,
        oidc,
        provider: provider.called_every(PROVIDER_CHECK_INTERVAL),
    };
    let caller = Caller {
        user: "system:auth".to_owned(),
        ..Caller::default()
    };
    let context = RequestContext {
        caller: Some(Arc::new(caller)),
        trace: None,
    };
    let interval = Duration::from_millis(bound("ROADSTEAD_PROVIDER_SCAN_MS", PROVIDER_SCAN_MS));
    while accounts.metadata.feature_level().is_ok() {
        if let Err(error) = context.clone().scope(checker.scan()).await {
            tracing::debug!(%error, "search for users to check failed; retrying");
        }
        sleep(interval).await;
    }
}

/// A clock that was set back must not postpone a check.
fn is_due(account: &Account) -> bool {
    let is_old = |standing: &Standing| {
        unix_ms().abs_diff(standing.asked_at_unix_ms) >= milliseconds(PROVIDER_CHECK_INTERVAL)
    };
    let standing = account.standing.as_ref();
    standing.is_some_and(|standing| !standing.sealed_token.is_empty() && is_old(standing))
        && has_credentials(account)
}

impl Checker<'_> {
    async fn may_ask(&self) -> bool {
        let metadata = &self.accounts.metadata;
        metadata.status().is_leader && ownership::check(metadata).await.is_ok()
    }

    async fn scan(&self) -> Result<(), RegistryError> {
        let mut last = String::new();
        while self.may_ask().await {
            let page = (self.accounts.metadata)
                .read_local(|view| accounts::list(view, &last, ACCOUNTS_PER_PAGE))
                .map_err(RegistryError::metadata)?;
            if let Some((name, _)) = page.items.last() {
                last.clone_from(name);
            }
            let due = (page.items.into_iter())
                .filter(|(_, account)| is_due(account) && self.oidc.has_issued(&account.subject));
            let check = |(name, account): (String, Account)| async move {
                match self.check(&name, account).await {
                    // The user has signed in or was revoked meanwhile.
                    Ok(()) | Err(AccountError::Unknown) => {}
                    Err(error) => tracing::warn!(user = name, %error, "failed to record a check"),
                }
            };
            stream::iter(due)
                .for_each_concurrent(PROVIDER_CHECKS_MAX, check)
                .await;
            if !page.has_more {
                break;
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn check(&self, name: &str, account: Account) -> Result<(), AccountError> {
        if !self.may_ask().await {
            return Ok(());
        }
        let stored = account.standing.unwrap_or_default();
        let start = RecordCheck {
            asked_at_unix_ms: stored.asked_at_unix_ms,
            standing: Some(Standing {
                asked_at_unix_ms: unix_ms(),
                ..stored
            }),
            ..RecordCheck::default()
        };
        let started = start.standing.clone().unwrap_or_default();
        (self.accounts.change(name, Change::RecordCheck(start))).await?;
        match self.ask(name, &account.subject, started).await {
            Some(result) => self.record(name, result).await,
            None => Ok(()),
        }
    }

    /// Returns what to store, if anything has changed.
    async fn ask(&self, name: &str, subject: &str, mut standing: Standing) -> Option<RecordCheck> {
        let Some(mut token) = self.accounts.unseal(subject, &standing.sealed_token) else {
            self.failed(name, "the refresh token is for another key or client ID");
            return None;
        };
        let verdict = self.oidc.check(subject, &mut token).await;
        // This also moves the token to the first key.
        standing.sealed_token = self.accounts.seal(subject, &token);
        let mut result = RecordCheck {
            asked_at_unix_ms: standing.asked_at_unix_ms,
            ..RecordCheck::default()
        };
        match verdict {
            Verdict::Accepted(groups) => {
                self.provider.succeeded(0);
                standing.confirmed_at_unix_ms = standing.asked_at_unix_ms;
                if let Some(groups) = groups {
                    result.groups = groups;
                    result.admission.clone_from(&self.accounts.users.admission);
                }
            }
            Verdict::Refused(reason) => {
                self.provider.succeeded(0);
                tracing::info!(user = name, reason, "identity provider refused a user");
                standing.is_refused = true;
                standing.sealed_token.clear();
            }
            Verdict::Unknown(error) => self.failed(name, &error.to_string()),
        }
        result.standing = Some(standing);
        Some(result)
    }

    fn failed(&self, name: &str, error: &str) {
        tracing::warn!(
            user = name,
            error,
            "failed to check a user with the provider"
        );
        self.provider.failed(0, error);
    }

    async fn record(&self, name: &str, result: RecordCheck) -> Result<(), AccountError> {
        let propose = || (self.accounts).change(name, Change::RecordCheck(result.clone()));
        for _ in 1..CHECK_RECORD_ATTEMPTS {
            match propose().await {
                Err(AccountError::Registry(_)) => sleep(CHECK_RECORD_RETRY).await,
                outcome => return outcome,
            }
        }
        propose().await
    }
}
