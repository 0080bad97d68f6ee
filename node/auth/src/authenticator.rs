//! Turns credentials into a principal.

pub(crate) mod backend;
pub(crate) mod cache;
pub(crate) mod clients;
pub(crate) mod credentials;
pub mod enforcement;

use roadstead_cluster::boxed;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use roadstead_base::net::tls::PeerIdentity;
use roadstead_base::runtime::task::spawn_local;
use roadstead_base::secrets::Keyring;
use roadstead_cluster::Metadata;
use roadstead_config::sign_in::Namespace;
use roadstead_config::{NodeConfig, ROBOT_PREFIX, Rules};

use crate::access::principal::{Identity, Proof};
use crate::accounts::robots::{Robot, Robots};
use crate::accounts::{Accounts, Agent, Holder, Kind, replicated, upkeep};
use crate::oidc::finishing::IdToken;
use crate::oidc::provider_checks;
use crate::tokens::issuer::Issuer;
use crate::tokens::token::{Claims, UNTRUSTED};
use crate::users::passwords::Passwords;
use crate::users::roster::Roster;
use crate::{AuthError, Backend, ClientAddress, Credentials, Intent, Principal, User};

const REVOKED: AuthError =
    AuthError::InvalidToken("the personal token is unknown, revoked or expired");
const ENDED: AuthError = AuthError::InvalidToken("the session has expired or was ended");

/// How a client is told to authenticate.
#[derive(Debug)]
pub enum Challenge<'a> {
    Basic {
        realm: &'a str,
    },
    Bearer {
        realm: &'a str,
        service: &'a str,
        redirect_path: Option<&'a str>,
    },
    /// A Bearer challenge that points to this registry's token endpoint.
    BuiltIn,
}

/// What a request is for. Some requests are admitted with credentials that others are not.
#[derive(Debug, Clone, Copy)]
pub struct Purpose<'a> {
    pub intent: Intent,
    /// Its repositories, if it does nothing but pull. See [`Authenticator::fallback`].
    pub pulled: &'a [&'a str],
    /// Its repositories, if it can be a step of a push, which an expired ID token may finish.
    pub pushed: &'a [&'a str],
}

impl From<Intent> for Purpose<'_> {
    fn from(intent: Intent) -> Self {
        Self {
            intent,
            pulled: &[],
            pushed: &[],
        }
    }
}

pub struct Authenticator {
    backend: Backend,
    robots: Robots,
    accounts: Option<Accounts>,
    issuer: Option<Issuer>,
    uses_certificates: bool,
    metadata: Metadata,
    local_after: Duration,
}

impl Authenticator {
    /// After `local_after` without a quorum, reads are authenticated against local state.
    #[boxed]
    pub async fn start(
        backend: Backend,
        config: &NodeConfig,
        datadir: &Path,
        metadata: &Metadata,
        keyring: &Keyring,
        local_after: Duration,
    ) -> Result<Self, String> {
        let access = config.access.as_ref();
        let issuer = match access {
            Some(access) => Some(
                Issuer::start(
                    datadir,
                    access.token_lifetime,
                    metadata.clone(),
                    local_after,
                )
                .await?,
            ),
            None => None,
        };
        if let Backend::Rules { users, .. } = &backend {
            (users.replicated).get_or_init(|| Passwords::replicated(metadata.clone()));
        }
        let accounts = match backend.users() {
            Some(users) => Some(Accounts::new(
                Arc::clone(users),
                metadata.clone(),
                keyring.clone(),
                Roster::open(datadir, config.archive.is_only_copy)?,
                local_after,
            )),
            None => None,
        };
        if let Some(accounts) = &accounts {
            spawn_local(upkeep::run(accounts.clone()));
            spawn_local(provider_checks::run(accounts.clone()));
        }
        Ok(Self {
            accounts,
            backend,
            robots: Robots::new(metadata.clone(), local_after),
            issuer,
            uses_certificates: access.is_some_and(|access| access.uses_certificates),
            metadata: metadata.clone(),
            local_after,
        })
    }

    pub fn allows_anonymous_writes(&self) -> bool {
        let Backend::Rules { rules, .. } = &self.backend else {
            return false;
        };
        let rules = rules.get();
        let anonymous = rules.list.iter().filter(|rule| rule.is_anonymous);
        let mut actions = anonymous.flat_map(|rule| &rule.grant.actions);
        actions.any(|action| *action != roadstead_config::Action::Pull)
    }

