//! Brings stored accounts in line with this node's settings, at startup and after each change.

use std::sync::Arc;

use roadstead_base::conditions::Job;
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::polling::next_poll;
use roadstead_cluster::RequestContext;
use roadstead_cluster::metadata::accounts;
use roadstead_config::flat_keys::{FINGERPRINT, HTPASSWD_HASHES, HTPASSWD_USERS};
use roadstead_config::sign_in::Namespace;
use roadstead_proto::rpc::metadata::change_account::Change;
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::state::{Account, Admission, Caller};

use super::secret::version;
use super::{AccountError, Accounts, is_expired, is_oidc};
use crate::limits::{ACCOUNTS_PER_PAGE, UPKEEP_INTERVAL};
use crate::users::passwords::Passwords;
use crate::users::roster::Outcome;

/// Runs until the node stops.
pub(crate) async fn run(accounts: Accounts) {
    let caller = Caller {
        user: "system:auth".to_owned(),
        ..Caller::default()
    };
    let context = RequestContext {
        caller: Some(Arc::new(caller)),
        trace: None,
    };
    let mut scanned = None;
    loop {
        let state = accounts.users.file.as_ref().map(Passwords::generation);
        if scanned != Some(state) || !accounts.roster.outcomes(&accounts.users).is_empty() {
            report_users(&accounts);
            let work = async {
                settle_absences(&accounts).await?;
                scan(&accounts, scanned.is_none()).await
            };
            let result = context.clone().scope(work).await;
            Job::of_node(accounts.metadata.board(), "account upkeep").record(&result);
            match result {
                Ok(()) => scanned = Some(state),
                Err(error) => tracing::debug!(%error, "account scan failed; retrying"),
            }
        }
        next_poll(UPKEEP_INTERVAL).await;
    }
}

/// Lets the members compare their htpasswd files. The fingerprint of the hashes does not help to
/// guess a password, because the salts stay secret.
fn report_users(accounts: &Accounts) {
    if let Some(file) = &accounts.users.file {
        let (names, versions): (Vec<_>, Vec<_>) = file.versions().into_iter().unzip();
        for (key, parts) in [(HTPASSWD_USERS, names), (HTPASSWD_HASHES, versions)] {
            let value = format!("{FINGERPRINT}{}", version(parts.join(":").as_bytes()));
            accounts.metadata.board().set_setting(key, Some(&value));
        }
    }
}

/// Revokes the personal tokens of the users who have left the htpasswd file.
async fn settle_absences(accounts: &Accounts) -> Result<(), AccountError> {
    let roster = &accounts.roster;
    roster.observe(&accounts.users);
    roster.save().await?;
    for (name, outcome) in roster.outcomes(&accounts.users) {
        if let Outcome::Left(time) = outcome {
            revoke_tokens(accounts, &name, time).await?;
        }
        roster.forget(&name);
    }
    Ok(roster.save().await?)
}

async fn revoke_tokens(accounts: &Accounts, name: &str, before: u64) -> Result<(), AccountError> {
    for token in accounts.account(name).await?.tokens {
        if token.created_at_unix_ms < before {
            apply(accounts, name, Change::RevokeToken(token.id)).await?;
        }
    }
    Ok(())
}

async fn apply(accounts: &Accounts, name: &str, change: Change) -> Result<(), AccountError> {
    match accounts.change(name, change).await {
        // The account or the token was deleted meanwhile.
        Err(AccountError::Unknown) => Ok(()),
        result => result,
    }
}

/// Whether a name has left the file without a record, because data from before release 0.7 and a
/// node without a data directory have none. Any other node that lacks a name may only have an old file.
fn is_orphaned(accounts: &Accounts, name: &str) -> bool {
    let (metadata, file) = (&accounts.metadata, accounts.users.file.as_ref());
    accounts.roster.is_new
        && (metadata.has_raised_to_floor() || accounts.roster.is_temporary)
        && Namespace::split(name).is_none()
        && file.is_some_and(|it| it.user(name).is_none())
        && metadata
            .resources()
            .is_ok_and(|it| it.get(Kind::User, name).is_none())
}

async fn scan(accounts: &Accounts, is_first: bool) -> Result<(), AccountError> {
    let (mut last, mut adopted) = (String::new(), 0_u64);
    loop {
        let page = accounts
            .metadata
            .read(|view| accounts::list(view, &last, ACCOUNTS_PER_PAGE));
        let page = page.await.map_err(RegistryError::metadata)?;
        for (name, account) in page.items {
            if is_first && is_orphaned(accounts, &name) {
                revoke_tokens(accounts, &name, u64::MAX).await?;
            }
            for change in changes(accounts, &name, account) {
                adopted += u64::from(matches!(change, Change::Adopt(_)));
                apply(accounts, &name, change).await?;
            }
            last = name;
        }
        if !page.has_more {
            if adopted > 0 {
                tracing::info!(adopted, "existing OpenID Connect accounts adopted");
            }
            return Ok(());
        }
        tokio::task::yield_now().await;
    }
}

fn changes(accounts: &Accounts, name: &str, account: Account) -> Vec<Change> {
    let adoption = adoption(&account, accounts.users.admission.as_ref());
    // Other nodes cannot always tell that a password has changed, so these sessions are deleted.
    let sessions = account.sessions.into_iter();
    let mut changes: Vec<_> = sessions
        .filter(|it| !is_expired(it) && accounts.is_outdated(name, &it.description))
        .map(|session| Change::SignOut(session.id))
        .collect();
    changes.extend(adoption);
    changes
}

/// An account from before admissions were recorded is presumed to satisfy the current settings.
fn adoption(account: &Account, current: Option<&Admission>) -> Option<Change> {
    let lacks_admission = is_oidc(account) && account.admission.is_none();
    current
        .filter(|_| lacks_admission)
        .cloned()
        .map(Change::Adopt)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_provider_account_without_an_admission_is_adopted() {
        let current = Admission {
            groups_claim: "groups".to_owned(),
            ..Admission::default()
        };
        for (subject, admission, expected) in [
            ("subject", None, Some(Change::Adopt(current.clone()))),
            ("subject", Some(Admission::default()), None),
            ("", None, None),
            (accounts::DIRECTORY_SUBJECT, None, None),
        ] {
            let account = Account {
                subject: subject.to_owned(),
                admission,
                ..Account::default()
            };
            assert_eq!(adoption(&account, Some(&current)), expected);
            assert_eq!(adoption(&account, None), None);
        }
    }
}
