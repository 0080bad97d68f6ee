//! The Account Policy plug-in of 389 Directory Server, which ends an account that has not logged in
//! for too long. It refuses binds without marking the entry.

use ldap3::{Scope, SearchEntry};

use super::connection::Connection;
use super::refusal::unix_time;
use super::search::{all_values, search_in};

const LAST_LOGIN: &str = "lastLoginTime";
const POLICY: &str = "acctPolicySubentry";
const LIMIT: &str = "accountInactivityLimit";

pub(super) const ATTRIBUTES: [&str; 2] = [LAST_LOGIN, POLICY];

/// Returns the attribute of the limit that an account has exceeded at a Unix time.
///
/// An entry without a last login never counts, because only the server's own configuration says
/// which attribute applies then.
pub(super) async fn ended_by(
    connection: &mut Connection,
    entry: &SearchEntry,
    now: i64,
) -> Option<&'static str> {
    let last_login = unix_time(all_values(entry, LAST_LOGIN).next()?)?;
    let dn = all_values(entry, POLICY).next()?;
    let policies = search_in(connection, dn, Scope::Base, "(objectClass=*)", &[LIMIT]).await;
    let policies = policies
        .inspect_err(|error| tracing::info!(error, "cannot read an LDAP account policy"))
        .ok()?;
    let seconds: i64 = all_values(policies.first()?, LIMIT).next()?.parse().ok()?;
    (seconds >= 0 && now > last_login.saturating_add(seconds)).then_some(LIMIT)
}
