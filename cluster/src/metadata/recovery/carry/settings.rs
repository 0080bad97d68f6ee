//! Carries passwords, the secrets of resources, block lists and in-use sources forward.

use roadstead_proto::rpc::policy::{BlockRule, Policy};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{
    Change, ChangeResources, Entry, Kind, Project, Resource, User,
};
use roadstead_proto::rpc::state::Presence;

use super::{Amendment, Later, is_placeholder};
use crate::metadata::accounts::{imported, resources};
use crate::metadata::policies::{in_use, policy};
use crate::metadata::state::keys;
use crate::metadata::state::refusal::done;
use crate::metadata::state::view::{Fault, View, ViewExt};

impl Amendment<'_> {
    pub(super) fn resources(&mut self, later: Later<'_>) -> Result<(), Fault> {
        for (_, entry) in self
            .state
            .rows(&keys::resources::entries(), &[], usize::MAX)?
        {
            let mut resource = entry.resource.clone().unwrap_or_default();
            let (kind, name) = (resources::kind_of(&resource), entry.name());
            let current = later.view.row(&keys::resources::entry(kind, name))?;
            let original = self.original.row(&keys::resources::entry(kind, name))?;
            // What `protected_users` has left says nothing about the user that this state has.
            if kind == Kind::User && current.as_ref().is_some_and(is_placeholder) {
                continue;
            }
            // The original secret must not replace one from an earlier of the later states.
            let has_new_secret = current.as_ref().map(secret) != original.as_ref().map(secret);
            // After `--rewind-all`, the later state can hold the older secret.
            if !later.knew(entry.updated_at_unix_ms)
                && entry.updated_by != self.state.user
                && current
                    .as_ref()
                    .is_some_and(|it| later.knew(it.updated_at_unix_ms))
                && kind != Kind::Project
            {
                continue;
            }
            // The later state can also have created and deleted the same name after the fork.
            let deletion = resources::deleted::get(later.view, kind, name)?;
            let was_known = later.knew(entry.created_at_unix_ms)
                || later.revoked.users.covers(name, entry.created_at_unix_ms)
                || deletion.is_some()
                    && deletion != resources::deleted::get(self.original, kind, name)?;
            let carried = match (&mut resource.spec, current.as_ref().and_then(Entry::spec)) {
                (Some(Spec::User(_)), None) if !was_known => continue,
                (Some(Spec::User(own)), theirs) => {
                    let mut carried = Vec::new();
                    if let Some(Spec::User(theirs)) = theirs.filter(|_| has_new_secret) {
                        carried.extend(password(own, theirs, name));
                    }
                    carried.extend(ended_access(own, &entry, current.as_ref()));
                    carried
                }
                (Some(Spec::Project(own)), Some(Spec::Project(current))) => {
                    let rules = current.policy.iter().flat_map(|it| it.blocklist.clone());
                    rules
                        .filter_map(|it| block(own.policy.get_or_insert_default(), it, name))
                        .collect()
                }
                // A secret belongs to its destination, so it moves only between equal settings.
                (Some(Spec::Webhook(own)), Some(Spec::Webhook(current)))
                | (Some(Spec::Upstream(own)), Some(Spec::Upstream(current)))
                | (Some(Spec::ReplicationRule(own)), Some(Spec::ReplicationRule(current)))
                    if has_new_secret
                        && own.json == current.json
                        && own.sealed != current.sealed =>
                {
                    own.sealed.clone_from(&current.sealed);
                    vec![format!(
                        "the current secrets of {} {name}",
                        resources::kind_name(kind)
                    )]
                }
                _ => continue,
            };
            self.put_resource(resource, carried)?;
        }
        Ok(())
    }

    /// Keeps a project that the restored state lacks if it blocks images, with only that list. The
    /// global policy cannot take the entries, because a policy file would replace them.
    pub(super) fn blocking_projects(&mut self, later: &dyn View) -> Result<(), Fault> {
        for (_, entry) in later.rows(&keys::resources::entries(), &[], usize::MAX)? {
            let (name, Some(Spec::Project(project))) = (entry.name(), entry.spec()) else {
                continue;
            };
            let mut policy = Policy::default();
            let rules = project.policy.iter().flat_map(|it| it.blocklist.clone());
            let carried = Vec::from_iter(rules.filter_map(|it| block(&mut policy, it, name)));
            if !self
                .state
                .has(&keys::resources::entry(Kind::Project, name))?
            {
                let mut resource = entry.resource.clone().unwrap_or_default();
                resource.spec = Some(Spec::Project(Project {
                    policy: Some(policy),
                    ..Project::default()
                }));
                self.put_resource(resource, carried)?;
            }
        }
        Ok(())
    }

    /// Keeps a user whom the restored state lacks as a disabled one, if they were disabled or their
    /// password has changed. A file would otherwise create them again with its own password.
    pub(super) fn protected_users(&mut self, later: &dyn View) -> Result<(), Fault> {
        for (_, entry) in later.rows(&keys::resources::entries(), &[], usize::MAX)? {
            let (name, Some(Spec::User(current))) = (entry.name(), entry.spec()) else {
                continue;
            };
            let is_protected = current.is_disabled
                || !current.superseded_hash.is_empty()
                || !current.former_hashes.is_empty();
            if !is_protected || self.state.has(&keys::resources::entry(Kind::User, name))? {
                continue;
            }
            let mut user = User {
                is_disabled: true,
                ..User::default()
            };
            password(&mut user, current, name);
            let resource = Resource {
                name: name.to_owned(),
                spec: Some(Spec::User(user)),
            };
            let carried = format!("the later user {name}, as `disabled: true`");
            self.put_resource(resource, vec![carried])?;
        }
        Ok(())
    }

    /// Stores a resource, if anything was carried into it.
    fn put_resource(&mut self, resource: Resource, carried: Vec<String>) -> Result<(), Fault> {
        if carried.is_empty() {
            return Ok(());
        }
        let change = Change {
            kind: resources::kind_of(&resource).into(),
            name: resource.name.clone(),
            resource: Some(resource),
            ..Change::default()
        };
        let command = ChangeResources {
            revision: resources::revision(&self.state)?,
            changes: vec![change],
        };
        // A block list that has become too large is reported with what goes back.
        if resources::change::apply(&mut self.state, self.moment, &command)? == done() {
            self.carried.extend(carried);
        }
        Ok(())
    }

    pub(super) fn global_blocklist(&mut self, later: &dyn View) -> Result<(), Fault> {
        let rules = policy::current(later)?.policy.unwrap_or_default().blocklist;

        let mut document = policy::current(&self.state)?.policy.unwrap_or_default();
        let carried = Vec::from_iter(
            rules
                .into_iter()
                .filter_map(|it| block(&mut document, it, "the global policy")),
        );
        if policy::set(&mut self.state, self.moment, &document)? == done() {
            self.carried.extend(carried);
        }
        Ok(())
    }

    pub(super) fn sources(&mut self, later: &dyn View) -> Result<(), Fault> {
        for (name, current) in in_use::sources(later)? {
            let mut own = in_use::source(&self.state, &name)?.unwrap_or_default();
            if own == current
                || own.reported_at_unix_ms
                    > current.reported_at_unix_ms.max(current.created_at_unix_ms)
            {
                continue;
            }
            for key in self
                .state
                .keys(&keys::in_use::images(&name), &[], usize::MAX)?
            {
                in_use::remove(&mut self.state, &name, &mut own, &keys::last_part(&key))?;
            }
            in_use::for_each_image(later, &name, |digest, image| {
                self.state.put(&keys::in_use::image(&name, &digest), &image);
                self.state
                    .put(&keys::in_use::used_by(&digest, &name), &Presence {});
            })?;
            self.state.put(&keys::in_use::source(&name), &current);
            self.carried
                .push(format!("in-use source {name} with its last report"));
            self.reporter(later, &current.identity)?;
        }
        Ok(())
    }
}

