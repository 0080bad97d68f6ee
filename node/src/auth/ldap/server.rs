//! The LDAP protocol: one connection per lookup, which searches and then binds as the user.

use std::collections::BTreeSet;
use std::sync::Arc;

use ldap3::{
    Ldap, LdapConnAsync, LdapConnSettings, LdapError, LdapResult, Scope, SearchEntry, SearchOptions,
};
use roadstead_cluster::conditions::Board;
use roadstead_cluster::reload::Reloading;
use roadstead_tls::{ServerVerifier, read_certificates};
use rustls::ClientConfig;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::primary_group;
use crate::auth::limits::{LDAP_CONNECTIONS_MAX, LDAP_ENTRIES_MAX, SOURCE_TIMEOUT};
use crate::auth::{User, password_changes, secret};
use crate::base::error::{RegistryError, Source};
use crate::config::sign_in::{self, Namespace};

/// Result codes for a wrong password, or a locked or disabled account: constraintViolation,
/// inappropriateAuthentication, invalidCredentials, insufficientAccessRights, unwillingToPerform.
const BIND_REFUSED: [u32; 5] = [19, 48, 49, 50, 53];

pub(super) struct Server {
    config: sign_in::Ldap,
    tls: Arc<ClientConfig>,
    bind: Option<(String, Reloading<String>)>,
    slots: Semaphore,
}

pub(super) struct Found {
    pub(super) user: Arc<User>,
    pub(super) is_authenticated: bool,
}

impl Server {
    pub(super) fn load(board: &Board, config: &sign_in::Ldap) -> Result<Self, Source> {
        let verifier = match &config.ca {
            Some(path) => ServerVerifier::only(
                &read_certificates(path).map_err(|error| format!("{}: {error}", path.display()))?,
            ),
            None => ServerVerifier::with_system(&[]),
        };
        let tls = verifier?.config(&[])?;
        let bind = match &config.bind {
            Some((dn, password)) => Some((
                dn.clone(),
                secret::load(board, "auth.ldap.bindpassword", password)?,
            )),
            None => None,
        };
        Ok(Self {
            config: config.clone(),
            tls: Arc::new(tls),
            bind,
            slots: Semaphore::new(LDAP_CONNECTIONS_MAX),
        })
    }

