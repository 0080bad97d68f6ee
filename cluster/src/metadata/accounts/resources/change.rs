//! Applies `ChangeResources`. Every check precedes the first write, so a refusal changes nothing.

use std::collections::BTreeSet;

use prost::Message;
use roadstead_proto::rpc::metadata::Response;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{
    Change, ChangeResources, ChangedResources, Entry, Kind, Part, ResourceName,
};
use roadstead_proto::rpc::state::{AdminCall, Counter, Credential, Event, Robot, event};

use super::{cursors, deleted, has_content, kind_name, kind_of, policies, project_of, robot_entry};
use crate::metadata::accounts::{imported, robot};
use crate::metadata::limits::{RESOURCE_BYTES_MAX, RESOURCE_CHANGES_MAX, ROBOTS_MAX};
use crate::metadata::policies::policy;
use crate::metadata::state::keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::{done, refuse};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::{accounts, events, level};

pub(in crate::metadata) fn apply<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    command: &ChangeResources,
) -> Result<Response, Fault> {
    if command.revision != super::revision(transaction)? {
        return Ok(refuse(Reason::RevisionStale));
    }
    if !is_valid(command) {
        return Ok(refuse(Reason::Invalid));
    }
    let (revision, mut robots) = (command.revision + 1, Vec::new());
    let before = transaction.row(&keys::robot_count())?.unwrap_or_default();
    let mut count = before.value;
    for change in &command.changes {
        if change.requires_empty && has_content(transaction, &change.name)? {
            return Ok(refuse(Reason::RevisionStale));
        }
        if change.kind() == Kind::Robot {
            let previous = transaction.row(&keys::robot(&change.name))?;
            let id = previous.as_ref().map_or("", |row| &row.credential_id);
            if id != change.previous_credential_id {
                return Ok(refuse(Reason::RevisionStale));
            }
            count = count.saturating_sub(previous.is_some().into());
            let row = changed_robot(previous, change, revision, moment, &transaction.user);
            if row.as_ref().is_some_and(|row| !robot::is_valid(row)) {
                return Ok(refuse(Reason::Invalid));
            }
            count += u64::from(row.is_some());
            robots.push((&change.name, row));
        }
    }
    if count > ROBOTS_MAX || !cursors::have_capacity(transaction, &command.changes)? {
        return Ok(refuse(Reason::LimitExceeded));
    }

    transaction.put(&keys::resources::revision(), &Counter { value: revision });
    let global = policy::current(transaction)?.policy.unwrap_or_default();
    let mut journal = ChangedResources::default();
    for change in &command.changes {
        record(transaction, change)?;
        if change.kind() != Kind::Robot {
            store(transaction, moment, &global, change)?;
            journal.names.push(ResourceName {
                kind: change.kind,
                name: change.name.clone(),
            });
        }
    }
    transaction.put(&keys::resources::journal(revision), &journal);
    for (name, row) in robots {
        imported::store_robot(transaction, name, row.as_ref())?;
    }
    if count != before.value {
        transaction.put(&keys::robot_count(), &Counter { value: count });
    }
    Ok(done())
}

fn is_valid(command: &ChangeResources) -> bool {
    let mut seen = BTreeSet::new();
    (1..=RESOURCE_CHANGES_MAX).contains(&command.changes.len())
        && command.changes.iter().all(|change| {
            change.kind() != Kind::Unspecified
                && keys::is_valid_part(&change.name)
                && seen.insert((change.kind, &change.name))
                && change.resource.as_ref().is_none_or(|resource| {
                    kind_of(resource) == change.kind()
                        && resource.name == change.name
                        && resource.encoded_len() <= RESOURCE_BYTES_MAX
                })
        })
}