/// Returns the password hash or the encrypted secrets of a resource.
fn secret(entry: &Entry) -> &[u8] {
    match entry.spec() {
        Some(Spec::User(user)) => user.password_hash.as_bytes(),
        Some(Spec::Webhook(keys) | Spec::Upstream(keys) | Spec::ReplicationRule(keys)) => {
            &keys.sealed
        }
        _ => &[],
    }
}

/// Gives a user the current password and describes that, unless the user has it.
fn password(own: &mut User, current: &User, name: &str) -> Option<String> {
    if own.password_hash == current.password_hash {
        return None;
    }
    own.password_hash.clone_from(&current.password_hash);
    own.superseded_hash.clone_from(&current.superseded_hash);
    own.former_hashes.clone_from(&current.former_hashes);
    Some(format!("the current password of user {name}"))
}

/// Disables a user who was disabled or deleted later, and describes that.
fn ended_access(own: &mut User, entry: &Entry, current: Option<&Entry>) -> Vec<String> {
    let (name, mut carried) = (entry.name(), Vec::new());
    // Another user of the same name must not gain the memberships of this one.
    let is_deleted = current.is_none_or(|it| it.created_at_unix_ms != entry.created_at_unix_ms);
    let is_disabled = is_deleted
        || matches!(current.and_then(Entry::spec), Some(Spec::User(user)) if user.is_disabled);
    // The file that imported the hash would otherwise enable the user again, with that password.
    if current.is_none() && imported::is_hash(own.password_hash.as_bytes()) {
        own.password_hash.clear();
        carried.push(format!("the revocation of the password of user {name}"));
    }
    if is_disabled && !std::mem::replace(&mut own.is_disabled, true) {
        carried.push(match is_deleted {
            true => format!("the deletion of user {name}, as `disabled: true`"),
            false => format!("the disabling of user {name}"),
        });
    }
    carried
}

/// Adds an entry to a block list and describes it, unless the list already has its effect.
fn block(policy: &mut Policy, rule: BlockRule, place: &str) -> Option<String> {
    let description = format!("the block of {} in {place}", rule.digest);
    match policy
        .blocklist
        .iter_mut()
        .find(|it| it.digest == rule.digest && it.repositories == rule.repositories)
    {
        Some(own) if own.audit && !rule.audit => *own = rule,
        Some(_) => return None,
        None => policy.blocklist.push(rule),
    }
    Some(description)
}
