//! `auth.ldap`: users and groups of a directory, with cached results and back-off.

mod aliases;
mod connection;
mod inactivity;
mod primary_group;
mod refusal;
mod replicas;
mod search;
mod server;
mod service_account;
mod subject;
pub(crate) mod wire;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use roadstead_base::error::RegistryError;
use roadstead_cluster::conditions::Board;
use roadstead_config::sign_in::Ldap;

use self::server::Server;
use crate::authenticator::cache::{Cache, Fingerprint, fingerprint};
use crate::limits::{FAILURES_PER_ADDRESS, FAILURES_PER_USER};
use crate::users::lockout::Lockout;
use crate::{AuthError, ClientAddress, User};

/// Names are looked up and cached in lower case, because directories ignore case.
pub(crate) struct Directory {
    server: Server,
    ttl: Duration,
    /// Users who exist, or existed and are now `None`. Made-up names are not stored.
    users: Cache<String, (Instant, Option<Arc<User>>)>,
    /// The user names that names with a domain stand for.
    aliases: Cache<String, (Instant, String)>,
    accepted: Cache<Fingerprint, Instant>,
    /// Keeps a client that retries an outdated password from locking the directory account.
    rejected: Cache<Fingerprint, Instant>,
    by_user: Lockout<(IpAddr, String)>,
    by_unknown_user: Lockout<(IpAddr, String)>,
    by_address: Lockout<IpAddr>,
}

impl Directory {
    pub(crate) fn load(board: &Board, config: &Ldap) -> Result<Self, String> {
        Ok(Self {
            server: Server::load(board, config).map_err(|error| format!("auth.ldap: {error}"))?,
            ttl: config.cache_ttl,
            users: Cache::default(),
            aliases: Cache::default(),
            accepted: Cache::default(),
            rejected: Cache::default(),
            by_user: Lockout::new(FAILURES_PER_USER),
            by_unknown_user: Lockout::new(FAILURES_PER_USER),
            by_address: Lockout::new(FAILURES_PER_ADDRESS),
        })
    }

    /// The user as last seen, however long ago. Not for access decisions.
    pub(crate) fn last_seen(&self, name: &str) -> Option<Arc<User>> {
        self.users.lock().get(&name.to_lowercase())?.1.clone()
    }

    /// The same for a name as it was typed.
    pub(crate) fn recognize(&self, typed: &str) -> Option<Arc<User>> {
        let alias = self.aliases.lock().get(&typed.to_lowercase()).cloned();
        self.last_seen(alias.as_ref().map_or(typed, |(_, name)| name))
    }

    /// Returns the user name that a typed name means, so that all its forms share one identity and one
    /// limit on guesses. An unknown name stays as it is.
    pub(crate) async fn user_name(
        &self,
        typed: &str,
        password: &[u8],
        client: ClientAddress,
    ) -> Result<String, AuthError> {
        let typed = typed.to_lowercase();
        let guess = fingerprint(&typed, password);
        if !aliases::may_be_alias(&typed)
            || password.is_empty()
            || self.cached_login(&typed, &guess).is_some()
        {
            return Ok(typed);
        }
        let started = Instant::now();
        let known = self.aliases.lock().get(&typed).cloned();
        match known {
            Some((at, name)) if at.elapsed() < self.ttl => return Ok(name),
            Some(_) => {}
            None => {
                self.by_address.check(&client.network(), guess, started)?;
                self.by_unknown_user
                    .check(&(client.network(), typed.clone()), guess, started)?;
            }
        }
        let _slot = self.server.slot().await?;
        let Some(name) = self.server.resolve(&typed).await? else {
            self.aliases.lock().pop(&typed);
            return Ok(typed);
        };
        self.aliases.lock().put(typed, (started, name.clone()));
        Ok(name)
    }

    /// A user who has authenticated earlier, if the entry still exists and matches the filter.
    pub(crate) async fn user(&self, name: &str) -> Result<Option<Arc<User>>, RegistryError> {
        if let Some(user) = self.cached_user(name) {
            return Ok(user);
        }
        let _slot = self.server.slot().await?;
        if let Some(user) = self.cached_user(name) {
            return Ok(user);
        }
        let started = Instant::now();
        let user = self
            .server
            .look_up(name, None)
            .await?
            .map(|found| found.user);
        self.remember(name, started, user.clone());
        Ok(user)
    }

