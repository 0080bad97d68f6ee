//! Finds the names of members that match no account, and keeps them out of the administrators' group.

use std::collections::BTreeSet;

use roadstead_auth::User;
use roadstead_auth::access::rules;
use roadstead_cluster::metadata::accounts;
use roadstead_config::sign_in::Namespace;
use roadstead_config::{ADMIN_GROUP, ROBOT_PREFIX, Role};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Resource};

use crate::{Context, ResourceError, Resources};

impl Resources {
    /// Returns the names of users or groups that match no account. Users of LDAP and OpenID Connect
    /// have one once they have signed in. Other names from outside cannot be checked, and are left out.
    pub fn unknown_names<'a>(
        &self,
        kind: Kind,
        names: impl IntoIterator<Item = &'a String>,
    ) -> Result<BTreeSet<String>, ResourceError> {
        let snapshot = self.metadata.resources()?;
        let in_files = self.handler(kind)?.in_files().into_iter();
        let in_files = BTreeSet::from_iter(in_files.map(|(resource, _)| resource.name));
        let mut unknown = BTreeSet::new();
        for name in names {
            let is_unknown = match (Namespace::split(name), kind) {
                (None, _) if name.is_empty() || name.starts_with(ROBOT_PREFIX) => false,
                (None, _) => snapshot.get(kind, name).is_none() && !in_files.contains(name),
                (Some((Namespace::Ldap | Namespace::Oidc, _)), Kind::User) => {
                    !self.has_signed_in(name)?
                }
                (Some(_), _) => false,
            };
            if is_unknown {
                unknown.insert(name.clone());
            }
        }
        Ok(unknown)
    }

    fn has_signed_in(&self, name: &str) -> Result<bool, ResourceError> {
        let account = self.metadata.read_rows(|view| accounts::get(view, name))?;
        Ok(account.is_some())
    }

    /// Returns whether the access rules make the members of a group administrators.
    pub fn is_admin_group(&self, name: &str) -> bool {
        let Some(rules) = self.authenticator.as_ref().and_then(|known| known.rules()) else {
            return false;
        };
        let member = User {
            groups: vec![name.to_owned()],
            ..User::default()
        };
        let is_admin = |user: &User| rules::role(&rules, user, None) == Some(Role::Admin);
        is_admin(&member) && !is_admin(&User::default())
    }
}

/// Keeps a new member without an account out of [`ADMIN_GROUP`], because whoever took that name first
/// would be an administrator. An edit fails, and the rest of a file still applies.
pub(crate) fn guard_admin_group(
    context: &Context<'_>,
    current: Option<&Resource>,
    wanted: &mut Resource,
) -> Result<(), ResourceError> {
    if wanted.name != ADMIN_GROUP || !context.resources.is_admin_group(ADMIN_GROUP) {
        return Ok(());
    }
    let Some(Spec::Group(group)) = &mut wanted.spec else {
        return Ok(());
    };
    let earlier = match current.and_then(|resource| resource.spec.as_ref()) {
        Some(Spec::Group(stored)) => stored.members.as_slice(),
        _ => &[],
    };
    let mut refused = BTreeSet::new();
    for name in group.members.iter().filter(|name| !earlier.contains(name)) {
        let has_account = match Namespace::split(name) {
            None => context.knows(Kind::User, name),
            Some(_) => context.resources.has_signed_in(name)?,
        };
        if has_account {
            continue;
        }
        let reason = format!(
            "`{name}` has no account, and so cannot become an administrator; create the user first, \
             or ask a user of LDAP or OpenID Connect to sign in once"
        );
        if context.is_edit(Kind::Group, ADMIN_GROUP) {
            return Err(ResourceError::Invalid(reason));
        }
        context.skip(Kind::Group, ADMIN_GROUP, reason);
        refused.insert(name.clone());
    }
    group.members.retain(|name| !refused.contains(name));
    Ok(())
}
