//! The configured sources of users.

mod guessing;
pub(crate) mod htpasswd;
pub(crate) mod local_users;
pub(crate) mod lockout;
pub(crate) mod password_changes;
pub(crate) mod passwords;
pub(crate) mod roster;

use roadstead_cluster::boxed;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use roadstead_base::error::RegistryError;
use roadstead_cluster::conditions::Board;
use roadstead_config::sign_in::Namespace;
use roadstead_config::{Auth, NodeConfig};
use roadstead_proto::rpc::state::{Account, Admission};

use self::guessing::{Guessing, Origin};
use self::passwords::Passwords;
use crate::authenticator::cache::{Cache, fingerprint};
use crate::ldap::Directory;
use crate::oidc::{Oidc, Workloads, admission};
use crate::{AuthError, ClientAddress, User};

pub struct Users {
    pub(crate) file: Option<Passwords>,
    /// Set once the metadata is open, and only with `access`.
    pub(crate) replicated: OnceLock<Passwords>,
    /// The imported secrets of robots, which a person may have chosen.
    imported: Passwords,
    directory: Option<Directory>,
    uses_certificates: bool,
    pub oidc: Option<Oidc>,
    /// The settings that users of `oidc` must satisfy.
    pub(crate) admission: Option<Admission>,
    pub(crate) workloads: Workloads,
    /// The name prefix and the stamp of each workload issuer.
    workload_stamps: Vec<(String, String)>,
    /// Where users have logged in with their password.
    familiar: Cache<Origin, ()>,
    guessing: Guessing,
    // Separate, so that made-up names cannot evict the guesses for real users.
    guessing_unknown: Guessing,
    pub session_lifetime: Duration,
    /// The longest lifetime of a new personal token.
    pub personal_token_lifetime: Duration,
}

/// What the source of a name knows about it now.
pub enum Inquiry {
    Active(Arc<User>),
    /// No local user has the name, or its source is not configured.
    Missing,
    /// The directory has no such entry, or has ended the account.
    Inactive,
    /// The source cannot be asked without the user, or it did not respond.
    Unanswered,
}

impl Users {
    pub(crate) fn load(board: &Board, config: &NodeConfig) -> Result<Arc<Self>, String> {
        let sign_in = &config.sign_in;
        Ok(Arc::new(Self {
            file: match &config.auth {
                Auth::Htpasswd { path, .. } => Some(Passwords::load(board, path)?),
                _ => None,
            },
            replicated: OnceLock::new(),
            imported: Passwords::detached(),
            directory: sign_in
                .ldap
                .as_ref()
                .map(|source| Directory::load(board, source))
                .transpose()?,
            uses_certificates: config
                .access
                .as_ref()
                .is_some_and(|it| it.uses_certificates),
            oidc: sign_in
                .oidc
                .as_ref()
                .map(|source| Oidc::load(board, source))
                .transpose()?,
            admission: sign_in.oidc.as_ref().map(|it| admission::of(&it.provider)),
            workloads: Workloads::load(board, &sign_in.workloads)?,
            workload_stamps: sign_in
                .workloads
                .iter()
                .map(|it| (it.prefix.clone(), admission::stamp(it)))
                .collect(),
            familiar: Cache::default(),
            guessing: Guessing::default(),
            guessing_unknown: Guessing::default(),
            session_lifetime: sign_in.session_lifetime,
            personal_token_lifetime: sign_in.personal_token_lifetime,
        }))
    }

    pub fn has_passwords(&self) -> bool {
        self.file.is_some()
            || self.directory.is_some()
            || self.replicated.get().is_some_and(|it| !it.is_empty())
    }

    /// Checks a person's own password. A local name is checked only locally, so it works while the
    /// directory is down and its password is never sent to the directory.
    #[boxed]
    pub async fn by_password(
        &self,
        name: &str,
        password: &[u8],
        client: ClientAddress,
    ) -> Result<Arc<User>, AuthError> {
        let known = self.sources().find(|source| source.user(name).is_some());
        if let (None, Some(directory)) = (known, &self.directory) {
            return Box::pin(self.in_directory(directory, name, password, client)).await;
        }
        let source = known.or_else(|| self.sources().next());
        let source = source.ok_or(AuthError::InvalidCredentials)?;
        let origin = (client.network(), name.to_owned());
        let verify = source.verify(name, password, client);
        self.paced(known.is_some(), origin, password, verify).await
    }

    async fn in_directory(
        &self,
        directory: &Directory,
        typed: &str,
        password: &[u8],
        client: ClientAddress,
    ) -> Result<Arc<User>, AuthError> {
        let name = directory.user_name(typed, password, client).await?;
        // Directories ignore extra spaces.
        let account = Vec::from_iter(name.split_whitespace()).join(" ");
        let is_known = directory.last_seen(&account).is_some();
        let origin = (client.network(), Namespace::Ldap.qualify(&account));
        let verify = directory.verify(&name, password, client);
        self.paced(is_known, origin, password, verify).await
    }