    /// Like [`Self::user`] for any name, but prefers the directory to the cache. This node's requests
    /// then use the result too.
    pub(crate) async fn refresh(&self, name: &str) -> Result<Option<Arc<User>>, RegistryError> {
        let _slot = self.server.slot().await?;
        let started = Instant::now();
        let user = match self.server.look_up(name, None).await {
            Ok(found) => found.map(|found| found.user),
            Err(error) => return self.cached_user(name).ok_or(error),
        };
        if user.is_some() || self.last_seen(name).is_some() {
            self.remember(name, started, user.clone());
        }
        Ok(user)
    }

    pub(crate) async fn verify(
        &self,
        name: &str,
        password: &[u8],
        client: ClientAddress,
    ) -> Result<Arc<User>, AuthError> {
        // A bind with an empty password is anonymous, and succeeds on many servers (RFC 4513).
        let password = str::from_utf8(password)
            .ok()
            .filter(|text| !text.is_empty() && !text.contains('\0'));
        let password = password.ok_or(AuthError::InvalidCredentials)?;
        let name = name.to_lowercase();
        let guess = fingerprint(&name, password.as_bytes());
        let key = (client.network(), name.clone());
        let lockout = match self.last_seen(&name) {
            Some(_) => &self.by_user,
            None => &self.by_unknown_user,
        };
        lockout.check(&key, guess, Instant::now())?;
        if let Some(user) = self.cached_login(&name, &guess) {
            return user.ok_or(AuthError::InvalidCredentials);
        }
        // Before the bind, so that concurrent and abandoned guesses count.
        lockout.record(key.clone(), guess, Instant::now());
        let user = self.bind(&name, password, guess, key.0).await?;
        lockout.clear(&key);
        Ok(user)
    }

    async fn bind(
        &self,
        name: &str,
        password: &str,
        guess: Fingerprint,
        network: IpAddr,
    ) -> Result<Arc<User>, AuthError> {
        let _slot = self.server.slot().await?;
        if let Some(user) = self.cached_login(name, &guess) {
            return user.ok_or(AuthError::InvalidCredentials);
        }
        let started = Instant::now();
        if !self.accepted.lock().contains(&guess) {
            self.by_address.check(&network, guess, started)?;
        }
        if let Some(found) = self.server.look_up(name, Some(password)).await? {
            self.remember(name, started, Some(Arc::clone(&found.user)));
            if found.is_authenticated {
                self.accepted.lock().put(guess, started);
                return Ok(found.user);
            }
        }
        self.accepted.lock().pop(&guess);
        self.rejected.lock().put(guess, started);
        self.by_address.record(network, guess, Instant::now());
        Err(AuthError::InvalidCredentials)
    }

    fn remember(&self, name: &str, at: Instant, user: Option<Arc<User>>) {
        if let (Some(earlier), Some(current)) = (self.last_seen(name), &user)
            && (earlier.password_version < current.password_version
                || earlier.subject != current.subject)
        {
            // The old password must not start a session that counts as made with the new one.
            self.accepted.lock().clear();
        }
        self.users.lock().put(name.to_owned(), (at, user));
    }

    fn cached_user(&self, name: &str) -> Option<Option<Arc<User>>> {
        let (at, user) = self.users.lock().get(name).cloned()?;
        (at.elapsed() < self.ttl).then_some(user)
    }

    fn cached_login(&self, name: &str, guess: &Fingerprint) -> Option<Option<Arc<User>>> {
        let is_in = |cache: &Cache<Fingerprint, Instant>| {
            cache
                .lock()
                .get(guess)
                .is_some_and(|at| at.elapsed() < self.ttl)
        };
        if is_in(&self.accepted) {
            self.cached_user(name)
        } else {
            is_in(&self.rejected).then_some(None)
        }
    }
}
