//! Detects that an LDAP user's password has changed since a session or token was issued.

use ldap3::SearchEntry;
use roadstead_config::sign_in::Namespace;

use crate::User;

/// Active Directory's time of the last change, and that of servers with a password policy.
pub(crate) const ATTRIBUTES: [&str; 2] = ["pwdLastSet", "pwdChangedTime"];

/// Digits of a generalized time, up to the seconds.
const TIME_DIGITS: usize = 14;

/// A number that grows with each change, or 0 if the directory records none.
pub(crate) fn version(entry: &SearchEntry) -> u64 {
    let [last_set, changed_time] = ATTRIBUTES.map(|wanted| {
        let mut attributes = entry.attrs.iter();
        attributes
            .find(|(name, _)| name.eq_ignore_ascii_case(wanted))?
            .1
            .first()
    });
    let version = match last_set.map(String::as_str) {
        // An administrator has reset the password, and the user must choose a new one.
        Some("0") => Some(u64::MAX),
        Some(intervals) => intervals.parse().ok(),
        None => changed_time.and_then(|time| time.get(..TIME_DIGITS)?.parse().ok()),
    };
    version.unwrap_or_default()
}

impl User {
    /// Identifies the current password of an LDAP user, as `ldap:VERSION`.
    pub(crate) fn directory_stamp(&self) -> Option<String> {
        let is_ldap = matches!(Namespace::split(&self.name), Some((Namespace::Ldap, _)));
        is_ldap.then(|| Namespace::Ldap.qualify(&self.password_version.to_string()))
    }

    /// A stamp from the future is valid: this node's copy of the user may be older than another's.
    pub(crate) fn has_changed_password_since(&self, stamp: &str) -> bool {
        let Some((Namespace::Ldap, version)) = Namespace::split(stamp) else {
            return false;
        };
        version
            .parse()
            .is_ok_and(|version: u64| version < self.password_version)
    }
}
