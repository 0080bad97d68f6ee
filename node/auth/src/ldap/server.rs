//! The LDAP protocol: one connection per lookup, which searches and then binds as the user.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use ldap3::SearchEntry;
use roadstead_base::conditions::Dependency;
use roadstead_base::error::{RegistryError, Source};
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::unix_ms;
use roadstead_config::sign_in;
use roadstead_config::sign_in::Namespace;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::connection::Connection;
use super::replicas::Replicas;
use super::search::{account_attributes, matches_nothing, search, user_names, values};
use super::service_account::Refused;
use super::{aliases, inactivity, primary_group, refusal, subject};
use crate::User;
use crate::authenticator::cache::{Cache, Fingerprint, fingerprint};
use crate::limits::{LDAP_CONNECTIONS_MAX, LDAP_WRONG_PASSWORD_TTL, SOURCE_TIMEOUT};
use crate::users::password_changes;

pub(super) struct Server {
    config: sign_in::Ldap,
    replicas: Replicas,
    lookups: Dependency,
    endings: Dependency,
    user_names: Dependency,
    group_names: Dependency,
    /// Whether the user filter is known to match somebody.
    has_users: AtomicBool,
    /// The last entry with a withheld attribute. Other entries may have other permissions.
    incomplete: Mutex<Option<String>>,
    /// When a password was last called wrong, by the version of the account's password at that time.
    wrong_passwords: Cache<(Fingerprint, u64), Instant>,
    slots: Semaphore,
}

pub(super) struct Found {
    pub(super) user: Arc<User>,
    pub(super) is_authenticated: bool,
}

