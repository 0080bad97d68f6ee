//! Decides what each command means for the other site, and which ones a follower refuses.

use roadstead_proto::rpc::metadata::change_account::Change as AccountChange;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{ChangeAccount, Refusal, Response};
use roadstead_proto::rpc::policy::{BlockRule, Policy};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{self as resources, Kind, User};
use roadstead_proto::rpc::sites::queued_change::{Activity, Change, Password, Rotation};
use roadstead_proto::rpc::sites::{Pair, QueuedChange, Role};
use roadstead_proto::rpc::state::{Account, Presence, Robot};

use super::{POLICY_FILE_USER, USER, accounts as shared, queue, revocations};
use crate::metadata::accounts::resources::robot_entry;
use crate::metadata::policies::policy;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::{done, respond};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};
use crate::metadata::{accounts, level};

/// What a command that succeeds means for the other site.
#[derive(Default)]
struct Effects {
    queued: Vec<QueuedChange>,
    /// Whether only a transfer carries a part of it, so that only the primary may make it.
    is_reserved: bool,
    /// Whether it lifts a block. The rules leave out an image that both sites block.
    unblocks: bool,
    /// The account before a command whose result decides whether it travels.
    account: Option<(String, Account)>,
}

/// Returns why this site would refuse a command.
pub fn refusal(view: &dyn View, action: &Action) -> Result<Option<Refusal>, Fault> {
    Ok(match super::get(view)? {
        Some(pair) => not_primary(&pair, &Effects::of(view, action)?),
        None => None,
    })
}

fn not_primary(pair: &Pair, effects: &Effects) -> Option<Refusal> {
    let (own, other) = (super::own(pair), super::other(pair));
    let has_none =
        own.term == other.term && (own.role(), other.role()) == (Role::Follower, Role::Follower);
    (effects.is_reserved && own.role() != Role::Primary).then(|| Refusal {
        reason: Reason::NotPrimary.into(),
        digests: Vec::from_iter((!has_none).then(|| pair.other_name.clone())),
        quota: None,
    })
}

/// Runs a command unless this site must refuse it, and records it for the other site.
pub(in crate::metadata) fn observe<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    action: &Action,
    run: impl FnOnce(&mut Transaction<'_, V>) -> Result<Response, Fault>,
) -> Result<Response, Fault> {
    use Action as A;
    let is_relevant = matches!(
        action,
        A::CreateRobot(_)
            | A::RotateRobot(_)
            | A::RevokeRobot(_)
            | A::ChangeAccount(_)
            | A::ChangeResources(_)
            | A::SetPolicy(_)
            | A::SetDescription(_)
    );
    if !is_relevant
        || transaction.user == USER
        || read::feature_level(transaction)? < level::SITE_PAIRS
    {
        return run(transaction);
    }
    let pair = super::get(transaction)?;
    let mut effects = Effects::default();
    if let Some(pair) = &pair {
        effects = Effects::of(transaction, action)?;
        if let Some(refusal) = not_primary(pair, &effects)
            && transaction.user != POLICY_FILE_USER
        {
            return Ok(respond(Outcome::Refusal(refusal)));
        }
    }
    let (revoked, mut response) = (revoked_user(action), run(transaction)?);
    if let Some(Outcome::Refusal(refusal)) = &response.outcome {
        // The user may have signed in only at the other site.
        if !matches!(
            (revoked, refusal.reason()),
            (Some((_, true)), Reason::CredentialUnknown)
        ) {
            return Ok(response);
        }
        response = done();
    }
    if let Some(pair) = pair {
        effects.record(transaction, moment, pair, action)?;
    }
    if let Some((user, _)) = revoked {
        let serial = queue::next_serial(transaction, moment)?;
        revocations::record(transaction, user, serial)?;
    }
    Ok(response)
}

