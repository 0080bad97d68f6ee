//! Turns credentials into a principal.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use roadstead_cluster::Metadata;

use super::credentials::is_user_name;
use super::issuer::Issuer;
use super::principal::Identity;
use super::robots::Robots;
use super::token::{Claims, UNTRUSTED};
use super::{AuthError, Backend, ClientAddress, Credentials, Principal, User};
use crate::config::{Access, ROBOT_PREFIX};
use crate::net::tls::PeerIdentity;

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
    issuer: Option<Issuer>,
    uses_certificates: bool,
}

impl Authenticator {
    /// After `local_after` without a quorum, credentials are checked against local state.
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
    ) -> Result<Principal, AuthError> {
        let (identity, token) = match (&self.backend, credentials) {
            (Backend::Rules { .. }, Credentials::None) => (self.by_certificate(certificate), None),
            (_, Credentials::None) => return Err(AuthError::Required),
            (Backend::Silly { .. }, _) => (Identity::User(User::named("silly")), None),
            (
                Backend::Basic { .. } | Backend::Rules { .. },
                Credentials::Basic { user, password },
            ) => (self.by_password(user, password, client).await?, None),
            (Backend::Rules { .. }, Credentials::Bearer(token)) => {
                let claims = self.issuer().ok_or(UNTRUSTED)?.verify(token).await?;
                (self.by_token(&claims, certificate).await?, Some(claims))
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
        let rules = match &self.backend {
            Backend::Rules { rules, .. } => Some(rules.get()),
            Backend::Silly { .. } | Backend::External(_) | Backend::Basic { .. } => None,
        };
        Ok(Principal {
            identity,
            rules,
            token,
        })
    }

    async fn by_password(
        &self,
        user: &str,
        password: &[u8],
        client: ClientAddress,
    ) -> Result<Identity, AuthError> {
        if let Some(name) = user.strip_prefix(ROBOT_PREFIX) {
            return self
                .robots
                .by_secret(name, password)
                .await
                .map(Identity::Robot);
        }
        let passwords = self
            .backend
            .passwords()
            .ok_or(AuthError::InvalidCredentials)?;
        passwords
            .verify(user, password, client)
            .await
            .map(Identity::User)
    }

    /// Looks up the subject again, so that a token does not outlive its account.
    async fn by_token(
        &self,
        claims: &Claims,
        certificate: Option<&PeerIdentity>,
    ) -> Result<Identity, AuthError> {
        if claims.sub.is_empty() {
            return Ok(self.by_certificate(certificate));
        }
        if let Some(name) = claims.sub.strip_prefix(ROBOT_PREFIX) {
            return self
                .robots
                .by_token(name, claims.credential.as_deref())
                .await
                .map(Identity::Robot);
        }
        let user = self
            .backend
            .passwords()
            .and_then(|passwords| passwords.user(&claims.sub));
        user.map(Identity::User)
            .ok_or(AuthError::InvalidToken("the user no longer exists"))
    }

    fn by_certificate(&self, certificate: Option<&PeerIdentity>) -> Identity {
        match certificate.filter(|_| self.uses_certificates) {
            Some(peer)
                if is_user_name(&peer.common_name)
                    && !peer.common_name.starts_with(ROBOT_PREFIX) =>
            {
                Identity::User(Arc::new(User {
                    name: peer.common_name.clone(),
                    groups: peer.organizations.clone(),
                }))
            }
            _ => Identity::Anonymous,
        }
    }
}
