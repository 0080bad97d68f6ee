//! User accounts: browser sessions and personal tokens. The state bounds their size and number;
//! the node checks secrets and expiry.

pub mod imported;
pub(super) mod last_use;
pub mod pushes;
pub mod resources;
pub(super) mod robot;
pub(super) mod signing_key;

use prost::Message;
use roadstead_proto::rpc::metadata::change_account::{Change, RecordCheck, SignIn};
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{ChangeAccount, Response};
use roadstead_proto::rpc::state::{Account, AdminCall, Counter};

use super::limits::{
    ACCOUNT_CHANGE_BYTES_MAX, ACCOUNT_SESSIONS_MAX, ACCOUNT_TOKENS_MAX, ACCOUNTS_MAX,
};
use super::state::moment::Moment;
use super::state::read::Page;
use super::state::refusal::{done, refuse};
use super::state::transaction::Transaction;
use super::state::view::{Fault, View, ViewExt};
use super::state::{keys, read};
use super::{events, level};

const SIGN_IN: &str = "SignIn";
const SIGN_OUT: &str = "SignOut";
const CREATE_TOKEN: &str = "CreatePersonalToken";
const RENEW_TOKEN: &str = "RenewPersonalToken";
const REVOKE_TOKEN: &str = "RevokePersonalToken";
const PAUSE: &str = "PauseUserCredentials";

/// Starts the subject of an LDAP user. That of an OpenID Connect user starts with a URL.
pub const DIRECTORY_SUBJECT: &str = "ldap#";

/// Returns a user's account, including expired credentials.
pub fn get<V: View + ?Sized>(view: &V, user: &str) -> Result<Option<Account>, Fault> {
    view.row(&keys::accounts::account(user))
}

/// Returns at most `limit` accounts whose user names sort after `last`.
pub fn list<V: View + ?Sized>(
    view: &V,
    last: &str,
    limit: usize,
) -> Result<Page<(String, Account)>, Fault> {
    let prefix = keys::accounts::all();
    let rows = view.rows(&prefix, &prefix.start_after(last), limit.saturating_add(1))?;
    let has_more = rows.len() > limit;
    let named = rows
        .into_iter()
        .map(|(key, row)| (keys::last_part(&key), row));
    Ok(Page {
        items: named.take(limit).collect(),
        has_more,
    })
}

/// Returns when the identity provider last vouched for a user.
pub fn confirmed_at_unix_ms(account: &Account) -> u64 {
    match &account.standing {
        Some(standing) => standing.confirmed_at_unix_ms,
        None => account.signed_in_at_unix_ms,
    }
}

/// Returns whether the identity provider has refused a user since the last sign-in.
pub fn is_refused(account: &Account) -> bool {
    account.standing.as_ref().is_some_and(|it| it.is_refused)
}

/// Returns the time of the last upgrade or failover, or 0. Users had no reason to sign in here
/// before it.
pub fn grace_start_unix_ms<V: View + ?Sized>(view: &V) -> Result<u64, Fault> {
    let row = view.row(&keys::accounts::grace_start())?;
    Ok(row.unwrap_or_default().value)
}

/// Records an upgrade or a failover.
pub(super) fn restart_grace<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
) -> Result<(), Fault> {
    if read::feature_level(transaction)? >= level::PROVIDER_CHECKS {
        let value = moment.unix_ms;
        transaction.put(&keys::accounts::grace_start(), &Counter { value });
    }
    Ok(())
}