/// Returns the user all of whose credentials a command ends, and whether the account stays.
fn revoked_user(action: &Action) -> Option<(&str, bool)> {
    let Action::ChangeAccount(command) = action else {
        return None;
    };
    let stays = match command.change {
        Some(AccountChange::RevokeAll(_)) => true,
        Some(AccountChange::Delete(_)) => false,
        _ => return None,
    };
    keys::is_valid_part(&command.user).then_some((&command.user, stays))
}

/// Returns when a local user was created, or 0 for any other user.
pub(super) fn created_at<V: View + ?Sized>(view: &V, user: &str) -> Result<u64, Fault> {
    let entry = view.row(&keys::resources::entry(Kind::User, user))?;
    Ok(entry.map_or(0, |it| it.created_at_unix_ms))
}

impl Effects {
    fn of(view: &dyn View, action: &Action) -> Result<Self, Fault> {
        let mut effects = Self::default();
        match action {
            Action::CreateRobot(_) => effects.is_reserved = true,
            Action::RotateRobot(rotate) => {
                effects.is_reserved = true;
                if let Some(row) = read::robot(view, &rotate.name)? {
                    effects.rotation(&rotate.name, &row);
                }
            }
            Action::RevokeRobot(revoke) => effects.robot(view, &revoke.name, None)?,
            Action::ChangeAccount(command) => effects.account(view, command)?,
            Action::ChangeResources(command) => {
                for change in &command.changes {
                    match change.kind() {
                        Kind::User => effects.user(view, change)?,
                        Kind::Robot => effects.robot(view, &change.name, Some(change))?,
                        Kind::Project | Kind::Group => effects.is_reserved = true,
                        _ => {}
                    }
                }
            }
            Action::SetPolicy(wanted) => {
                effects.policy(&policy::current(view)?.policy.unwrap_or_default(), wanted);
            }
            Action::SetDescription(set) => {
                effects.is_reserved = true;
                if set.text.is_empty() {
                    effects.add(&set.repository, 0, Change::RemoveDescription(Presence {}));
                }
            }
            _ => {}
        }
        Ok(effects)
    }

    fn add(&mut self, name: &str, created_at_unix_ms: u64, change: Change) {
        (self.queued).push(queue::entry(name, created_at_unix_ms, change));
    }

    fn account(&mut self, view: &dyn View, command: &ChangeAccount) -> Result<(), Fault> {
        use AccountChange as C;
        let user = &command.user;
        match &command.change {
            Some(C::RevokeAll(_)) => self.add(user, 0, Change::RevokeAll(Presence {})),
            Some(C::RevokeToken(id)) => self.add(user, 0, Change::RevokeToken(id.clone())),
            Some(C::Delete(_)) => self.add(user, 0, Change::ForgetUser(Presence {})),
            Some(C::RenewToken(_)) => self.is_reserved = true,
            Some(C::SignIn(_) | C::CreateToken(_) | C::RecordCheck(_) | C::Adopt(_)) => {
                let before = accounts::get(view, user)?.unwrap_or_default();
                self.account = Some((user.clone(), before));
            }
            Some(C::SignOut(_)) | None => {}
        }
        Ok(())
    }

    fn user(&mut self, view: &dyn View, change: &resources::Change) -> Result<(), Fault> {
        let name = &change.name;
        let entry = view.row(&keys::resources::entry(Kind::User, name))?;
        let entry = entry.unwrap_or_default();
        let Some(Spec::User(before)) = entry.spec() else {
            self.is_reserved = true;
            return Ok(());
        };
        let (created, disable) = (entry.created_at_unix_ms, Change::DisableUser(Presence {}));
        let Some(Spec::User(after)) = change.resource.as_ref().and_then(|it| it.spec.as_ref())
        else {
            // Removing its memberships needs a plan, which only the primary's transfer has.
            self.is_reserved = true;
            self.add(name, created, disable);
            self.add(name, created, Change::RevokeAll(Presence {}));
            return Ok(());
        };
        if after.is_disabled && !before.is_disabled {
            self.add(name, created, disable);
        }
        if after.password_hash != before.password_hash {
            let password = Password {
                former_hash: before.password_hash.clone(),
                user: Some(after.clone()),
            };
            self.add(name, created, Change::Password(password));
        }
        let disabled = User {
            is_disabled: true,
            ..before.clone()
        };
        self.is_reserved |= *after != disabled;
        Ok(())
    }

