//! The rules for local users and groups.

pub mod expiry;
pub(crate) mod imported;
mod known_names;
pub(crate) mod resets;
pub mod robots;

use roadstead_cluster::boxed;
use std::iter::once;
use std::mem::{replace, take};
use std::sync::Arc;

use roadstead_auth::oidc::standing::Pause;
use roadstead_auth::{Authenticator, ClientAddress, Principal};
use roadstead_base::error::RegistryError;
use roadstead_cluster::metadata::accounts::imported::is_hash;
use roadstead_config::Role;
use roadstead_config::resources::settings::secrets::STORED;
use roadstead_config::sign_in::Namespace;
use roadstead_proto::rpc::admin::ChangePasswordRequest;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Group, Kind, Resource, User};
use roadstead_proto::rpc::state::Account;

use crate::limits::{FORMER_PASSWORDS_MAX, PASSWORD_COST, PASSWORDS_MAX};
use crate::plan::{Request, disabled, inheritance};
use crate::{Context, Handler, ResourceError, Resources};

pub(crate) struct Users(pub(crate) Option<Arc<Authenticator>>);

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
        let stored = match current.and_then(|it| it.spec.as_ref()) {
            Some(Spec::User(stored)) => stored,
            // A deleted user's document must not set its password on a successor.
            _ => &User {
                former_hashes: inheritance::deleted_user(context, &wanted.name)?.former_hashes,
                ..User::default()
            },
        };
        let name = &wanted.name;
        let replacement = new_hash(context, name, stored, user)?;
        if replacement.is_some() && current.is_some() {
            resets::record(context, name, user.password.is_empty())?;
        }
        user.password.clear();
        user.password_hash.clone_from(&stored.password_hash);
        user.superseded_hash.clone_from(&stored.superseded_hash);
        user.former_hashes.clone_from(&stored.former_hashes);
        if let Some(hash) = replacement {
            refuse_token(context.principal)?;
            replace_password(context, user, hash);
        } else if user.password_hash.is_empty() {
            context.warn(format!("user {name} has no password and cannot log in"));
        }
        if current.is_none() {
            inheritance::guard_user(context, name, user)?;
        }
        // The first is the most likely to be in a file.
        if user.former_hashes.len() > FORMER_PASSWORDS_MAX {
            user.former_hashes.remove(1);
        }
        Ok(())
    }

    fn redact(&self, resource: &mut Resource) -> Vec<u8> {
        match &mut resource.spec {
            Some(Spec::User(user)) => {
                user.superseded_hash.clear();
                user.former_hashes.clear();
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

/// Returns the hash of the password that a document sets, unless the stored one stays.
fn new_hash(
    context: &Context<'_>,
    name: &str,
    stored: &User,
    document: &User,
) -> Result<Option<String>, ResourceError> {
    let (password, hash) = (&document.password, &document.password_hash);
    if password == STORED || hash == STORED {
        if stored.password_hash.is_empty() {
            return Err(ResourceError::Invalid(format!(
                "`{STORED}` keeps a password, but none is stored; write the password"
            )));
        }
        return Ok(None);
    }
    let is_given = |known: &String| {
        if password.is_empty() {
            hash == known
        } else {
            bcrypt::verify(password, known).unwrap_or(false)
        }
    };
    if password.is_empty() && hash.is_empty() || is_given(&stored.password_hash) {
        return Ok(None);
    }
    // An unchanged file must not undo a later change of the password.
    let mut earlier = once(&stored.superseded_hash).chain(&stored.former_hashes);
    if !context.is_edit(Kind::User, name)
        && earlier.any(is_given)
        && let Some(reason) = objection_to_reuse(context, name, stored, document, is_given)?
    {
        context.skip(Kind::User, name, reason);
        return Ok(None);
    }
    if imported::is_ignored(context, Kind::User, name, hash)? {
        return Ok(None);
    }
    if password.is_empty() {
        return Ok(Some(hash.clone()));
    }
    let hashed = bcrypt::hash(password, PASSWORD_COST);
    Ok(Some(
        hashed.map_err(|it| RegistryError::Internal(it.into()))?,
    ))
}

/// Returns why a document must not set an earlier password. Only one that was valid when its user was
/// deleted can return, through a document that also enables the user.
fn objection_to_reuse(
    context: &Context<'_>,
    name: &str,
    stored: &User,
    document: &User,
    is_given: impl Fn(&String) -> bool,
) -> Result<Option<String>, ResourceError> {
    if !stored.password_hash.is_empty() {
        return Ok(Some(format!(
            "user {name} has changed their password, or it was reset, so the newer one stays; \
             remove the old one from the file, or write a different one"
        )));
    }
    if !is_given(&inheritance::deleted_user(context, name)?.password_hash) {
        return Ok(Some(format!(
            "this password was withdrawn before user {name} was deleted, so it is not set; write a \
             different one"
        )));
    }
    let enables = !document.is_disabled && context.states(Kind::User, name, disabled::KEY);
    Ok((!enables).then(|| {
        format!(
            "this is the password of the deleted user {name}, so it is not set; write a different \
             one, or for the same person apply this document once with `disabled: false`"
        )
    }))
}

/// Sets a new hash, and remembers the last one that an administrator had set, which a file may have.
fn replace_password(context: &Context<'_>, user: &mut User, hash: String) {
    let previous = replace(&mut user.password_hash, hash);
    if user.superseded_hash.is_empty() {
        user.superseded_hash = previous;
    }
    if context.request.is_own_password {
        return;
    }
    let former = take(&mut user.superseded_hash);
    // The state remembers imported hashes in another place.
    if !former.is_empty() && !is_hash(former.as_bytes()) && !user.former_hashes.contains(&former) {
        user.former_hashes.push(former);
    }
}

impl Resources {
    /// Returns why the sessions and personal tokens of an account are paused.
    pub fn pause(&self, account: &Account) -> Result<Option<Pause>, ResourceError> {
        match self.authenticator.as_ref().and_then(|it| it.accounts()) {
            Some(accounts) => Ok(accounts.pause(account)?),
            None => Ok(None),
        }
    }

    /// Returns whether a resource or the htpasswd file defines a user.
    pub fn has_user(&self, name: &str) -> Result<bool, ResourceError> {
        let in_file = self.handler(Kind::User)?.in_files();
        let is_stored = self.metadata.resources()?.get(Kind::User, name).is_some();
        Ok(is_stored || in_file.iter().any(|(user, _)| user.name == name))
    }

    /// Changes the password of the principal, who must know the current one. Guesses are limited like
    /// those at a login.
    #[boxed]
    pub async fn change_password(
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
            return Err(ResourceError::Conflict("only a local user who is logged in can change their password here; others change it where their account is kept. For `auth.htpasswd`, replace the user's line in that file with the output of `roadstead htpasswd NAME`".to_owned()));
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

pub(crate) struct Groups(pub(crate) Option<Arc<Authenticator>>);

impl Handler for Groups {
    fn prepare(
        &self,
        context: &Context<'_>,
        current: Option<&Resource>,
        wanted: &mut Resource,
    ) -> Result<(), ResourceError> {
        context.rules()?;
        if current.is_none() {
            inheritance::warn(context, Kind::Group, &wanted.name)?;
        }
        if let Some(Spec::Group(Group { members, .. })) = &mut wanted.spec {
            *members = members.iter().map(|it| Namespace::canonical(it)).collect();
            members.sort_unstable();
            members.dedup();
        }
        known_names::guard_admin_group(context, current, wanted)?;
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
pub(crate) fn refuse_token(principal: &Principal) -> Result<(), ResourceError> {
    if principal.uses_token() {
        return Err(ResourceError::Forbidden(
            "a token cannot create credentials; log in with a password or with \
             `roadstead login --web`, or use the web UI"
                .to_owned(),
        ));
    }
    Ok(())
}

/// Points out a local name that is probably a typo, or lacks the prefix of its source.
pub(crate) fn warn_if_unknown(context: &Context<'_>, place: &str, kind: Kind, name: &str) {
    if !name.is_empty() && Namespace::split(name).is_none() && !context.knows(kind, name) {
        let what = if kind == Kind::User { "user" } else { "group" };
        context.warn(format!(
            "{place}: there is no local {what} {name}; names from other sources start with `ldap:`, \
             `oidc:`, `cert:` or `workload:`"
        ));
    }
}

pub(crate) fn check_password_count(context: &Context<'_>) -> Result<(), ResourceError> {
    let has_password =
        |it: &&Resource| matches!(&it.spec, Some(Spec::User(user)) if !user.password.is_empty());
    if context.pending(Kind::User).filter(has_password).count() > PASSWORDS_MAX {
        return Err(ResourceError::Invalid(format!(
            "at most {PASSWORDS_MAX} users can have a `password` in one request; use `passwordhash`"
        )));
    }
    Ok(())
}
