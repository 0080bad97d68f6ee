//! Turns credentials into a principal.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use roadstead_cluster::Metadata;

use super::accounts::{Accounts, Holder, Kind};
use super::issuer::Issuer;
use super::principal::Identity;
use super::robots::Robots;
use super::token::{Claims, UNTRUSTED};
use super::{AuthError, Backend, ClientAddress, Credentials, Intent, Principal, User};
use crate::config::sign_in::Namespace;
use crate::config::{Access, ROBOT_PREFIX};
use crate::net::tls::PeerIdentity;

const REVOKED: AuthError =
    AuthError::InvalidToken("the personal token is unknown, revoked or expired");

/// How a client is told to authenticate.
#[derive(Debug)]
pub(crate) enum Challenge<'a> {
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

pub(crate) struct Authenticator {
    backend: Backend,
    robots: Robots,
    accounts: Option<Accounts>,
    issuer: Option<Issuer>,
    uses_certificates: bool,
}

impl Authenticator {
    /// After `local_after` without a quorum, reads are authenticated against local state.
    pub(crate) async fn start(
        backend: Backend,
        access: Option<&Access>,
        datadir: &Path,
        metadata: &Metadata,
        local_after: Duration,
    ) -> Result<Self, String> {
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
        Ok(Self {
            accounts: backend
                .users()
                .map(|users| Accounts::new(Arc::clone(users), metadata.clone(), local_after)),
            backend,
            robots: Robots::new(metadata.clone(), local_after),
            issuer,
            uses_certificates: access.is_some_and(|access| access.uses_certificates),
        })
    }

    /// The built-in token service, if it is enabled.
    pub(crate) fn issuer(&self) -> Option<&Issuer> {
        self.issuer.as_ref()
    }

    /// Sessions and personal tokens. `None` with `auth.token` and `auth.silly`.
    pub(crate) fn accounts(&self) -> Option<&Accounts> {
        self.accounts.as_ref()
    }

    /// The account that an unverified name refers to. Any other name may be a mistyped password,
    /// and must not be logged.
    pub(crate) fn recognize(&self, name: &str) -> Option<String> {
        match name.strip_prefix(ROBOT_PREFIX) {
            Some(robot) => self.robots.is_known(robot).then(|| name.to_owned()),
            None => Some(self.backend.users()?.recognize(name)?.name.clone()),
        }
    }

    pub(crate) fn challenge(&self) -> Challenge<'_> {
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
    pub(crate) async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
        certificate: Option<&PeerIdentity>,
        client: ClientAddress,
        intent: Intent,
    ) -> Result<Principal, AuthError> {
        let (identity, token) = match (&self.backend, credentials) {
            (Backend::Rules { .. }, Credentials::None) => (self.by_certificate(certificate), None),
            (_, Credentials::None) => return Err(AuthError::Required),
            (Backend::Silly { .. }, _) => (Identity::User(User::named("silly")), None),
            (
                Backend::Basic { .. } | Backend::Rules { .. },
                Credentials::Basic { user, password },
            ) => return self.by_password(user, password, client, intent).await,
            (Backend::Rules { .. }, Credentials::Bearer(token)) => {
                let claims = self.issuer().ok_or(UNTRUSTED)?.verify(token).await?;
                (
                    self.by_token(&claims, certificate, intent).await?,
                    Some(claims),
                )
            }
            (Backend::External(server), Credentials::Bearer(token)) => {
                let claims = server.verify(token)?;
                let identity = match claims.sub.as_str() {
                    "" => Identity::Anonymous,
                    name => Identity::User(User::named(name)),
                };
                (identity, Some(claims))
            }
            (Backend::External(_), Credentials::Basic { .. }) => return Err(AuthError::Required),
            (Backend::External(_), Credentials::Malformed) => {
                return Err(AuthError::InvalidToken("malformed or too large"));
            }
            (Backend::Basic { .. }, Credentials::Bearer(_)) | (_, Credentials::Malformed) => {
                return Err(AuthError::InvalidCredentials);
            }
        };
        Ok(Principal {
            token,
            ..self.principal(identity)
        })
    }

    pub(crate) fn by_session(&self, session: &Holder) -> Principal {
        self.principal(Identity::User(Arc::clone(&session.user)))
    }

    fn principal(&self, identity: Identity) -> Principal {
        let rules = match &self.backend {
            Backend::Rules { rules, .. } => Some(rules.get()),
            Backend::Silly { .. } | Backend::External(_) | Backend::Basic { .. } => None,
        };
        Principal {
            identity,
            rules,
            token: None,
            personal_token_id: None,
        }
    }

    /// Personal and workload tokens name their own user, so `name` is ignored for them.
    async fn by_password(
        &self,
        name: &str,
        password: &[u8],
        client: ClientAddress,
        intent: Intent,
    ) -> Result<Principal, AuthError> {
        if let Some(name) = name.strip_prefix(ROBOT_PREFIX) {
            let robot = self.robots.by_secret(name, password, intent).await?;
            return Ok(self.principal(Identity::Robot(robot)));
        }
        let accounts = self.accounts().ok_or(AuthError::InvalidCredentials)?;
        if Kind::PersonalToken.owner(password).is_some() {
            let holder = Box::pin(accounts.by_secret(Kind::PersonalToken, password, intent))
                .await?
                .ok_or(REVOKED)?;
            return Ok(Principal {
                personal_token_id: Some(holder.credential_id),
                ..self.principal(Identity::User(holder.user))
            });
        }
        let user = match accounts.users.workloads.verify(password).await {
            Some(workload) => workload?,
            None => accounts.users.by_password(name, password, client).await?,
        };
        Ok(self.principal(Identity::User(user)))
    }

    /// Looks up the subject and its groups again, so that a token does not outlive its account.
    async fn by_token(
        &self,
        claims: &Claims,
        certificate: Option<&PeerIdentity>,
        intent: Intent,
    ) -> Result<Identity, AuthError> {
        if claims.sub.is_empty() {
            return Ok(self.by_certificate(certificate));
        }
        if let Some(name) = claims.sub.strip_prefix(ROBOT_PREFIX) {
            return self
                .robots
                .by_token(name, claims.credential.as_deref(), intent)
                .await
                .map(Identity::Robot);
        }
        let accounts = self.accounts().ok_or(UNTRUSTED)?;
        let user = if let Some(id) = &claims.credential {
            let holder = Box::pin(accounts.by_token_id(&claims.sub, id, intent)).await?;
            holder.ok_or(REVOKED)?.user
        } else if accounts.users.workloads.includes(&claims.sub) {
            Arc::new(User {
                name: claims.sub.clone(),
                groups: claims.groups.clone(),
            })
        } else {
            let user = accounts.users.by_name(&claims.sub).await?;
            user.ok_or(AuthError::InvalidToken("the user no longer exists"))?
        };
        Ok(Identity::User(user))
    }

    fn by_certificate(&self, certificate: Option<&PeerIdentity>) -> Identity {
        let peer = certificate.filter(|_| self.uses_certificates);
        let user = peer.and_then(|peer| {
            let prefix = Namespace::Certificate.qualify("");
            User::qualified(&prefix, &peer.common_name, &peer.organizations)
        });
        user.map_or(Identity::Anonymous, Identity::User)
    }
}
