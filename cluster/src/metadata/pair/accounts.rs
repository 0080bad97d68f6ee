//! What travels of a user's account, and how a site merges that with its own. Sessions and refresh
//! tokens never travel.

use std::collections::BTreeMap;

use bytes::Bytes;
use roadstead_proto::rpc::state::{Account, Credential, Standing};

use crate::metadata::accounts::{
    DIRECTORY_SUBJECT, confirmed_at_unix_ms, is_refused, tie_to_entry,
};
use crate::metadata::state::keys;
use crate::metadata::state::view::{Fault, View, for_each};

const DAY_MS: u64 = 86_400_000;

fn is_oidc(account: &Account) -> bool {
    !account.subject.is_empty() && !account.subject.starts_with(DIRECTORY_SUBJECT)
}

/// Returns the part of an account that travels.
pub(super) fn shared(mut account: Account) -> Account {
    account.sessions.clear();
    for token in &mut account.tokens {
        token.last_used_unix_ms = 0;
    }
    if let Some(standing) = &mut account.standing {
        standing.sealed_token = Bytes::new();
    }
    account
}

/// Returns the accounts of a transfer.
pub fn all_shared(view: &dyn View) -> Result<BTreeMap<String, Account>, Fault> {
    let mut found = BTreeMap::new();
    for_each(view, &keys::accounts::all(), Vec::new(), |key, account| {
        found.insert(keys::last_part(key), shared(account));
        Ok(())
    })?;
    Ok(found)
}

/// Returns those of the primary's accounts that would change this site. An empty one stands for an
/// account that the primary lacks.
pub fn differing(
    view: &dyn View,
    mut theirs: BTreeMap<String, Account>,
) -> Result<BTreeMap<String, Account>, Fault> {
    for_each(view, &keys::accounts::all(), Vec::new(), |key, own| {
        let user = keys::last_part(key);
        let wanted = theirs.remove(&user).unwrap_or_default();
        if following(own.clone(), &wanted) != own {
            theirs.insert(user, wanted);
        }
        Ok(())
    })?;
    Ok(theirs)
}

/// Returns what the other site must learn of a sign-in, a check or a new token, if anything.
pub(super) fn activity(before: &Account, after: &Account) -> Option<Account> {
    let mut news = shared(after.clone());
    (news.tokens).retain(|token| find(&before.tokens, &token.id).is_none());
    let is_same = (&before.subject, &before.groups, &before.admission)
        == (&after.subject, &after.groups, &after.admission)
        && is_refused(before) == is_refused(after);
    // A command that revokes every user must find this one at either site.
    let is_first = before.signed_in_at_unix_ms == 0;
    (is_first || !news.tokens.is_empty() || is_oidc(after) && !is_same).then_some(news)
}

/// Returns whether a transfer is due, so that the follower does not pause the user's tokens.
pub(super) fn is_confirmed_again(before: &Account, after: &Account) -> bool {
    let day = |account| confirmed_at_unix_ms(account) / DAY_MS;
    is_oidc(after) && !after.tokens.is_empty() && day(before) != day(after)
}

/// Returns a follower's account after a transfer. It has exactly the primary's tokens.
pub(super) fn following(mut own: Account, theirs: &Account) -> Account {
    if is_of_another(&own, theirs) {
        own = Account::default();
    }
    take_standing(&mut own, theirs);
    let tokens = theirs.tokens.iter().map(|token| Credential {
        last_used_unix_ms: find(&own.tokens, &token.id).map_or(0, |it| it.last_used_unix_ms),
        ..token.clone()
    });
    own.tokens = tokens.collect();
    own
}

/// Returns an account with the other site's activity, unless the name is another person's here.
pub(super) fn with_activity(mut own: Account, theirs: &Account) -> Option<Account> {
    if is_of_another(&own, theirs) {
        return None;
    }
    take_standing(&mut own, theirs);
    for token in &theirs.tokens {
        if find(&own.tokens, &token.id).is_none() {
            own.tokens.insert(0, token.clone());
        }
    }
    Some(own)
}

fn find<'a>(tokens: &'a [Credential], id: &str) -> Option<&'a Credential> {
    tokens.iter().find(|token| token.id == id)
}

fn is_of_another(own: &Account, theirs: &Account) -> bool {
    !own.subject.is_empty() && !theirs.subject.is_empty() && own.subject != theirs.subject
}

/// Takes the later word of the identity source. A site that has a refresh token asks the provider
/// itself, because the other site's may be refused only for its age.
fn take_standing(own: &mut Account, theirs: &Account) {
    if !theirs.subject.is_empty() {
        tie_to_entry(own, &theirs.subject);
    }
    let said_at = |account: &Account| match &account.standing {
        Some(standing) if standing.is_refused => standing.asked_at_unix_ms,
        _ => confirmed_at_unix_ms(account),
    };
    let can_ask = |standing: &Standing| !standing.sealed_token.is_empty();
    if said_at(theirs) > said_at(own) && !own.standing.as_ref().is_some_and(can_ask) {
        own.groups.clone_from(&theirs.groups);
        own.admission.clone_from(&theirs.admission);
        own.standing.clone_from(&theirs.standing);
        own.signed_in_at_unix_ms = own.signed_in_at_unix_ms.max(theirs.signed_in_at_unix_ms);
    }
}
