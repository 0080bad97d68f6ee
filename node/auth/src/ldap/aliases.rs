//! Finds the account behind `alice@corp.example` or `CORP\alice`.
//!
//! The domain is never just removed: the prefix of one person's principal name can be another
//! person's account name.

use ldap3::{Scope, SearchEntry, ldap_escape};
use roadstead_config::sign_in;

use super::connection::Connection;
use super::primary_group::domain;
use super::search::{search, search_in, values};

pub(super) fn may_be_alias(name: &str) -> bool {
    name.contains(['@', '\\'])
}

/// Returns the user name of the one entry that `name` means, in lower case.
pub(super) async fn resolve(
    connection: &mut Connection,
    config: &sign_in::Ldap,
    name: &str,
) -> Result<Option<String>, String> {
    if !users(connection, config, &config.username_attribute, name)
        .await?
        .is_empty()
    {
        return Ok(Some(name.to_owned()));
    }
    let found = match name.split_once('\\') {
        Some((netbios, account)) => in_domain(connection, config, netbios, account).await,
        None => by_principal(connection, config, name).await,
    };
    // Other directories may refuse these searches.
    let entries = found.unwrap_or_else(|error| {
        tracing::info!(error, "cannot look up a name with a domain");
        Vec::new()
    });
    let names = Vec::from_iter(entries.iter().flat_map(values));
    Ok((entries.len() == 1 && names.len() == 1).then(|| names[0].to_lowercase()))
}

async fn users(
    connection: &mut Connection,
    config: &sign_in::Ldap,
    attribute: &str,
    name: &str,
) -> Result<Vec<SearchEntry>, String> {
    let filter = config.filter_for_user(attribute, name);
    search(
        connection,
        &config.user_base,
        &filter,
        &[&config.username_attribute],
    )
    .await
}

/// Active Directory also accepts `ACCOUNT@DNS-DOMAIN`, unless that is anyone's principal name.
async fn by_principal(
    connection: &mut Connection,
    config: &sign_in::Ldap,
    name: &str,
) -> Result<Vec<SearchEntry>, String> {
    let explicit = users(connection, config, "userPrincipalName", name).await?;
    let Some((account, dns)) = name.rsplit_once('@').filter(|_| explicit.is_empty()) else {
        return Ok(explicit);
    };
    let wanted = format!("dc={}", dns.replace('.', ",dc="));
    let entries = accounts(connection, config, &wanted, account).await?;
    let Some(base) = entries.first().and_then(|entry| domain(&entry.dn)) else {
        return Ok(Vec::new());
    };
    // Its owner may be outside `userbasedn` or `userfilter`.
    let filter = format!("(userPrincipalName={})", ldap_escape(name));
    let owners = search(connection, base, &filter, &["sAMAccountName"]).await?;
    Ok(if owners.is_empty() {
        entries
    } else {
        Vec::new()
    })
}

/// Returns the entries with an account name in the domain that has this NetBIOS name.
async fn in_domain(
    connection: &mut Connection,
    config: &sign_in::Ldap,
    netbios: &str,
    account: &str,
) -> Result<Vec<SearchEntry>, String> {
    let root = search_in(
        connection,
        "",
        Scope::Base,
        "(objectClass=*)",
        &["configurationNamingContext"],
    )
    .await?;
    let Some(configuration) = root.iter().flat_map(values).next() else {
        return Ok(Vec::new());
    };
    let base = format!("CN=Partitions,{configuration}");
    let filter = format!("(nETBIOSName={})", ldap_escape(netbios));
    let partitions = search(connection, &base, &filter, &["nCName"]).await?;
    let Some(wanted) = partitions.iter().flat_map(values).next() else {
        return Ok(Vec::new());
    };
    accounts(connection, config, wanted, account).await
}

/// Returns the entries with an account name in the domain that has the DN `wanted`.
async fn accounts(
    connection: &mut Connection,
    config: &sign_in::Ldap,
    wanted: &str,
    account: &str,
) -> Result<Vec<SearchEntry>, String> {
    let mut entries = users(connection, config, "sAMAccountName", account).await?;
    entries.retain(|entry| domain(&entry.dn).is_some_and(|own| own.eq_ignore_ascii_case(wanted)));
    Ok(entries)
}
