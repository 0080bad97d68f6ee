//! Checks passwords off the request threads, with cached results and back-off.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use roadstead_base::error::RegistryError;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::Metadata;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::reload::{Partial, Reloading};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::htpasswd::{Htpasswd, is_match};
use super::local_users::LocalUsers;
use super::lockout::Lockout;
use crate::accounts::secret::version;
use crate::authenticator::cache::{Cache, Fingerprint, fingerprint};
use crate::limits::{FAILURES_PER_ADDRESS, FAILURES_PER_USER, HASH_QUEUE_TIMEOUT};
use crate::{AuthError, ClientAddress, User};

pub(crate) struct Passwords {
    source: Origin,
    hashing: Arc<Semaphore>,
    by_user: Lockout<(IpAddr, String)>,
    // Separate, so that made-up names cannot evict the failures of real users.
    by_unknown_user: Lockout<(IpAddr, String)>,
    by_address: Arc<Lockout<IpAddr>>,
}

enum Origin {
    File(Reloading<Source>),
    Resources(LocalUsers),
    /// Only a cache. The caller gives the hash.
    Caller(Arc<Source>),
}

impl Origin {
    fn get(&self) -> Arc<Source> {
        match self {
            Self::File(file) => file.get(),
            Self::Resources(users) => users.get(),
            Self::Caller(source) => Arc::clone(source),
        }
    }
}

/// One version of the file. A reload discards the cached results with it.
pub(crate) struct Source {
    file: Arc<Htpasswd>,
    /// The file before the latest reload.
    previous: Option<Arc<Htpasswd>>,
    /// The number of reloads.
    generation: u64,
    accepted: Cache<Fingerprint, Arc<User>>,
    // Separate, so that wrong passwords cannot evict correct ones.
    rejected: Cache<Fingerprint, ()>,
}

impl Source {
    pub(crate) fn new(
        file: Arc<Htpasswd>,
        previous: Option<Arc<Htpasswd>>,
        generation: u64,
    ) -> Self {
        Self {
            file,
            previous,
            generation,
            accepted: Cache::default(),
            rejected: Cache::default(),
        }
    }

    fn cached(&self, guess: &Fingerprint) -> Option<Result<Arc<User>, AuthError>> {
        if let Some(user) = self.accepted.lock().get(guess) {
            return Some(Ok(Arc::clone(user)));
        }
        self.rejected
            .lock()
            .get(guess)
            .map(|()| Err(AuthError::InvalidCredentials))
    }
}

impl Passwords {
    pub(crate) fn load(board: &Board, path: &Path) -> Result<Self, String> {
        let name = path.display().to_string();
        let latest = RefCell::new((None, 0));
        let source = Reloading::watch_grants(
            board,
            "auth.htpasswd",
            vec![path.to_owned()],
            move |contents| {
                let parsed = Htpasswd::parse(&contents[0]);
                let file = Arc::new(parsed.value);
                let (previous, generation) =
                    latest.replace_with(|(_, count)| (Some(Arc::clone(&file)), *count + 1));
                Ok(Partial {
                    value: Source::new(file, previous, generation),
                    problem: parsed.problem.map(|problem| format!("{name}:{problem}")),
                })
            },
        );
        let source = source.map_err(|error| format!("auth.htpasswd: {error}"))?;
        Ok(Self::new(Origin::File(source)))
    }

    /// Checks the passwords of the replicated users.
    pub(crate) fn replicated(metadata: Metadata) -> Self {
        Self::new(Origin::Resources(LocalUsers::new(metadata)))
    }

    /// Has no users of its own, and is for [`Self::verify_with`].
    pub(crate) fn detached() -> Self {
        let file = Arc::new(Htpasswd::of(std::iter::empty()));
        Self::new(Origin::Caller(Arc::new(Source::new(file, None, 0))))
    }