    /// The access rules in effect, if `access` is configured.
    pub fn rules(&self) -> Option<Arc<Rules>> {
        match &self.backend {
            Backend::Rules { rules, .. } => Some(rules.get()),
            Backend::Silly { .. } | Backend::External(_) | Backend::Basic { .. } => None,
        }
    }

    /// Changes with each reload of the htpasswd file. It is `None` without such a file.
    pub fn htpasswd_generation(&self) -> Option<u64> {
        let file = self.backend.users().and_then(|it| it.file.as_ref());
        file.map(Passwords::generation)
    }

    pub fn htpasswd_users(&self) -> Vec<String> {
        let file = self.backend.users().and_then(|it| it.file.as_ref());
        file.map(Passwords::names).unwrap_or_default()
    }

    /// Waits until this node has every acknowledged change of projects, users and groups. Looking up
    /// a robot, a session or a personal token has the same effect.
    ///
    /// Resources only grant, so a node that has none cannot allow too much and need not wait.
    async fn catch_up(&self, intent: Intent) -> Result<(), AuthError> {
        if matches!(self.backend, Backend::Rules { .. }) && self.metadata.resources()?.count() > 0 {
            let barrier =
                replicated::find(&self.metadata, self.local_after, intent, |_| Ok(Some(())));
            Box::pin(barrier).await?;
        }
        Ok(())
    }

    /// The built-in token service, if it is enabled.
    pub fn issuer(&self) -> Option<&Issuer> {
        self.issuer.as_ref()
    }

    /// Sessions and personal tokens. `None` with `auth.token` and `auth.silly`.
    pub fn accounts(&self) -> Option<&Accounts> {
        self.accounts.as_ref()
    }

    /// The account that an unverified name refers to. Any other name may be a mistyped password,
    /// and must not be logged.
    pub fn recognize(&self, name: &str) -> Option<String> {
        match name.strip_prefix(ROBOT_PREFIX) {
            Some(robot) => self.robots.is_known(robot).then(|| name.to_owned()),
            None => match self.robot_by_login(name) {
                Ok(Some(robot)) => Some(format!("{ROBOT_PREFIX}{robot}")),
                _ => Some(self.backend.users()?.recognize(name)?.name.clone()),
            },
        }
    }

    /// The robot that has a login name. A local user of that name hides it, but one in a directory
    /// does not, so that a robot's secret is never sent there.
    fn robot_by_login(&self, name: &str) -> Result<Option<String>, AuthError> {
        match self.backend.users() {
            Some(users) if users.local(name).is_none() => self.robots.by_login(name),
            _ => Ok(None),
        }
    }

