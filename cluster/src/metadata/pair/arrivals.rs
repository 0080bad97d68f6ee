//! Applies the other site's queued changes. A change whose subject is gone has no effect.

use roadstead_proto::rpc::metadata::change_account::{Change as AccountChange, Delete, RevokeAll};
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{ChangeAccount, Response, SetDescription};
use roadstead_proto::rpc::policy::BlockRule;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{self as resources, ChangeResources, Kind, Resource, User};
use roadstead_proto::rpc::sites::queued_change::{Activity, Change, Rotation};
use roadstead_proto::rpc::sites::{Pair, QueuedChange};
use roadstead_proto::rpc::state::{AdminCall, Robot};

use super::{accounts as shared, departures, revocations};
use crate::metadata::accounts::resources::{change, revision, robot_entry};
use crate::metadata::accounts::{imported, pushes, robot};
use crate::metadata::content::description;
use crate::metadata::policies::policy;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};
use crate::metadata::{accounts, events};

/// The method of the audit entry for each change that has an effect.
const RECEIVE: &str = "ReceiveFromSite";

struct Arrival<'a, 'b, V: View + ?Sized> {
    transaction: &'a mut Transaction<'b, V>,
    moment: Moment,
    name: &'a str,
    created_at_unix_ms: u64,
}

pub(super) fn apply<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    pair: &Pair,
    queued: &QueuedChange,
) -> Result<(), Fault> {
    let mut it = Arrival {
        transaction,
        moment,
        name: &queued.name,
        created_at_unix_ms: queued.created_at_unix_ms,
    };
    let (what, has_effect) = match &queued.change {
        Some(Change::Block(entry)) => (format!("block={}", entry.digest), it.block(entry)?),
        Some(change) if keys::is_valid_part(&queued.name) => {
            let (verb, has_effect) = it.named(change)?;
            (format!("{verb}={}", queued.name), has_effect)
        }
        _ => return Ok(()),
    };
    if has_effect {
        let call = AdminCall {
            method: RECEIVE.to_owned(),
            arguments: format!("site={} {what} by={}", pair.other_name, queued.author),
            error: String::new(),
        };
        events::record_admin_call(transaction, &call);
    }
    Ok(())
}

fn is_accepted(response: &Response) -> bool {
    !matches!(response.outcome, Some(Outcome::Refusal(_)))
}

/// Replaces or deletes one resource, and returns whether that was accepted.
pub(super) fn put_resource<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    kind: Kind,
    name: &str,
    resource: Option<Resource>,
) -> Result<bool, Fault> {
    let robot = read::robot(transaction, name)?.filter(|_| kind == Kind::Robot);
    let command = ChangeResources {
        revision: revision(transaction)?,
        changes: vec![resources::Change {
            kind: kind.into(),
            name: name.to_owned(),
            resource,
            previous_credential_id: robot.unwrap_or_default().credential_id,
            ..resources::Change::default()
        }],
    };
    Ok(is_accepted(&change::apply(transaction, moment, &command)?))
}

impl<V: View + ?Sized> Arrival<'_, '_, V> {
    /// Returns the word for a change in the audit log, and whether it had an effect.
    fn named(&mut self, change: &Change) -> Result<(&'static str, bool), Fault> {
        use AccountChange as A;
        Ok(match change {
            Change::RevokeAll(_) => ("revoke", self.account(A::RevokeAll(RevokeAll {}))?),
            Change::RevokeToken(id) => ("revoke_token", self.account(A::RevokeToken(id.clone()))?),
            Change::RevokeUntilUnixMs(unix_ms) => {
                let is_new = revocations::last(self.transaction, self.name)? < *unix_ms;
                revocations::apply(self.transaction, self.name, *unix_ms)?;
                ("revoke", is_new)
            }
            Change::ForgetUser(_) => ("forget", self.account(A::Delete(Delete {}))?),
            Change::Activity(activity) => ("account", self.activity(activity)?),
            Change::DisableUser(_) => ("disable_user", self.user(|it| it.is_disabled = true)?),
            Change::Password(password) => {
                let replace = |own: &mut User| {
                    if own.password_hash == password.former_hash {
                        *own = User {
                            description: own.description.clone(),
                            is_disabled: own.is_disabled,
                            ..password.user.clone().unwrap_or_default()
                        };
                    }
                };
                ("password", self.user(replace)?)
            }
            Change::DisableRobot(_) => ("disable_robot", self.withdraw_robot(true)?),
            Change::DeleteRobot(_) => ("delete_robot", self.withdraw_robot(false)?),
            Change::Rotation(rotation) => ("rotate_robot", self.rotate(rotation)?),
            Change::RemoveDescription(_) => {
                let set = SetDescription {
                    repository: self.name.to_owned(),
                    ..SetDescription::default()
                };
                // It has an audit entry of its own.
                description::set(self.transaction, self.moment, &set)?;
                ("", false)
            }
            Change::Block(_) => ("", false),
        })
    }