pub(super) fn change<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    command: &ChangeAccount,
) -> Result<Response, Fault> {
    let change = command.change.as_ref().ok_or(Fault::UnknownCommand)?;
    if !keys::is_valid_part(&command.user) || command.encoded_len() > ACCOUNT_CHANGE_BYTES_MAX {
        return Ok(refuse(Reason::Invalid));
    }
    let key = keys::accounts::account(&command.user);
    let before = transaction.row(&key)?;
    let mut count = transaction
        .row(&keys::accounts::count())?
        .unwrap_or_default();
    count.value = count.value.saturating_sub(before.is_some().into());
    match changed(before, change) {
        Err(reason) => return Ok(refuse(reason)),
        Ok(Some(_)) if count.value >= ACCOUNTS_MAX => return Ok(refuse(Reason::LimitExceeded)),
        Ok(Some(account)) => {
            count.value += 1;
            transaction.put(&key, &account);
        }
        Ok(None) => transaction.delete(&key),
    }
    transaction.put(&keys::accounts::count(), &count);
    let has_provenance = read::feature_level(transaction)? >= level::PROVENANCE;
    let Some((method, details)) = audit_entry(change, has_provenance) else {
        return Ok(done());
    };
    let call = AdminCall {
        method: method.to_owned(),
        arguments: format!("user={} {details}", command.user),
        error: String::new(),
    };
    Ok(events::record_admin_call(transaction, &call))
}

/// Deletes a user's account, if there is one.
pub(super) fn remove<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    user: &str,
) -> Result<(), Fault> {
    let (key, counter) = (keys::accounts::account(user), keys::accounts::count());
    if transaction.has(&key)? {
        let mut count = transaction.row(&counter)?.unwrap_or_default();
        count.value = count.value.saturating_sub(1);
        transaction.put(&counter, &count);
        transaction.delete(&key);
    }
    Ok(())
}

/// Reserves a name for a subject, or frees it if the subject is empty. Its credentials end.
pub(super) fn bind<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    user: &str,
    subject: &str,
) -> Result<(), Fault> {
    remove(transaction, user)?;
    if subject.is_empty() {
        return Ok(());
    }
    let account = Account {
        subject: subject.to_owned(),
        ..Account::default()
    };
    store(transaction, user, &account)
}

/// Creates or replaces an account.
pub(super) fn store<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    user: &str,
    account: &Account,
) -> Result<(), Fault> {
    let (key, counter) = (keys::accounts::account(user), keys::accounts::count());
    if !transaction.has(&key)? {
        let mut count = transaction.row(&counter)?.unwrap_or_default();
        count.value += 1;
        transaction.put(&counter, &count);
    }
    transaction.put(&key, account);
    Ok(())
}

/// Returns whether an audit entry records a change that users can make without access to any
/// repository.
pub fn is_self_service(call: &AdminCall) -> bool {
    [SIGN_IN, SIGN_OUT, CREATE_TOKEN, RENEW_TOKEN, REVOKE_TOKEN].contains(&call.method.as_str())
}

/// Returns the method and the details that the audit log records for a change.
fn audit_entry(change: &Change, has_provenance: bool) -> Option<(&'static str, String)> {
    Some(match change {
        Change::CreateToken(create) => {
            let token = create.token.as_ref()?;
            let mut details = format!("token={}", token.id);
            if has_provenance {
                let lifetime_ms = token
                    .expires_at_unix_ms
                    .saturating_sub(token.created_at_unix_ms);
                let seconds = lifetime_ms / 1_000;
                details += &format!(" lifetime={seconds}s");
                for limit in &token.limits {
                    details += &format!(" limit={}:{}", limit.repository, limit.actions.join(","));
                }
                details += &format!(" description={}", token.description);
            }
            (CREATE_TOKEN, details)
        }
        Change::RenewToken(token) => (
            RENEW_TOKEN,
            format!(
                "token={} expires_at_unix_ms={}",
                token.id, token.expires_at_unix_ms
            ),
        ),
        Change::RevokeToken(id) => (REVOKE_TOKEN, format!("token={id}")),
        Change::SignIn(sign_in) if has_provenance => {
            (SIGN_IN, format!("session={}", sign_in.session.as_ref()?.id))
        }
        Change::SignOut(id) if has_provenance => (SIGN_OUT, format!("session={id}")),
        Change::RecordCheck(check) if check.standing.as_ref()?.is_refused => {
            (PAUSE, "reason=refused by the identity provider".to_owned())
        }
        _ => return None,
    })
}