    fn new(source: Origin) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            source,
            hashing: Arc::new(Semaphore::new(cores.div_ceil(2))),
            by_user: Lockout::new(FAILURES_PER_USER),
            by_unknown_user: Lockout::new(FAILURES_PER_USER),
            by_address: Arc::new(Lockout::new(FAILURES_PER_ADDRESS)),
        }
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.source.get().file.names().cloned().collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.source.get().file.names().next().is_none()
    }

    /// The stamp of a replicated user's password.
    pub(crate) fn replicated_stamp(&self, name: &str) -> Option<String> {
        match &self.source {
            Origin::File(_) | Origin::Caller(_) => None,
            Origin::Resources(users) => users.stamp(name),
        }
    }

    /// The user, if the account still exists.
    pub(crate) fn user(&self, name: &str) -> Option<Arc<User>> {
        self.source.get().file.user(name)
    }

    /// Changes with the user's entry. It does not help to guess the password, because the entry's
    /// salt stays secret.
    pub(crate) fn version(&self, name: &str) -> Option<String> {
        Some(version(self.source.get().file.hash(name)?.as_bytes()))
    }

    /// The version of each user's entry.
    pub(crate) fn versions(&self) -> BTreeMap<String, String> {
        let file = &self.source.get().file;
        let entry = |name: &String| Some((name.clone(), version(file.hash(name)?.as_bytes())));
        file.names().filter_map(entry).collect()
    }

    /// The version before the latest reload.
    pub(crate) fn previous_version(&self, name: &str) -> Option<String> {
        Some(version(
            self.source.get().previous.as_ref()?.hash(name)?.as_bytes(),
        ))
    }

    /// Changes with each reload.
    pub(crate) fn generation(&self) -> u64 {
        self.source.get().generation
    }

    pub(crate) async fn verify(
        &self,
        name: &str,
        password: &[u8],
        client: ClientAddress,
    ) -> Result<Arc<User>, AuthError> {
        self.verify_with(name, None, password, client).await
    }

    /// Checks a password against the given hash, or else against the user's own.
    pub(crate) async fn verify_with(
        &self,
        name: &str,
        hash: Option<&str>,
        password: &[u8],
        client: ClientAddress,
    ) -> Result<Arc<User>, AuthError> {
        // A cached result holds only for its hash.
        let guess = fingerprint(hash.unwrap_or(name), password);
        let key = (client.network(), name.to_owned());
        let now = Instant::now();
        let lockout = match hash.is_some() || self.user(name).is_some() {
            true => &self.by_user,
            false => &self.by_unknown_user,
        };
        // Before the cache, which would otherwise confirm guesses at full speed.
        lockout.check(&key, guess, now)?;
        if let Some(result) = self.source.get().cached(&guess) {
            return result;
        }
        // Before hashing, so that concurrent and abandoned guesses count.
        lockout.record(key.clone(), guess, now);
        let user = Box::pin(self.hash(name, hash, password, guess, key.0)).await?;
        lockout.clear(&key);
        Ok(user)
    }

    async fn hash(
        &self,
        name: &str,
        hash: Option<&str>,
        password: &[u8],
        guess: Fingerprint,
        network: IpAddr,
    ) -> Result<Arc<User>, AuthError> {
        let Ok(Ok(permit)) = timeout(
            HASH_QUEUE_TIMEOUT,
            Arc::clone(&self.hashing).acquire_owned(),
        )
        .await
        else {
            return Err(AuthError::Backoff(HASH_QUEUE_TIMEOUT));
        };
        let source = self.source.get();
        if let Some(result) = source.cached(&guess) {
            return result;
        }
        self.by_address.check(&network, guess, Instant::now())?;
        let (name, password, by_address) = (
            name.to_owned(),
            password.to_vec(),
            Arc::clone(&self.by_address),
        );
        let hash = hash.map(str::to_owned);
        let hashed = spawn_blocking(move || {
            let _permit = permit;
            let user = match hash {
                Some(hash) => is_match(&password, &hash).then(|| User::named(&name)),
                None => source.file.verify(&name, &password),
            };
            let Some(user) = user else {
                source.rejected.lock().put(guess, ());
                by_address.record(network, guess, Instant::now());
                return Err(AuthError::InvalidCredentials);
            };
            source.accepted.lock().put(guess, Arc::clone(&user));
            Ok(user)
        });
        hashed
            .await
            .map_err(|error| RegistryError::Internal(error.into()))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{CACHE_ENTRIES, FAILURE_WINDOW};

    #[tokio::test]
    async fn unknown_users_do_not_reset_the_backoff_of_a_real_user() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let hash = bcrypt::hash("secret", 4).unwrap();
        std::fs::write(&file, format!("alice:{hash}")).unwrap();
        let passwords = Passwords::load(&Board::default(), file.path()).unwrap();
        let client = ClientAddress(IpAddr::from([192, 0, 2, 1]));
        passwords.verify("alice", b"secret", client).await.unwrap();
        // Dated in the future, so that the delays outlast the test.
        let later = Instant::now() + FAILURE_WINDOW;
        for guess in (0..=u8::MAX).map(|byte| [byte; 32]) {
            let key = (client.0, "alice".to_owned());
            passwords.by_user.record(key, guess, later);
            passwords.by_address.record(client.0, guess, later);
        }
        let unknown = (0..CACHE_ENTRIES.get()).map(|number| number.to_string());
        for name in unknown.chain(["alice".to_owned()]) {
            let result = passwords.verify(&name, b"secret", client).await;
            assert!(matches!(result, Err(AuthError::Backoff(_))), "{name}");
        }
    }
}