    /// Without a change, or without a resource in it, the robot is deleted.
    fn robot(
        &mut self,
        view: &dyn View,
        name: &str,
        change: Option<&resources::Change>,
    ) -> Result<(), Fault> {
        let Some(before) = read::robot(view, name)? else {
            self.is_reserved |= change.is_some();
            return Ok(());
        };
        let created = before.created_at_unix_ms;
        let Some(change) = change.filter(|it| it.resource.is_some()) else {
            self.add(name, created, Change::DeleteRobot(Presence {}));
            return Ok(());
        };
        let spec = change.resource.as_ref().and_then(|it| it.spec.as_ref());
        if !before.is_disabled && matches!(spec, Some(Spec::Robot(after)) if after.is_disabled) {
            self.add(name, created, Change::DisableRobot(Presence {}));
        }
        if (change.secret.iter()).any(|it| it.credential_id != before.credential_id) {
            self.rotation(name, &before);
        }
        let disabled = Robot {
            is_disabled: true,
            ..before
        };
        self.is_reserved |=
            change.secret.is_some() || change.resource != robot_entry(name, &disabled).resource;
        Ok(())
    }

    fn rotation(&mut self, name: &str, before: &Robot) {
        let rotation = Rotation {
            credential_id: before.credential_id.clone(),
            robot: None,
        };
        self.add(name, before.created_at_unix_ms, Change::Rotation(rotation));
    }

    fn policy(&mut self, before: &Policy, after: &Policy) {
        for entry in &after.blocklist {
            if !before.blocklist.contains(entry) {
                self.add("", 0, Change::Block(entry.clone()));
            }
        }
        let stays = |old: &BlockRule| {
            let effect = (&old.digest, &old.repositories, old.audit);
            (after.blocklist.iter()).any(|it| (&it.digest, &it.repositories, it.audit) == effect)
        };
        let only_blocking = Policy {
            blocklist: after.blocklist.clone(),
            ..before.clone()
        };
        self.unblocks = !before.blocklist.iter().all(stays);
        self.is_reserved = *after != only_blocking || self.unblocks;
    }

    /// Runs after the command has succeeded.
    fn record<V: View + ?Sized>(
        mut self,
        transaction: &mut Transaction<'_, V>,
        moment: Moment,
        mut pair: Pair,
        action: &Action,
    ) -> Result<(), Fault> {
        let mut own = super::own(&pair);
        let mut is_changed = self.is_reserved;
        if let Some((user, before)) = self.account.take() {
            let after = accounts::get(transaction, &user)?.unwrap_or_default();
            is_changed = shared::is_confirmed_again(&before, &after);
            if let Some(account) = shared::activity(&before, &after) {
                let (account, seen) = (Some(account), own.seen);
                let activity = Change::Activity(Activity { account, seen });
                self.add(&user, created_at(transaction, &user)?, activity);
            }
        }
        if matches!(action, Action::SetDescription(_)) {
            own.described = super::after(own.described, moment);
        } else if is_changed || !self.queued.is_empty() {
            super::advance(&mut own, moment);
            if self.is_reserved && own.role() == Role::Primary {
                pair.last_reserved = own.version;
            } else if self.is_reserved {
                // The policy file has changed, so the last transfer's warnings may be outdated.
                own.applied = 0;
            }
        } else {
            return Ok(());
        }
        if self.unblocks {
            own.requested = super::after(own.requested, moment);
        }
        pair.position = Some(own);
        for mut change in self.queued {
            if let Some(Change::Rotation(rotation)) = &mut change.change {
                rotation.robot = read::robot(transaction, &change.name)?;
            }
            queue::push(transaction, moment, &mut pair, change)?;
        }
        transaction.put(&keys::pair::pair(), &pair);
        Ok(())
    }
}