impl Server {
    pub(super) fn load(board: &Board, config: &sign_in::Ldap) -> Result<Self, Source> {
        Ok(Self {
            config: config.clone(),
            replicas: Replicas::load(board, config)?,
            slots: Semaphore::new(LDAP_CONNECTIONS_MAX),
            endings: Dependency::new(
                board,
                "expired or disabled LDAP accounts may keep their sessions and tokens",
                "let `auth.ldap.binddn` read the attribute; with Active Directory, use port 636 or 389 instead of the global catalog, and with FreeIPA, search below `cn=users,cn=accounts`",
            ),
            user_names: Dependency::new(
                board,
                "the directory has no users for these settings, so none can log in",
                "check `auth.ldap.userbasedn`, `userfilter` and `usernameattribute`; Active Directory uses `sAMAccountName`",
            ),
            group_names: Dependency::new(
                board,
                "LDAP groups have no names, so they grant nothing",
                "check `auth.ldap.groupnameattribute`",
            ),
            has_users: AtomicBool::new(false),
            incomplete: Mutex::default(),
            wrong_passwords: Cache::default(),
            lookups: Dependency::new(
                board,
                "LDAP lookups fail, so the directory's users cannot log in",
                "check the server, the service account and `auth.ldap`; local users and robots still work",
            ),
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
        let found = self
            .run(|mut connection| async move { self.find(&mut connection, name, password).await });
        let found = Box::pin(found).await?;
        // Only this shows that groups can be read.
        if found.is_some() {
            self.lookups.succeeded(1);
        }
        Ok(found)
    }

    /// Returns the user name that a name with a domain stands for.
    pub(super) async fn resolve(&self, name: &str) -> Result<Option<String>, RegistryError> {
        let found = self.run(|mut connection| async move {
            Ok(aliases::resolve(&mut connection, &self.config, name).await?)
        });
        Box::pin(found).await
    }

    async fn run<T, F>(
        &self,
        work: impl FnOnce(Connection) -> F,
    ) -> Result<Option<T>, RegistryError>
    where
        F: Future<Output = Result<Option<T>, Source>>,
    {
        let mut used = None;
        let lookup = async {
            let (replica, connection) = self.replicas.connect().await?;
            used = Some(replica);
            work(connection).await
        };
        let result = timeout(SOURCE_TIMEOUT, lookup).await;
        let result = result.unwrap_or_else(|_| Err("the request timed out".into()));
        if let Some(replica) = used {
            self.replicas.record(replica, result.is_ok());
        }
        match &result {
            Ok(_) => self.lookups.succeeded(0),
            Err(error) if error.is::<Refused>() => self.lookups.refused(0, error),
            Err(error) => self.lookups.failed(used.is_some().into(), error),
        }
        result.map_err(unavailable)
    }

    async fn find(
        &self,
        connection: &mut Connection,
        name: &str,
        password: Option<&str>,
    ) -> Result<Option<Found>, Source> {
        let config = &self.config;
        let filter = config.filter_for_user(&config.username_attribute, name);
        let mut attributes: Vec<&str> = account_attributes().collect();
        attributes.push(&config.username_attribute);
        let entries = search(connection, &config.user_base, &filter, &attributes).await?;
        let entry = match &entries[..] {
            [] => {
                tracing::debug!(base = config.user_base, "no LDAP entry has this user name");
                self.check_users(connection).await;
                return Ok(None);
            }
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
        self.found_users();
        // Servers also ignore spaces and Unicode forms. Each such spelling would be another
        // identity with its own allowance of guesses.
        let spelling = user_names(entry, &config.username_attribute)
            .find(|value| value.to_lowercase() == name);
        let Some(spelling) = spelling else {
            return Ok(None);
        };
        self.report_withheld(entry);
        let now = (unix_ms() / 1_000).cast_signed();
        let ending = match refusal::ended_by(entry, now) {
            None => inactivity::ended_by(connection, entry, now).await,
            ending => ending,
        };
        if let Some(attribute) = ending {
            tracing::info!(
                dn = entry.dn,
                attribute,
                "LDAP account is disabled or has expired"
            );
            return Ok(None);
        }
        let groups = self.groups(connection, entry, spelling).await?;
        tracing::debug!(dn = entry.dn, groups = groups.len(), "LDAP user found");
        let is_authenticated = match password {
            Some(password) => self.check_password(connection, entry, password).await?,
            None => false,
        };
        let user = User::qualified(&Namespace::Ldap.qualify(""), name, &groups);
        Ok(user.map(|user| Found {
            user: Arc::new(User {
                password_version: password_changes::version(entry),
                subject: subject::of(entry),
                ..Arc::unwrap_or_clone(user)
            }),
            is_authenticated,
        }))
    }

    /// Binds as a user, unless the password is known to be wrong. A client that keeps sending an
    /// outdated one would otherwise lock the account.
    async fn check_password(
        &self,
        connection: &mut Connection,
        entry: &SearchEntry,
        password: &str,
    ) -> Result<bool, Source> {
        let version = password_changes::version(entry);
        let attempt = (fingerprint(&entry.dn, password.as_bytes()), version);
        let refused_at = self.wrong_passwords.lock().get(&attempt).copied();
        if refused_at.is_some_and(|time| time.elapsed() < LDAP_WRONG_PASSWORD_TTL) {
            tracing::info!(dn = entry.dn, "wrong LDAP password repeated; not binding");
            return Ok(false);
        }
        let result = connection.bind(&entry.dn, password).await?;
        if result.rc == 0 {
            return Ok(true);
        }
        let failed = || format!("cannot bind as {}: {result}", entry.dn);
        let reason = refusal::of_bind(&result).ok_or_else(failed)?;
        tracing::info!(dn = entry.dn, reason, "LDAP bind refused");
        // Without a version, nothing would show that the password has become the right one.
        if version != 0 && refusal::is_wrong_password(&result) {
            self.wrong_passwords.lock().put(attempt, Instant::now());
        }
        Ok(false)
    }

    /// Tells an unknown name from settings that can match nobody.
    async fn check_users(&self, connection: &mut Connection) {
        if self.has_users.load(Ordering::Relaxed) {
            return;
        }
        let (base, filter) = (&self.config.user_base, self.config.filter_for_all_users());
        if matches_nothing(connection, base, &filter).await {
            self.user_names
                .refused(0, format!("no entry below {base} matches {filter}"));
        } else {
            self.found_users();
        }
    }

    fn found_users(&self) {
        self.has_users.store(true, Ordering::Relaxed);
        self.user_names.succeeded(0);
    }

    fn report_withheld(&self, entry: &SearchEntry) {
        let mut incomplete = lock(&self.incomplete);
        if let Some(attribute) = refusal::withheld(entry) {
            self.endings.refused(
                0,
                format!("the server returns no {attribute} for {}", entry.dn),
            );
            *incomplete = Some(entry.dn.clone());
        } else if incomplete.take_if(|dn| *dn == entry.dn).is_some() {
            self.endings.succeeded(0);
        }
    }

    /// The names of a user's groups in lower case. Fails rather than return only some of them.
    async fn groups(
        &self,
        connection: &mut Connection,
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
        let (mut names, mut last) = (BTreeSet::new(), None);
        for filter in &filters {
            let groups = search(connection, base, filter, &attribute).await?;
            names.extend(groups.iter().flat_map(values).map(|it| it.to_lowercase()));
            last = groups.into_iter().next().or(last);
        }
        match last {
            Some(group) if names.is_empty() => {
                let reason = format!("{} has no {}", group.dn, config.group_name_attribute);
                self.group_names.refused(0, reason);
            }
            Some(_) => self.group_names.succeeded(0),
            None => {}
        }
        Ok(names)
    }
}

fn unavailable(source: Source) -> RegistryError {
    RegistryError::Unavailable {
        what: "the LDAP server",
        source,
    }
}
