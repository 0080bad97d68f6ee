//! Searches, and the attributes of their results.

use ldap3::{LdapError, Scope, SearchEntry};

use super::connection::Connection;
use super::{inactivity, primary_group, refusal, subject, wire};
use crate::limits::LDAP_ENTRIES_MAX;
use crate::users::password_changes;

/// The attributes of a user that are requested in addition to the name.
pub(super) fn account_attributes() -> impl Iterator<Item = &'static str> {
    let endings = refusal::ENDINGS.map(|(name, _)| name);
    [primary_group::SID, primary_group::RID]
        .into_iter()
        .chain(password_changes::ATTRIBUTES)
        .chain(subject::ATTRIBUTES)
        .chain(inactivity::ATTRIBUTES)
        .chain([refusal::CLASSES, refusal::PRINCIPAL])
        .chain(endings)
}

/// Searches a subtree.
pub(super) async fn search(
    connection: &mut Connection,
    base: &str,
    filter: &str,
    attributes: &[&str],
) -> Result<Vec<SearchEntry>, String> {
    search_in(connection, base, Scope::Subtree, filter, attributes).await
}

pub(super) async fn search_in(
    connection: &mut Connection,
    base: &str,
    scope: Scope,
    filter: &str,
    attributes: &[&str],
) -> Result<Vec<SearchEntry>, String> {
    let request = wire::search(base, scope, LDAP_ENTRIES_MAX, filter, attributes);
    let entries = run(connection, request).await;
    entries.map_err(|error| format!("cannot search {base}: {error}"))
}

async fn run(
    connection: &mut Connection,
    request: Result<Vec<u8>, LdapError>,
) -> Result<Vec<SearchEntry>, LdapError> {
    let (result, entries) = connection.call(&request?, wire::SEARCH_DONE).await?;
    result.success().map(|_| entries)
}

/// Returns whether the server confirms that nothing in a subtree matches.
pub(super) async fn matches_nothing(connection: &mut Connection, base: &str, filter: &str) -> bool {
    // RFC 4511 reserves this name for a request without attributes.
    let no_attributes = ["1.1"];
    let request = wire::search(base, Scope::Subtree, 1, filter, &no_attributes);
    let entries = run(connection, request).await;
    entries.is_ok_and(|entries| entries.is_empty())
}

/// The values of the one attribute that a search requested, however the server spells it.
pub(super) fn values(entry: &SearchEntry) -> impl Iterator<Item = &String> {
    entry.attrs.values().flatten()
}

/// The same for the name attribute of an entry that also has the [`account_attributes`].
pub(super) fn user_names<'a>(
    entry: &'a SearchEntry,
    attribute: &str,
) -> impl Iterator<Item = &'a String> {
    let is_name = move |name: &str| {
        name.eq_ignore_ascii_case(attribute)
            || !account_attributes().any(|known| known.eq_ignore_ascii_case(name))
    };
    let attributes = entry.attrs.iter().filter(move |(name, _)| is_name(name));
    attributes.flat_map(|(_, values)| values)
}

/// The text values of an attribute.
pub(super) fn all_values<'a>(
    entry: &'a SearchEntry,
    attribute: &str,
) -> impl Iterator<Item = &'a String> {
    let attributes = entry.attrs.iter();
    let matching = attributes.filter(move |(name, _)| name.eq_ignore_ascii_case(attribute));
    matching.flat_map(|(_, values)| values)
}

/// A binary value is stored as text if it happens to be valid UTF-8.
pub(super) fn value<'a>(entry: &'a SearchEntry, attribute: &str) -> Option<&'a [u8]> {
    let text = entry
        .attrs
        .iter()
        .map(|(name, all)| (name, all.first().map(String::as_bytes)));
    let binary = entry
        .bin_attrs
        .iter()
        .map(|(name, all)| (name, all.first().map(Vec::as_slice)));
    text.chain(binary)
        .find(|(name, _)| name.eq_ignore_ascii_case(attribute))?
        .1
}