    pub fn challenge(&self) -> Challenge<'_> {
        match &self.backend {
            Backend::Silly { realm, service } => Challenge::Bearer {
                realm,
                service,
                redirect_path: None,
            },
            Backend::External(server) => Challenge::Bearer {
                realm: &server.config.realm,
                service: &server.config.service,
                redirect_path: server.config.redirect_path.as_deref(),
            },
            Backend::Basic { realm, .. } => Challenge::Basic { realm },
            Backend::Rules { .. } => Challenge::BuiltIn,
        }
    }

    /// Invalid credentials are an error even where an anonymous client would be allowed.
    #[boxed]
    pub async fn authenticate<'a>(
        &'a self,
        credentials: &Credentials<'_>,
        certificate: Option<&PeerIdentity>,
        client: ClientAddress,
        Purpose { intent, pushed, .. }: Purpose<'a>,
    ) -> Result<Principal, AuthError> {
        let (mut principal, token) = match (&self.backend, credentials) {
            (Backend::Rules { .. }, Credentials::None) => {
                self.catch_up(intent).await?;
                (self.by_certificate(certificate), None)
            }
            (_, Credentials::None) => return Err(AuthError::Required),
            (Backend::Silly { .. }, _) => (self.user(User::named("silly"), Proof::None), None),
            (
                Backend::Basic { .. } | Backend::Rules { .. },
                Credentials::Basic { user, password },
            ) => (
                self.by_password(user, password, client, intent).await?,
                None,
            ),
            (Backend::Rules { .. }, Credentials::Bearer(token)) => {
                let claims = self.issuer().ok_or(UNTRUSTED)?.verify(token).await?;
                (
                    self.by_token(&claims, certificate, intent).await?,
                    Some(claims),
                )
            }
            (Backend::External(server), Credentials::Bearer(token)) => {
                let claims = server.verify(token)?;
                let principal = match claims.sub.as_str() {
                    "" => self.principal(Identity::Anonymous, Proof::None),
                    name => self.user(User::named(name), Proof::ExternalToken),
                };
                (principal, Some(claims))
            }
            (Backend::External(_), Credentials::Basic { .. }) => return Err(AuthError::Required),
            (Backend::External(_), Credentials::Malformed) => {
                return Err(AuthError::InvalidToken("malformed or too large"));
            }
            (Backend::Basic { .. }, Credentials::Bearer(_)) | (_, Credentials::Malformed) => {
                return Err(AuthError::InvalidCredentials);
            }
        };
        if principal.has_expired() {
            Box::pin(principal.limit_to_pushes(&self.metadata, pushed)).await?;
        }
        self.check_withheld(&principal)?;
        Ok(Principal { token, ..principal })
    }

    fn check_withheld(&self, principal: &Principal) -> Result<(), AuthError> {
        match self.metadata.withheld()? {
            Some(withheld) if principal.is_withheld(&withheld) => Err(AuthError::Withheld),
            _ => Ok(()),
        }
    }

    /// Refuses a user's correct password while the review of a restore lists it.
    pub fn admit_password(&self, user: Arc<User>) -> Result<Arc<User>, AuthError> {
        let principal = self.user(Arc::clone(&user), Proof::Password { stamp: None });
        self.check_withheld(&principal).map(|()| user)
    }

    /// Returns an anonymous principal in place of a refused password, if `access.anonymousfallback`
    /// is set and the request only pulls public repositories. A cache would take a private image
    /// that an anonymous token cannot see for a deleted one.
    #[boxed]
    pub async fn fallback(
        &self,
        error: &AuthError,
        pulled: &[&str],
    ) -> Result<Option<Principal>, AuthError> {
        use AuthError as E;
        let is_refused = matches!(
            error,
            E::InvalidCredentials
                | E::RobotExpired
                | E::RobotDisabled
                | E::Withheld
                | E::InvalidToken(_)
                | E::Backoff(_)
        );
        let is_enabled = self.rules().is_some_and(|it| it.has_anonymous_fallback);
        if !is_enabled || !is_refused || pulled.is_empty() {
            return Ok(None);
        }
        self.catch_up(Intent::Read).await?;
        let anonymous = self.principal(Identity::Anonymous, Proof::None);
        let is_public = pulled.iter().all(|it| anonymous.is_public(it));
        Ok(is_public.then_some(anonymous))
    }

    pub fn by_session(&self, session: &Holder) -> Principal {
        let proof = Proof::Session(session.credential_id.clone());
        self.user(Arc::clone(&session.user), proof)
    }

    fn user(&self, user: Arc<User>, proof: Proof) -> Principal {
        self.principal(Identity::User(user), proof)
    }

    fn personal_token(&self, holder: Holder) -> Principal {
        let user = self.user(holder.user, Proof::PersonalToken(holder.credential_id));
        Principal {
            limits: user.limits.clone().or(holder.limits),
            ..user
        }
    }

    fn robot(&self, robot: Arc<Robot>) -> Principal {
        let proof = Proof::RobotSecret(robot.credential_id.clone());
        self.principal(Identity::Robot(robot), proof)
    }

    fn principal(&self, identity: Identity, proof: Proof) -> Principal {
        let rules = self.rules();
        // Unreadable resources grant nothing.
        let resources = rules.as_ref().and_then(|_| self.metadata.resources().ok());
        let mut principal = Principal {
            identity,
            rules,
            token: None,
            limits: None,
            proof,
            resources,
        };
        // An incomplete review of a restore may lack any client, so only administrators keep access.
        let is_incomplete = matches!(self.metadata.withheld(), Ok(Some(it)) if it.is_everything());
        if is_incomplete && !principal.is_admin() {
            principal.limits = Some(Arc::new([]));
        }
        principal
    }

    /// Sessions, personal tokens and workload tokens name their own user, so `name` is ignored for them.
    async fn by_password(
        &self,
        name: &str,
        password: &[u8],
        client: ClientAddress,
        intent: Intent,
    ) -> Result<Principal, AuthError> {
        let accounts = self.accounts().ok_or(AuthError::InvalidCredentials)?;
        let (robots, users) = (&self.robots, &accounts.users);
        if let Some(name) = name.strip_prefix(ROBOT_PREFIX) {
            let robot = robots.by_secret(name, password, users, client, intent);
            return Ok(self.robot(robot.await?));
        }
        if Kind::PersonalToken.owner(password).is_some() {
            let holder = Box::pin(accounts.by_secret(Kind::PersonalToken, password, intent))
                .await?
                .ok_or(REVOKED)?;
            return Ok(self.personal_token(holder));
        }
        // Commands that use the registry API have only the session that `roadstead login` saved.
        if let Some(agent) = Agent::of(password) {
            if agent == Agent::Browser {
                return Err(AuthError::InvalidCredentials);
            }
            let session = Box::pin(accounts.by_secret(Kind::Session, password, intent)).await?;
            return Ok(self.by_session(&session.ok_or(ENDED)?));
        }
        self.catch_up(intent).await?;
        if let Some(workload) = accounts.users.workloads.verify(password).await {
            let user = workload?;
            let proof = Proof::Workload {
                stamp: accounts.users.workload_stamp(&user.name).map(str::to_owned),
                id_token: Some(IdToken::of(password).ok_or(UNTRUSTED)?),
            };
            return Ok(self.user(user, proof));
        }
        if let Some(name) = self.robot_by_login(name)? {
            let robot = robots.by_secret(&name, password, users, client, intent);
            return Ok(self.robot(Box::pin(robot).await?));
        }
        let stamp = accounts.password_stamp(name);
        let user = accounts.users.by_password(name, password, client).await?;
        let stamp = stamp.or_else(|| user.directory_stamp());
        Ok(self.user(user, Proof::Password { stamp }))
    }

    /// Looks up the subject and its groups again, so that a token does not outlive its account.
    async fn by_token(
        &self,
        claims: &Claims,
        certificate: Option<&PeerIdentity>,
        intent: Intent,
    ) -> Result<Principal, AuthError> {
        let (name, stamp) = (&claims.sub, claims.stamp.as_deref());
        if claims.credential.is_none() {
            self.catch_up(intent).await?;
        }
        if name.is_empty() {
            return Ok(self.by_certificate(certificate));
        }
        if let Some(name) = name.strip_prefix(ROBOT_PREFIX) {
            let robot = self
                .robots
                .by_token(name, claims.credential.as_deref(), intent);
            return Ok(self.robot(robot.await?));
        }
        let accounts = self.accounts().ok_or(UNTRUSTED)?;
        if let Some(id) = &claims.credential {
            if let Some(id) = id.strip_prefix("session:") {
                let session = Box::pin(accounts.by_id(Kind::Session, name, id, intent)).await?;
                return Ok(self.by_session(&session.ok_or(ENDED)?));
            }
            let holder = Box::pin(accounts.by_id(Kind::PersonalToken, name, id, intent)).await?;
            let holder = holder.ok_or(REVOKED)?;
            return Ok(self.personal_token(holder));
        }
        if accounts.users.workloads.includes(name) {
            if stamp.is_some() && stamp != accounts.users.workload_stamp(name) {
                return Err(AuthError::InvalidToken(
                    "the settings of its issuer have changed",
                ));
            }
            let user = Arc::new(User {
                name: name.clone(),
                groups: claims.groups.clone(),
                ..User::default()
            });
            return Ok(self.user(
                user,
                Proof::Workload {
                    stamp: None,
                    id_token: claims.id_token.clone(),
                },
            ));
        }
        let user = accounts.users.by_name(name).await?;
        let user = user.ok_or(AuthError::InvalidToken("the user no longer exists"))?;
        if stamp
            .is_some_and(|it| accounts.is_outdated(name, it) || user.has_changed_password_since(it))
        {
            return Err(AuthError::InvalidToken("the password has changed"));
        }
        Ok(self.user(user, Proof::Password { stamp: None }))
    }

    fn by_certificate(&self, certificate: Option<&PeerIdentity>) -> Principal {
        let peer = certificate.filter(|_| self.uses_certificates);
        let user = peer.and_then(|peer| {
            let prefix = Namespace::Certificate.qualify("");
            User::qualified(&prefix, &peer.common_name, &peer.organizations)
        });
        match user {
            Some(user) => self.user(user, Proof::Certificate),
            None => self.principal(Identity::Anonymous, Proof::None),
        }
    }
}
