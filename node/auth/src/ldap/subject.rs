//! Tells apart the entries that have had one user name.

use data_encoding::HEXLOWER;
use ldap3::SearchEntry;
use roadstead_cluster::metadata::accounts::DIRECTORY_SUBJECT;

use super::search::value;

/// The permanent identifiers of Active Directory, 389 Directory Server and RFC 4530. The last can
/// be added to an existing entry that has one of the others.
pub(super) const ATTRIBUTES: [&str; 3] = ["objectGUID", "nsUniqueId", "entryUUID"];

/// Returns the subject of an entry's account, if the server reveals an identifier.
pub(super) fn of(entry: &SearchEntry) -> Option<String> {
    let identifier = ATTRIBUTES
        .iter()
        .find_map(|attribute| value(entry, attribute))?;
    Some(format!(
        "{DIRECTORY_SUBJECT}{}",
        HEXLOWER.encode(identifier)
    ))
}