/// Returns a robot's row after a change, or `None` if the change deletes it.
fn changed_robot(
    previous: Option<Robot>,
    change: &Change,
    revision: u64,
    moment: Moment,
    user: &str,
) -> Option<Robot> {
    let Some(Spec::Robot(spec)) = &change.resource.as_ref()?.spec else {
        return None;
    };
    let is_new = previous.is_none();
    let mut row = previous.unwrap_or_else(|| Robot {
        created_at_unix_ms: moment.unix_ms,
        created_by: user.to_owned(),
        ..Robot::default()
    });
    if is_new || robot_entry(&change.name, &row).resource != change.resource {
        row.description.clone_from(&spec.description);
        row.grants.clone_from(&spec.grants);
        row.login = spec.login.clone().unwrap_or_default();
        row.is_disabled = spec.is_disabled;
        row.belongs_to_platform = spec.part() == Part::Platform;
        row.version = revision;
    }
    if let Some(secret) = &change.secret {
        let is_rotated = !is_new && row.credential_id != secret.credential_id;
        if is_rotated {
            let end = match row.expires_at_unix_ms {
                0 => u64::MAX,
                end => end,
            };
            row.previous = (secret.overlap_until_unix_ms > 0).then(|| Credential {
                id: row.credential_id.clone(),
                secret_hash: row.secret_hash.clone(),
                expires_at_unix_ms: secret.overlap_until_unix_ms.min(end),
                ..Credential::default()
            });
        }
        row.secret_hash.clone_from(&secret.secret_hash);
        row.credential_id.clone_from(&secret.credential_id);
        row.expires_at_unix_ms = secret.expires_at_unix_ms;
        if is_rotated {
            user.clone_into(&mut row.rotated_by);
        }
    }
    Some(row)
}

/// Emits the audit entry of a change that is about to be stored.
fn record<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    change: &Change,
) -> Result<(), Fault> {
    let (kind, name) = (change.kind(), &change.name);
    let exists = !change.previous_credential_id.is_empty()
        || transaction.has(&keys::resources::entry(kind, name))?;
    let verb = match (exists, &change.resource) {
        (_, None) => "Delete",
        (false, Some(_)) => "Create",
        (true, Some(_)) => "Update",
    };
    let call = AdminCall {
        method: format!("{verb}{}", kind_name(kind)),
        arguments: format!("name={name} {}", change.summary)
            .trim_end()
            .to_owned(),
        error: String::new(),
    };
    let project = project_of(kind, name).unwrap_or_default();
    transaction.emit(Event {
        admin_call: Some(call),
        ..events::event(event::Kind::AdminCall, project, "")
    });
    Ok(())
}

fn store<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    global: &Policy,
    change: &Change,
) -> Result<(), Fault> {
    let key = keys::resources::entry(change.kind(), &change.name);
    let previous = transaction.row(&key)?;
    cursors::update(transaction, moment, previous.as_ref(), change)?;
    let old = previous.as_ref().and_then(|it| it.resource.as_ref());
    imported::change_user(transaction, old, change.resource.as_ref())?;
    // A user inherits no session or token from an earlier user of the same name.
    if change.kind() == Kind::User && (previous.is_none() || change.resource.is_none()) {
        accounts::remove(transaction, &change.name)?;
    }
    if change.kind() == Kind::Project {
        let project = match change.resource.as_ref().and_then(|it| it.spec.as_ref()) {
            Some(Spec::Project(project)) => Some(project),
            _ => None,
        };
        policies::store(transaction, moment, global, &change.name, project)?;
    }
    if change.resource.is_none() {
        if let Some(old) = old {
            deleted::record(transaction, old)?;
        }
        transaction.delete(&key);
        return Ok(());
    }
    let first = match previous {
        Some(previous) => previous,
        None => Entry {
            created_at_unix_ms: moment.unix_ms,
            created_by: transaction.user.clone(),
            created_after_event: events::bounds(transaction)?.last,
            is_self_created: (change.kind() == Kind::Project
                && crate::read::feature_level(transaction)? >= level::TEAMS)
                .then_some(change.requires_empty),
            ..Entry::default()
        },
    };
    let mut resource = change.resource.clone();
    if let Some(Spec::Project(project)) = resource.as_mut().and_then(|it| it.spec.as_mut()) {
        let new = project
            .members
            .iter_mut()
            .filter(|it| it.robot_unix_ms == super::CREATED_NOW);
        new.for_each(|it| it.robot_unix_ms = moment.unix_ms);
    }
    let entry = Entry {
        resource,
        version: super::revision(transaction)?,
        updated_at_unix_ms: moment.unix_ms,
        updated_by: transaction.user.clone(),
        ..first
    };
    transaction.put(&key, &entry);
    Ok(())
}