    /// Waits for a turn to call [`look_up`](Self::look_up).
    pub(super) async fn slot(&self) -> Result<SemaphorePermit<'_>, RegistryError> {
        match timeout(SOURCE_TIMEOUT, self.slots.acquire()).await {
            Ok(Ok(slot)) => Ok(slot),
            _ => Err(unavailable("all connections are busy".into())),
        }
    }

    /// Finds the user with this lower-case name, and checks the password if there is one.
    pub(super) async fn look_up(
        &self,
        name: &str,
        password: Option<&str>,
    ) -> Result<Option<Found>, RegistryError> {
        let work = async {
            let mut connection = self.connect().await?;
            let found = self.find(&mut connection, name, password).await;
            // The result stands even if the server has already closed the connection.
            let _ = connection.unbind().await;
            found
        };
        let result = timeout(SOURCE_TIMEOUT, Box::pin(work)).await;
        result
            .unwrap_or_else(|_| Err("the request timed out".into()))
            .map_err(unavailable)
    }

    async fn connect(&self) -> Result<Ldap, Source> {
        let url = &self.config.url;
        let settings = LdapConnSettings::new()
            .set_config(Arc::clone(&self.tls))
            .set_starttls(self.config.starttls);
        let connected = LdapConnAsync::with_settings(settings, url).await;
        let (driver, mut connection) =
            connected.map_err(|error| format!("cannot connect to {url}: {error}"))?;
        // Ends when the connection is dropped.
        tokio::spawn(driver.drive());
        if let Some((dn, password)) = &self.bind {
            let bound = connection.simple_bind(dn, &password.get()).await;
            bound
                .and_then(LdapResult::success)
                .map_err(|error| format!("cannot bind as {dn}: {error}"))?;
        }
        Ok(connection)
    }

    async fn find(
        &self,
        connection: &mut Ldap,
        name: &str,
        password: Option<&str>,
    ) -> Result<Option<Found>, Source> {
        let config = &self.config;
        let filter = config.filter_for_user(name);
        let attributes = [
            config.username_attribute.as_str(),
            primary_group::SID,
            primary_group::RID,
            password_changes::ATTRIBUTES[0],
            password_changes::ATTRIBUTES[1],
        ];
        let entries = search(connection, &config.user_base, &filter, &attributes).await?;
        let entry = match &entries[..] {
            [] => return Ok(None),
            [entry] => entry,
            [first, second, ..] => {
                tracing::warn!(
                    first = first.dn,
                    second = second.dn,
                    "LDAP entries share a user name; refusing both"
                );
                return Ok(None);
            }
        };
        // Servers also ignore spaces and Unicode forms. Each such spelling would be another
        // identity with its own allowance of guesses.
        let Some(spelling) = values(entry).find(|value| value.to_lowercase() == name) else {
            return Ok(None);
        };
        let groups = self.groups(connection, entry, spelling).await?;
        let is_authenticated = match password {
            Some(password) => match connection.simple_bind(&entry.dn, password).await? {
                result if result.rc == 0 => true,
                result if BIND_REFUSED.contains(&result.rc) => false,
                result => return Err(format!("cannot bind as {}: {result}", entry.dn).into()),
            },
            None => false,
        };
        let user = User::qualified(&Namespace::Ldap.qualify(""), name, &groups);
        Ok(user.map(|user| Found {
            user: Arc::new(User {
                password_version: password_changes::version(entry),
                ..Arc::unwrap_or_clone(user)
            }),
            is_authenticated,
        }))
    }

    /// The names of a user's groups in lower case. Fails rather than return only some of them.
    async fn groups(
        &self,
        connection: &mut Ldap,
        user: &SearchEntry,
        name: &str,
    ) -> Result<BTreeSet<String>, String> {
        let config = &self.config;
        let Some(base) = &config.group_base else {
            return Ok(BTreeSet::new());
        };
        let attribute = [config.group_name_attribute.as_str()];
        let mut filters = vec![config.filter_for_groups(&user.dn, name)];
        if let Some(filter) = primary_group::filter(user) {
            // The primary group is often outside `base`, unlike the groups that contain it.
            if config.follows_nested_groups()
                && let Some(domain) = primary_group::domain(&user.dn)
            {
                for group in search(connection, domain, &filter, &attribute).await? {
                    filters.push(config.filter_for_groups(&group.dn, name));
                }
            }
            filters.push(filter);
        }
        let mut names = BTreeSet::new();
        for filter in &filters {
            let groups = search(connection, base, filter, &attribute).await?;
            names.extend(groups.iter().flat_map(values).map(|it| it.to_lowercase()));
        }
        Ok(names)
    }
}

async fn search(
    connection: &mut Ldap,
    base: &str,
    filter: &str,
    attributes: &[&str],
) -> Result<Vec<SearchEntry>, String> {
    let failed = |error: LdapError| format!("cannot search {base}: {error}");
    let result = connection
        .with_search_options(SearchOptions::new().sizelimit(LDAP_ENTRIES_MAX))
        .search(base, Scope::Subtree, filter, attributes.to_vec())
        .await;
    let (entries, _) = result.map_err(failed)?.success().map_err(failed)?;
    Ok(entries.into_iter().map(SearchEntry::construct).collect())
}

/// The values of the name attribute, however the server spells it.
fn values(entry: &SearchEntry) -> impl Iterator<Item = &String> {
    entry
        .attrs
        .iter()
        .filter(|(name, _)| {
            !primary_group::is_attribute(name) && !password_changes::is_attribute(name)
        })
        .flat_map(|(_, values)| values)
}

fn unavailable(source: Source) -> RegistryError {
    RegistryError::Unavailable {
        what: "the LDAP server",
        source,
    }
}
