//! Reads the projects, accounts and policy for another site, and stores those of another site.

use prost::Message;
use roadstead_proto::rpc::metadata::Response;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::resources::{
    AccountsExport, AppliedExport, CopyAccounts, Creation, Kind,
};
use roadstead_proto::rpc::state::{Presence, Robot};

use super::{change, deleted, kind_of};
use crate::metadata::accounts::{imported, robot};
use crate::metadata::content::activity;
use crate::metadata::limits::{POLICY_BYTES_MAX, ROBOTS_MAX};
use crate::metadata::policies::policy;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::{done, refuse};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt, for_each};
use crate::metadata::state::{keys, read};
use crate::metadata::{accounts, events, pair};

/// Returns an export without its time. It omits the versions and the last uses of robots, which each
/// site records for itself.
pub fn read(view: &dyn View) -> Result<AccountsExport, Fault> {
    let settings = read::settings(view)?.unwrap_or_default();
    let mut export = AccountsExport {
        origin: format!("{}/{}", settings.cluster_id, settings.incarnation),
        feature_level: settings.feature_level,
        policy: policy::current(view)?.policy,
        revocations: pair::revocations::all(view)?,
        ..AccountsExport::default()
    };
    for_each(view, &keys::resources::entries(), Vec::new(), |_, entry| {
        if let Some(Kind::User | Kind::Group | Kind::Project) = entry.resource.as_ref().map(kind_of)
        {
            export.entries.push(entry);
        }
        Ok(())
    })?;
    for (name, row) in read::robots(view, None, ROBOTS_MAX as usize)?.items {
        export
            .robots
            .insert(name, with_records_of(&Robot::default(), row));
    }
    for_each(view, &keys::accounts::all(), Vec::new(), |key, account| {
        if !account.subject.is_empty() && !account.subject.starts_with(accounts::DIRECTORY_SUBJECT)
        {
            export
                .subjects
                .insert(keys::last_part(key), account.subject);
        }
        Ok(())
    })?;
    for_each(view, &keys::resources::deletions(), Vec::new(), |_, row| {
        export.deleted.push(row);
        Ok(())
    })?;
    for_each(
        view,
        &keys::resources::withdrawals(),
        Vec::new(),
        |key, _| {
            export.withdrawn.push(keys::last_part(key));
            Ok(())
        },
    )?;
    Ok(export)
}

/// Returns the last export that was applied, which is empty if there was none.
pub fn last_applied<V: View + ?Sized>(view: &V) -> Result<AppliedExport, Fault> {
    Ok(view
        .row(&keys::resources::applied_export())?
        .unwrap_or_default())
}

fn with_records_of(own: &Robot, mut row: Robot) -> Robot {
    row.version = own.version;
    row.last_used_unix_ms = own.last_used_unix_ms;
    if let Some(previous) = &mut row.previous {
        previous.last_used_unix_ms = own.previous.as_ref().map_or(0, |it| it.last_used_unix_ms);
    }
    row
}

fn is_valid(command: &CopyAccounts) -> bool {
    let deleted = command.deleted.iter().map(|it| &it.name);
    let mut names = deleted
        .chain(command.subjects.keys())
        .chain(command.revocations.keys())
        .chain(&command.withdrawn);
    names.all(|name| keys::is_valid_part(name))
        && command.robots.values().all(robot::is_valid)
        && command
            .policy
            .iter()
            .all(|it| it.encoded_len() <= POLICY_BYTES_MAX)
}

/// Every check precedes the first write, so a refusal changes nothing.
pub(in crate::metadata) fn apply<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    command: &CopyAccounts,
) -> Result<Response, Fault> {
    let (Some(export), Some(resources), true) =
        (&command.export, &command.resources, is_valid(command))
    else {
        return Ok(refuse(Reason::Invalid));
    };
    if resources.revision != super::revision(transaction)?
        || command.policy_revision != policy::revision(transaction)?
        || export.exported_at_unix_ms < last_applied(transaction)?.exported_at_unix_ms
        || !pair::accepts(transaction, command.basis.as_ref())?
    {
        return Ok(refuse(Reason::RevisionStale));
    }
    if !resources.changes.is_empty() {
        let response = change::apply(transaction, moment, resources)?;
        if response != done() {
            return Ok(response);
        }
    }
    for (name, row) in &command.robots {
        if let Some(own) = read::robot(transaction, name)? {
            imported::store_robot(transaction, name, Some(&with_records_of(&own, row.clone())))?;
        }
    }
    for creation in &command.creations {
        set_creation(transaction, creation)?;
    }
    for (user, subject) in &command.subjects {
        accounts::bind(transaction, user, subject)?;
    }
    for (user, unix_ms) in &command.revocations {
        pair::revocations::apply(transaction, user, *unix_ms)?;
    }
    if let Some(basis) = &command.basis {
        pair::begin_transfer(transaction, basis)?;
    }
    for resource in &command.deleted {
        deleted::record(transaction, resource)?;
    }
    for fingerprint in &command.withdrawn {
        transaction.put(&keys::resources::withdrawn(fingerprint), &Presence {});
    }
    if export.origin != last_applied(transaction)?.origin {
        accounts::restart_grace(transaction, moment)?;
    }
    transaction.put(&keys::resources::applied_export(), export);
    // Until now, clients have pulled from the other site, whose record of that may be lost.
    activity::restart(transaction, moment);
    match &command.policy {
        Some(document) => policy::set(transaction, moment, document),
        None => Ok(done()),
    }
}

fn set_creation<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    creation: &Creation,
) -> Result<(), Fault> {
    let key = keys::resources::entry(creation.kind(), &creation.name);
    let Some(mut entry) = transaction.row(&key)? else {
        return Ok(());
    };
    // A successor of the same name inherits no session, token or audit entry.
    if entry.created_at_unix_ms != creation.created_at_unix_ms {
        entry.created_after_event = events::bounds(transaction)?.last;
        if creation.kind() == Kind::User {
            accounts::remove(transaction, &creation.name)?;
        }
    }
    entry.created_at_unix_ms = creation.created_at_unix_ms;
    entry.created_by.clone_from(&creation.created_by);
    entry.is_self_created = creation.is_self_created;
    transaction.put(&key, &entry);
    Ok(())
}

/// Keeps a state that is being restored from accepting an export that a later state would refuse.
pub(in crate::metadata) fn carry<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    later: &dyn View,
) -> Result<(), Fault> {
    let newer = last_applied(later)?;
    if newer.exported_at_unix_ms > last_applied(transaction)?.exported_at_unix_ms {
        transaction.put(&keys::resources::applied_export(), &newer);
    }
    Ok(())
}