    fn account(&mut self, change: AccountChange) -> Result<bool, Fault> {
        let command = ChangeAccount {
            user: self.name.to_owned(),
            change: Some(change),
        };
        let response = match pushes::is_revocation(self.transaction, &command)? {
            true => pushes::revoke(self.transaction, self.moment, self.name),
            false => accounts::change(self.transaction, &command)?,
        };
        Ok(is_accepted(&response))
    }

    /// A token that was created before its site knew of a revocation here has ended with it.
    fn activity(&mut self, activity: &Activity) -> Result<bool, Fault> {
        let (transaction, user) = (&mut *self.transaction, self.name);
        if revocations::last(transaction, user)? > activity.seen
            || departures::created_at(transaction, user)? != self.created_at_unix_ms
        {
            return Ok(false);
        }
        let own = accounts::get(transaction, user)?.unwrap_or_default();
        let theirs = activity.account.clone().unwrap_or_default();
        match shared::with_activity(own, &theirs) {
            Some(account) => accounts::store(transaction, user, &account).map(|()| true),
            None => Ok(false),
        }
    }

    fn user(&mut self, edit: impl FnOnce(&mut User)) -> Result<bool, Fault> {
        let key = keys::resources::entry(Kind::User, self.name);
        let entry = self.transaction.row(&key)?;
        let entry = entry.filter(|it| it.created_at_unix_ms == self.created_at_unix_ms);
        let before = entry.and_then(|it| it.resource);
        let mut after = before.clone();
        if let Some(Spec::User(user)) = after.as_mut().and_then(|it| it.spec.as_mut()) {
            edit(user);
        }
        Ok(after != before
            && put_resource(self.transaction, self.moment, Kind::User, self.name, after)?)
    }

    fn robot(&self) -> Result<Option<Robot>, Fault> {
        let row = read::robot(self.transaction, self.name)?;
        Ok(row.filter(|it| it.created_at_unix_ms == self.created_at_unix_ms))
    }

    fn withdraw_robot(&mut self, stays: bool) -> Result<bool, Fault> {
        let Some(mut row) = self.robot()? else {
            return Ok(false);
        };
        row.is_disabled = true;
        let resource = robot_entry(self.name, &row).resource.filter(|_| stays);
        put_resource(
            self.transaction,
            self.moment,
            Kind::Robot,
            self.name,
            resource,
        )
    }

    fn rotate(&mut self, rotation: &Rotation) -> Result<bool, Fault> {
        let (Some(mut own), Some(theirs)) = (self.robot()?, rotation.robot.clone()) else {
            return Ok(false);
        };
        if own.credential_id == rotation.credential_id {
            own = Robot {
                secret_hash: theirs.secret_hash,
                credential_id: theirs.credential_id,
                expires_at_unix_ms: theirs.expires_at_unix_ms,
                previous: theirs.previous,
                rotated_by: theirs.rotated_by,
                ..own
            };
        } else if theirs.previous.is_none() && own.credential_id != theirs.credential_id {
            // Both sites have rotated it, and the other one allowed no overlap.
            own.previous.take_if(|it| it.id == rotation.credential_id);
        }
        if !robot::is_valid(&own) || self.robot()?.as_ref() == Some(&own) {
            return Ok(false);
        }
        imported::store_robot(self.transaction, self.name, Some(&own)).map(|()| true)
    }

    fn block(&mut self, entry: &BlockRule) -> Result<bool, Fault> {
        let mut policy = policy::current(self.transaction)?
            .policy
            .unwrap_or_default();
        if policy.blocklist.contains(entry) {
            return Ok(false);
        }
        policy.blocklist.push(entry.clone());
        Ok(is_accepted(&policy::set(
            self.transaction,
            self.moment,
            &policy,
        )?))
    }
}
