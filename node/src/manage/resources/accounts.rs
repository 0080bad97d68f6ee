//! The rules for local users and groups.

use std::mem::take;
use std::sync::Arc;

use roadstead_proto::rpc::admin::ChangePasswordRequest;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Group, Kind, Resource, User};

use super::limits::{PASSWORD_COST, PASSWORDS_MAX};
use super::plan::Request;
use super::{Context, Handler, ResourceError, Resources, imported};
use crate::auth::{Authenticator, ClientAddress, Principal};
use crate::base::error::RegistryError;
use crate::config::Role;
use crate::config::resources::settings::secrets::STORED;
use crate::config::sign_in::Namespace;

pub(super) struct Users(pub(super) Option<Arc<Authenticator>>);

impl Handler for Users {
    fn prepare(
        &self,
        context: &Context<'_>,
        current: Option<&Resource>,
        wanted: &mut Resource,
    ) -> Result<(), ResourceError> {
        context.rules()?;
        let Some(Spec::User(user)) = &mut wanted.spec else {
            return Ok(());
        };
        let (previous, superseded) = match current.and_then(|it| it.spec.as_ref()) {
            Some(Spec::User(user)) => (user.password_hash.as_str(), user.superseded_hash.as_str()),
            _ => ("", ""),
        };
        let mut password = take(&mut user.password);
        let is_stored = password == STORED || user.password_hash == STORED;
        if is_stored && previous.is_empty() {
            return Err(ResourceError::Invalid(format!(
                "`{STORED}` keeps a password, but none is stored; write the password"
            )));
        }
        // An unchanged file must not undo the user's own change.
        let is_superseded = !superseded.is_empty()
            && !context.is_edit(Kind::User, &wanted.name)
            && (user.password_hash == superseded
                || !password.is_empty() && bcrypt::verify(&password, superseded).unwrap_or(false));
        if is_superseded {
            context.warn(format!("user {} has changed their password, which stays; to reset it, write a different one", wanted.name));
        }
        let is_withdrawn = !is_superseded
            && user.password_hash != previous
            && imported::is_ignored(context, Kind::User, &wanted.name, &user.password_hash)?;
        if is_stored || is_superseded || is_withdrawn {
            password.clear();
            user.password_hash.clear();
        }
        if !password.is_empty() && !bcrypt::verify(&password, previous).unwrap_or(false) {
            let hashed = bcrypt::hash(&password, PASSWORD_COST);
            user.password_hash = hashed.map_err(|it| RegistryError::Internal(it.into()))?;
        } else if user.password_hash.is_empty() {
            previous.clone_into(&mut user.password_hash);
        }
        user.superseded_hash = match (
            user.password_hash != previous,
            context.request.is_own_password,
        ) {
            (true, false) => "",
            (true, true) if superseded.is_empty() => previous,
            _ => superseded,
        }
        .to_owned();
        if user.password_hash != previous {
            refuse_token(context.principal)?;
        } else if previous.is_empty() {
            context.warn(format!(
                "user {} has no password and cannot log in",
                wanted.name
            ));
        }
        Ok(())
    }

    fn redact(&self, resource: &mut Resource) -> Vec<u8> {
        match &mut resource.spec {
            Some(Spec::User(user)) => {
                user.superseded_hash.clear();
                take(&mut user.password_hash).into_bytes()
            }
            _ => Vec::new(),
        }
    }

    fn in_files(&self) -> Vec<(Resource, String)> {
        let names = self.0.iter().flat_map(|it| it.htpasswd_users());
        let user = |name| Resource {
            name,
            spec: Some(Spec::User(User::default())),
        };
        names
            .map(|name| (user(name), "auth.htpasswd".to_owned()))
            .collect()
    }
}