/// The directory decides who has a name, but a successor gets no credential of the former entry.
pub(super) fn tie_to_entry(account: &mut Account, subject: &str) {
    if !account.subject.is_empty() && account.subject != subject {
        account.sessions.clear();
        account.tokens.clear();
    }
    subject.clone_into(&mut account.subject);
}

/// A check loses against a sign-in, a revocation or another check that was committed meanwhile.
fn record_check(account: &mut Account, check: &RecordCheck) -> Result<(), Reason> {
    let standing = account.standing.as_mut();
    let standing = standing
        .filter(|it| it.asked_at_unix_ms == check.asked_at_unix_ms && !it.sealed_token.is_empty())
        .ok_or(Reason::CredentialUnknown)?;
    *standing = check.standing.clone().ok_or(Reason::Invalid)?;
    if check.admission.is_some() {
        account.admission.clone_from(&check.admission);
        account.groups.clone_from(&check.groups);
    }
    Ok(())
}

/// Returns the account after a change, or `None` if the change deletes it.
fn changed(account: Option<Account>, change: &Change) -> Result<Option<Account>, Reason> {
    let mut account = match (account, change) {
        (Some(account), _) => account,
        (None, Change::SignIn(SignIn { subject, .. })) => Account {
            subject: subject.clone(),
            ..Account::default()
        },
        (None, _) => return Err(Reason::CredentialUnknown),
    };
    match change {
        Change::SignIn(sign_in) => {
            if sign_in.subject.starts_with(DIRECTORY_SUBJECT) {
                tie_to_entry(&mut account, &sign_in.subject);
            } else if account.subject != sign_in.subject {
                return Err(Reason::IdentityMismatch);
            }
            let session = sign_in.session.clone().ok_or(Reason::Invalid)?;
            account.groups.clone_from(&sign_in.groups);
            account.admission.clone_from(&sign_in.admission);
            if sign_in.standing.is_some() {
                account.standing.clone_from(&sign_in.standing);
            }
            account.signed_in_at_unix_ms = session.created_at_unix_ms;
            account.sessions.insert(0, session);
            account.sessions.truncate(ACCOUNT_SESSIONS_MAX);
        }
        Change::SignOut(id) => account.sessions.retain(|session| session.id != *id),
        Change::CreateToken(create) => {
            // A request that races with a revocation must not leave a token behind.
            if !account
                .sessions
                .iter()
                .any(|session| session.id == create.session_id)
            {
                return Err(Reason::CredentialUnknown);
            }
            if account.tokens.len() >= ACCOUNT_TOKENS_MAX {
                return Err(Reason::LimitExceeded);
            }
            account
                .tokens
                .insert(0, create.token.clone().ok_or(Reason::Invalid)?);
        }
        Change::RevokeToken(id) => {
            let index = account.tokens.iter().position(|token| token.id == *id);
            account
                .tokens
                .remove(index.ok_or(Reason::CredentialUnknown)?);
        }
        Change::RenewToken(renewed) => {
            let token = account.tokens.iter_mut().find(|it| it.id == renewed.id);
            token.ok_or(Reason::CredentialUnknown)?.expires_at_unix_ms = renewed.expires_at_unix_ms;
        }
        Change::RevokeAll(_) => {
            account.sessions.clear();
            account.tokens.clear();
            if let Some(standing) = &mut account.standing {
                standing.sealed_token.clear();
            }
        }
        Change::RecordCheck(check) => record_check(&mut account, check)?,
        Change::Adopt(admission) => {
            account.admission.get_or_insert_with(|| admission.clone());
        }
        Change::Delete(_) => return Ok(None),
    }
    Ok(Some(account))
}
