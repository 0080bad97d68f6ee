//! User accounts: browser sessions and personal tokens. The state bounds their size and number;
//! the node checks secrets and expiry.

use prost::Message;
use roadstead_proto::rpc::metadata::change_account::{Change, CreateToken, SignIn};
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{ChangeAccount, Response};
use roadstead_proto::rpc::state::{Account, AdminCall};

use super::limits::{
    ACCOUNT_CHANGE_BYTES_MAX, ACCOUNT_SESSIONS_MAX, ACCOUNT_TOKENS_MAX, ACCOUNTS_MAX,
};
use super::read::Page;
use super::refusal::{done, refuse};
use super::transaction::Transaction;
use super::view::{Fault, View, ViewExt};
use super::{events, keys};

/// A user's account, including expired credentials.
///
/// # Errors
/// [`Fault`].
pub fn get<V: View + ?Sized>(view: &V, user: &str) -> Result<Option<Account>, Fault> {
    view.row(&keys::accounts::account(user))
}

/// At most `limit` accounts whose user names sort after `last`.
///
/// # Errors
/// [`Fault`].
pub fn list<V: View + ?Sized>(
    view: &V,
    last: &str,
    limit: usize,
) -> Result<Page<(String, Account)>, Fault> {
    let prefix = keys::accounts::all();
    let rows = view.rows(&prefix, &prefix.behind(last), limit.saturating_add(1))?;
    let has_more = rows.len() > limit;
    let named = rows
        .into_iter()
        .map(|(key, row)| (keys::last_part(&key), row));
    Ok(Page {
        items: named.take(limit).collect(),
        has_more,
    })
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
    let (method, id) = match change {
        Change::CreateToken(CreateToken {
            token: Some(token), ..
        }) => ("CreatePersonalToken", &token.id),
        Change::RevokeToken(id) => ("RevokePersonalToken", id),
        _ => return Ok(done()),
    };
    let call = AdminCall {
        method: method.to_owned(),
        arguments: format!("user={} token={id}", command.user),
        error: String::new(),
    };
    Ok(events::record_admin_call(transaction, &call))
}

/// The account after a change, or `None` if the change deletes it.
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
            if account.subject != sign_in.subject {
                return Err(Reason::IdentityMismatch);
            }
            let session = sign_in.session.clone().ok_or(Reason::Invalid)?;
            account.groups.clone_from(&sign_in.groups);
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
        Change::RevokeAll(_) => {
            account.sessions.clear();
            account.tokens.clear();
        }
        Change::Delete(_) => return Ok(None),
    }
    Ok(Some(account))
}
