//! Active Directory's primary group, whose `member` attribute does not list the user.
//!
//! The group's SID is the user's, with the last component replaced by `primaryGroupID`.

use ldap3::SearchEntry;

use super::search::value;

pub(super) const SID: &str = "objectSid";
pub(super) const RID: &str = "primaryGroupID";

/// A filter for the user's primary group, if the directory has such groups.
pub(super) fn filter(user: &SearchEntry) -> Option<String> {
    let rid: u32 = str::from_utf8(value(user, RID)?).ok()?.parse().ok()?;
    let (domain, _) = value(user, SID)?.split_last_chunk::<4>()?;
    let sid = [domain, &rid.to_le_bytes()].concat();
    let escaped: Vec<_> = sid.iter().map(|byte| format!("\\{byte:02x}")).collect();
    Some(format!("({SID}={})", escaped.concat()))
}

/// The trailing `dc` components of a DN.
pub(super) fn domain(dn: &str) -> Option<&str> {
    let is_domain = |part: &&str| {
        part.get(..3)
            .is_some_and(|it| it.eq_ignore_ascii_case("dc="))
    };
    let parts = dn.rsplit(',').take_while(is_domain);
    let length = parts
        .map(|part| part.len() + 1)
        .sum::<usize>()
        .checked_sub(1)?;
    dn.get(dn.len() - length..)
}