    /// Checks the imported secret of a robot like a password.
    pub(crate) async fn check_imported(
        &self,
        username: &str,
        hash: &str,
        secret: &[u8],
        client: ClientAddress,
    ) -> Result<(), AuthError> {
        let origin = (client.network(), username.to_owned());
        let verify = self
            .imported
            .verify_with(username, Some(hash), secret, client);
        self.paced(true, origin, secret, verify).await.map(drop)
    }

    /// Runs `verify` when it is the turn of this guess.
    async fn paced(
        &self,
        is_known: bool,
        origin: Origin,
        password: &[u8],
        verify: impl Future<Output = Result<Arc<User>, AuthError>>,
    ) -> Result<Arc<User>, AuthError> {
        if self.familiar.lock().get(&origin).is_some() {
            return verify.await;
        }
        let guessing = if is_known {
            &self.guessing
        } else {
            &self.guessing_unknown
        };
        let guess = fingerprint(&origin.1, password);
        let wait = guessing.admit(&origin, guess, Instant::now())?;
        if !wait.is_zero() {
            Box::pin(tokio::time::sleep(wait)).await;
        }
        let user = verify.await?;
        guessing.accept(&origin.1, guess);
        self.familiar.lock().put(origin, ());
        Ok(user)
    }

    /// The current state of an htpasswd or LDAP user who has authenticated earlier.
    pub(crate) async fn by_name(&self, name: &str) -> Result<Option<Arc<User>>, RegistryError> {
        match (Namespace::split(name), &self.directory) {
            (None, _) => Ok(self.local(name)),
            (Some((Namespace::Ldap, name)), Some(directory)) => {
                Box::pin(directory.user(name)).await
            }
            _ => Ok(None),
        }
    }

    /// Asks the source of a name, in order to explain access.
    #[boxed]
    pub async fn inquire(&self, name: &str) -> Inquiry {
        match (Namespace::split(name), &self.directory) {
            (None, _) => self.local(name).map_or(Inquiry::Missing, Inquiry::Active),
            (Some((Namespace::Ldap, name)), Some(directory)) => {
                match Box::pin(directory.refresh(name)).await {
                    Ok(user) => user.map_or(Inquiry::Inactive, Inquiry::Active),
                    Err(_) => Inquiry::Unanswered,
                }
            }
            _ if self.has_source(name) => Inquiry::Unanswered,
            _ => Inquiry::Missing,
        }
    }

    /// Whether the source in the prefix of a user's or a group's name is configured.
    pub fn has_source(&self, name: &str) -> bool {
        match Namespace::split(name) {
            None => false,
            Some((Namespace::Certificate, _)) => self.uses_certificates,
            Some((Namespace::Ldap, _)) => self.directory.is_some(),
            Some((Namespace::Oidc, _)) => self.oidc.is_some(),
            Some((Namespace::Workload, _)) => self.workloads.includes(name),
        }
    }

    /// The owner of an account. An OpenID Connect user has the groups of the last sign-in or check.
    pub(crate) async fn by_account(
        &self,
        name: &str,
        account: Account,
    ) -> Result<Option<Arc<User>>, RegistryError> {
        match &self.oidc {
            Some(oidc) if oidc.has_issued(&account.subject) => {
                let settings = account.admission.as_ref().zip(self.admission.as_ref());
                let is_admitted =
                    settings.is_none_or(|(earlier, current)| admission::implies(earlier, current));
                Ok(is_admitted.then(|| {
                    Arc::new(User {
                        name: name.to_owned(),
                        groups: account.groups,
                        ..User::default()
                    })
                }))
            }
            _ => {
                let user = self.by_name(name).await?;
                Ok(user.filter(|user| !is_successor(user, &account)))
            }
        }
    }

    /// Changes with the settings of the issuer that named this workload.
    pub(crate) fn workload_stamp(&self, name: &str) -> Option<&str> {
        let mut stamps = self.workload_stamps.iter();
        Some(&stamps.find(|(prefix, _)| name.starts_with(prefix))?.1)
    }

    /// The user that a typed name is known to mean, without contacting a server.
    pub(crate) fn recognize(&self, name: &str) -> Option<Arc<User>> {
        self.local(name)
            .or_else(|| self.directory.as_ref()?.recognize(name))
    }

    pub(crate) fn local(&self, name: &str) -> Option<Arc<User>> {
        self.sources().find_map(|it| it.user(name))
    }

    /// Changes with the password hash of a local user, whatever its source.
    pub(crate) fn version(&self, name: &str) -> Option<String> {
        self.sources().find_map(|it| it.version(name))
    }

    /// The sources of local users. The file hides a replicated user of the same name.
    fn sources(&self) -> impl Iterator<Item = &Passwords> {
        self.file.iter().chain(self.replicated.get())
    }

    /// Identifies the current password of a replicated user. It is the same on every node.
    pub(crate) fn replicated_stamp(&self, name: &str) -> Option<String> {
        if self.file.as_ref().is_some_and(|it| it.user(name).is_some()) {
            return None;
        }
        self.replicated.get()?.replicated_stamp(name)
    }
}

/// Whether the directory has given the name of an account to another entry.
fn is_successor(user: &User, account: &Account) -> bool {
    let current = user.subject.as_ref();
    !account.subject.is_empty() && current.is_some_and(|subject| *subject != account.subject)
}
