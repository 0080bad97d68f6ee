//! The configured sources of users.

use std::sync::Arc;
use std::time::Duration;

use roadstead_proto::rpc::state::Account;

use super::ldap::Directory;
use super::oidc::{Oidc, Workloads};
use super::passwords::Passwords;
use super::{AuthError, ClientAddress, User};
use crate::config::sign_in::Namespace;
use crate::config::{Auth, Config};
use crate::error::RegistryError;

pub(crate) struct Users {
    file: Option<Passwords>,
    directory: Option<Directory>,
    pub(crate) oidc: Option<Oidc>,
    pub(super) workloads: Workloads,
    pub(crate) session_lifetime: Duration,
    /// The longest lifetime of a new personal token.
    pub(crate) personal_token_lifetime: Duration,
}

impl Users {
    pub(super) fn load(config: &Config) -> Result<Arc<Self>, String> {
        let sign_in = &config.sign_in;
        Ok(Arc::new(Self {
            file: match &config.auth {
                Auth::Htpasswd { path, .. } => Some(Passwords::load(path)?),
                _ => None,
            },
            directory: sign_in.ldap.as_ref().map(Directory::load).transpose()?,
            oidc: sign_in.oidc.as_ref().map(Oidc::load).transpose()?,
            workloads: Workloads::load(&sign_in.workloads)?,
            session_lifetime: sign_in.session_lifetime,
            personal_token_lifetime: sign_in.personal_token_lifetime,
        }))
    }

    pub(crate) fn has_passwords(&self) -> bool {
        self.file.is_some() || self.directory.is_some()
    }

    /// Checks a person's own password. A name in the htpasswd file is checked only there, so it
    /// works while the directory is down and its password is never sent to the directory.
    pub(crate) async fn by_password(
        &self,
        name: &str,
        password: &[u8],
        client: ClientAddress,
    ) -> Result<Arc<User>, AuthError> {
        match (&self.file, &self.directory) {
            (_, Some(directory)) if self.local(name).is_none() => {
                Box::pin(directory.verify(name, password, client)).await
            }
            (Some(file), _) => file.verify(name, password, client).await,
            (None, _) => Err(AuthError::InvalidCredentials),
        }
    }

    /// The current state of an htpasswd or LDAP user who has authenticated earlier.
    pub(super) async fn by_name(&self, name: &str) -> Result<Option<Arc<User>>, RegistryError> {
        match (Namespace::split(name), &self.directory) {
            (None, _) => Ok(self.local(name)),
            (Some((Namespace::Ldap, name)), Some(directory)) => {
                Box::pin(directory.user(name)).await
            }
            _ => Ok(None),
        }
    }

    /// The owner of an account. An OpenID Connect provider cannot be queried without the user, so
    /// the groups of the last sign-in apply.
    pub(super) async fn by_account(
        &self,
        name: &str,
        account: Account,
    ) -> Result<Option<Arc<User>>, RegistryError> {
        match &self.oidc {
            Some(oidc) if oidc.has_issued(&account.subject) => Ok(Some(Arc::new(User {
                name: name.to_owned(),
                groups: account.groups,
            }))),
            _ => self.by_name(name).await,
        }
    }

    /// The user that a typed name is known to mean, without contacting a server.
    pub(super) fn recognize(&self, name: &str) -> Option<Arc<User>> {
        self.local(name)
            .or_else(|| self.directory.as_ref()?.last_seen(name))
    }

    fn local(&self, name: &str) -> Option<Arc<User>> {
        self.file.as_ref()?.user(name)
    }
}
