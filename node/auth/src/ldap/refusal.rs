//! Why a directory refuses an account.

use chrono::DateTime;
use ldap3::{LdapResult, SearchEntry};

use super::search::all_values;

/// These two show whether FreeIPA withholds the attributes that end an account.
pub(super) const CLASSES: &str = "objectClass";
pub(super) const PRINCIPAL: &str = "krbPrincipalName";

/// Result codes for a wrong password, or a locked or disabled account: constraintViolation,
/// inappropriateAuthentication, invalidCredentials, insufficientAccessRights, unwillingToPerform.
const BIND_REFUSED: [u32; 5] = [19, 48, INVALID_CREDENTIALS, 50, 53];
const INVALID_CREDENTIALS: u32 = 49;

/// Active Directory gives its reason as `data CODE` in the diagnostic message.
const REASONS: [(&str, &str); 8] = [
    ("52e", "the password is wrong"),
    ("530", "it may not log in at this time"),
    ("531", "it may not log in from this machine"),
    ("532", "its password has expired"),
    ("533", "it is disabled"),
    ("701", "it has expired"),
    ("773", "its password must be changed"),
    ("775", "it is locked out"),
];

/// Seconds from 1601, when the times of Windows begin, to 1970.
const WINDOWS_EPOCH: i64 = 11_644_473_600;
const WINDOWS_TICKS_PER_SECOND: i64 = 10_000_000;
const SECONDS_PER_DAY: i64 = 86_400;
/// `ACCOUNTDISABLE` in `userAccountControl`.
const DISABLED: i64 = 2;

/// Whether a value ends an account at a Unix time.
type Ends = fn(&str, i64) -> bool;

/// A lockout after wrong passwords is absent, because a stranger could then end a user's sessions.
pub(super) const ENDINGS: [(&str, Ends); 8] = [
    ("accountExpires", |ticks, now| {
        positive(ticks).is_some_and(|ticks| ticks / WINDOWS_TICKS_PER_SECOND - WINDOWS_EPOCH <= now)
    }),
    ("userAccountControl", |flags, _| {
        positive(flags).is_some_and(|flags| flags & DISABLED != 0)
    }),
    ("nsAccountLock", |flag, _| flag.eq_ignore_ascii_case("true")),
    // FreeIPA ignores a time that is not after 1970.
    ("krbPrincipalExpiration", |time, now| {
        unix_time(time).is_some_and(|end| (1..=now).contains(&end))
    }),
    ("shadowExpire", |day, now| {
        positive(day).is_some_and(|day| day <= now / SECONDS_PER_DAY)
    }),
    ("pwdEndTime", |time, now| {
        unix_time(time).is_some_and(|end| end <= now)
    }),
    ("pwdStartTime", |time, now| {
        unix_time(time).is_some_and(|start| start > now)
    }),
    // The year 0 means that an administrator has locked the account.
    ("pwdAccountLockedTime", |time, _| time.starts_with("0000")),
];

fn positive(text: &str) -> Option<i64> {
    text.parse().ok().filter(|number| *number > 0)
}

/// Parses a generalized time (RFC 4517), without its fraction.
pub(super) fn unix_time(text: &str) -> Option<i64> {
    let (time, zone) = text.split_at(text.find(['Z', '+', '-'])?);
    let digits = time.split(['.', ',']).next()?;
    let parsed = DateTime::parse_from_str(&format!("{digits:0<14}{zone}"), "%Y%m%d%H%M%S%#z");
    Some(parsed.ok()?.timestamp())
}

/// Returns the attribute by which an account has ended. Sessions and tokens involve no bind, so the
/// server cannot refuse them itself.
pub(super) fn ended_by(entry: &SearchEntry, now: i64) -> Option<&'static str> {
    let applies = |(attribute, ends): &(&str, Ends)| {
        all_values(entry, attribute).any(|value| ends(value, now))
    };
    ENDINGS.into_iter().find(applies).map(|(name, _)| name)
}

/// Returns an attribute that can end this account, but that the server has withheld.
pub(super) fn withheld(entry: &SearchEntry) -> Option<&'static str> {
    let has = |wanted: &str| entry.attrs.keys().any(|it| it.eq_ignore_ascii_case(wanted));
    let mut classes = all_values(entry, CLASSES);
    // FreeIPA hides the endings and the principal's name from anonymous searches, and its
    // compatibility tree has neither.
    let is_freeipa = classes.any(|class| class.eq_ignore_ascii_case("ipaObject"))
        || entry.dn.to_lowercase().contains(",cn=users,cn=compat,");
    if is_freeipa && !has(PRINCIPAL) {
        return Some("nsAccountLock or krbPrincipalExpiration");
    }
    // Every user of Active Directory has these.
    let mut required = ["accountExpires", "userAccountControl"].into_iter();
    required.find(|attribute| has(super::primary_group::RID) && !has(attribute))
}

/// Only Active Directory tells a wrong password from other invalid credentials.
pub(super) fn is_wrong_password(result: &LdapResult) -> bool {
    result.rc == INVALID_CREDENTIALS && result.text.contains("data 52e,")
}

/// Other servers give the same response for a locked account.
pub(super) fn may_be_wrong_password(result: &LdapResult) -> bool {
    is_wrong_password(result)
        || (result.rc == INVALID_CREDENTIALS && !result.text.contains(", data "))
}

/// Whether Active Directory names a state of the account, which no other password would change.
pub(super) fn concerns_account(result: &LdapResult) -> bool {
    let mut codes = REASONS.iter().map(|(code, _)| format!("data {code},"));
    !is_wrong_password(result) && codes.any(|code| result.text.contains(&code))
}

/// Returns the server's reason if it has refused the account of a bind.
pub(super) fn of_bind(result: &LdapResult) -> Option<String> {
    let known = REASONS
        .iter()
        .find(|(code, _)| result.text.contains(&format!("data {code},")));
    BIND_REFUSED.contains(&result.rc).then(|| match known {
        Some((code, reason)) => format!("{reason} (data {code})"),
        None => result.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_ends_at_its_time_and_not_by_a_lockout() {
        // 2020-01-01T00:00:00Z
        let now = 1_577_836_800;
        for (attribute, value, has_ended) in [
            ("accountExpires", "132223104000000000", true),
            ("accountExpires", "132223104010000000", false),
            ("accountExpires", "0", false),
            ("accountExpires", "9223372036854775807", false),
            ("useraccountcontrol", "514", true),
            ("userAccountControl", "528", false),
            ("nsAccountLock", "TRUE", true),
            ("nsAccountLock", "false", false),
            ("krbPrincipalExpiration", "20200101000000Z", true),
            ("krbprincipalexpiration", "20200101000001Z", false),
            ("krbPrincipalExpiration", "19700101000000Z", false),
            ("krbPasswordExpiration", "20190101000000Z", false),
            ("shadowExpire", "18262", true),
            ("shadowExpire", "18263", false),
            ("shadowExpire", "-1", false),
            ("pwdEndTime", "20200101000000.5Z", true),
            ("pwdEndTime", "2020010101+0100", true),
            ("pwdEndTime", "202001010001Z", false),
            ("pwdStartTime", "20200102000000Z", true),
            ("pwdAccountLockedTime", "000001010000Z", true),
            ("pwdAccountLockedTime", "20191231235959Z", false),
        ] {
            let entry = SearchEntry {
                dn: String::new(),
                attrs: [(attribute.to_owned(), vec![value.to_owned()])].into(),
                bin_attrs: [].into(),
            };
            assert_eq!(
                ended_by(&entry, now).is_some(),
                has_ended,
                "{attribute}: {value}"
            );
        }
    }
}