impl Resources {
    /// Changes the password of the principal, who must know the current one. Guesses are limited like
    /// those at a login.
    pub(crate) async fn change_password(
        &self,
        principal: &Principal,
        client: ClientAddress,
        request: ChangePasswordRequest,
    ) -> Result<(), ResourceError> {
        refuse_token(principal)?;
        let (name, (_, snapshot)) = (
            principal.name().unwrap_or_default(),
            self.current(principal).await?,
        );
        let (entry, accounts) = (
            snapshot.get(Kind::User, name),
            self.authenticator.as_ref().and_then(|it| it.accounts()),
        );
        let (Some(entry), Some(Spec::User(user)), Some(accounts)) =
            (entry, entry.and_then(|it| it.spec()), accounts)
        else {
            return Err(ResourceError::Conflict("only a local user who is logged in can change their password here; others change it where their account is kept".to_owned()));
        };
        if matches!(request.password.as_str(), "" | STORED) {
            return Err(ResourceError::Invalid("enter a new password".to_owned()));
        }
        let checked = Box::pin(accounts.users.by_password(
            name,
            request.current.as_bytes(),
            client,
        ))
        .await;
        checked.map_err(|error| {
            ResourceError::Forbidden(format!("the current password was not accepted: {error}"))
        })?;
        let user = User {
            password: request.password,
            password_hash: String::new(),
            ..user.clone()
        };
        let resource = Resource {
            name: name.to_owned(),
            spec: Some(Spec::User(user)),
        };
        let request = Request {
            is_own_password: true,
            ..Request::one(resource, Some(entry.version))
        };
        self.change(&Principal::trusted(Role::Admin), request)
            .await
            .map(drop)
    }
}

pub(super) struct Groups(pub(super) Option<Arc<Authenticator>>);

impl Handler for Groups {
    fn prepare(
        &self,
        context: &Context<'_>,
        current: Option<&Resource>,
        wanted: &mut Resource,
    ) -> Result<(), ResourceError> {
        context.rules()?;
        if let Some(Spec::Group(Group { members, .. })) = &mut wanted.spec {
            *members = members.iter().map(|it| Namespace::canonical(it)).collect();
            members.sort_unstable();
            members.dedup();
        }
        if let Some(Spec::Group(group)) = wanted.spec.as_ref().filter(|_| current != Some(&*wanted))
        {
            for member in &group.members {
                warn_if_unknown(context, &wanted.name, Kind::User, member);
            }
        }
        Ok(())
    }

    fn in_files(&self) -> Vec<(Resource, String)> {
        let rules = self.0.as_ref().and_then(|it| it.rules());
        let groups = rules
            .iter()
            .flat_map(|it| &it.groups)
            .map(|(name, members)| {
                let group = Group {
                    description: String::new(),
                    members: members.iter().cloned().collect(),
                };
                let resource = Resource {
                    name: name.clone(),
                    spec: Some(Spec::Group(group)),
                };
                (resource, format!("access.groups.{name}"))
            });
        groups.collect()
    }
}

/// A new credential could outlive the token that created it.
pub(super) fn refuse_token(principal: &Principal) -> Result<(), ResourceError> {
    if principal.uses_token() {
        return Err(ResourceError::Forbidden(
            "a token cannot create credentials; log in with a password, or use the web UI"
                .to_owned(),
        ));
    }
    Ok(())
}

/// Points out a local name that is probably a typo, or lacks the prefix of its source.
pub(super) fn warn_if_unknown(context: &Context<'_>, place: &str, kind: Kind, name: &str) {
    if !name.is_empty() && Namespace::split(name).is_none() && !context.knows(kind, name) {
        let what = if kind == Kind::User { "user" } else { "group" };
        context.warn(format!(
            "{place}: there is no local {what} {name}; names from other sources start with `ldap:`, \
             `oidc:`, `cert:` or `workload:`"
        ));
    }
}

pub(super) fn check_password_count(context: &Context<'_>) -> Result<(), ResourceError> {
    let has_password =
        |it: &&Resource| matches!(&it.spec, Some(Spec::User(user)) if !user.password.is_empty());
    if context.pending(Kind::User).filter(has_password).count() > PASSWORDS_MAX {
        return Err(ResourceError::Invalid(format!(
            "at most {PASSWORDS_MAX} users can have a `password` in one request; use `passwordhash`"
        )));
    }
    Ok(())
}
