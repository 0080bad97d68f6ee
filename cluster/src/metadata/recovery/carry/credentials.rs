//! Keeps sessions, tokens and robot secrets from working again.

use std::collections::BTreeSet;

use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::state::{Account, Counter, Credential, Robot};

use super::{Amendment, Later, restore_call};
use crate::metadata::accounts::imported;
use crate::metadata::accounts::resources::project_of;
use crate::metadata::limits::{ACCOUNTS_MAX, ROBOTS_MAX};
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};
use crate::metadata::{accounts, events};

/// The method of the audit entry that repeats an accepted review.
const ACCEPT_REVIEW: &str = "AcceptRestoreReview";

impl Amendment<'_> {
    /// Ends the sessions and personal tokens that the later state lacks, even if an earlier restore
    /// removed them. Nobody could revoke them while they were absent.
    pub(super) fn accounts(&mut self, later: Later<'_>) -> Result<(), Fault> {
        for (user, mut account) in accounts::list(&self.state, "", ACCOUNTS_MAX as usize)?.items {
            let current = accounts::get(later.view, &user)?;
            // An LDAP account may have been tied to its entry only later.
            let current = current
                .filter(|current| account.subject.is_empty() || current.subject == account.subject);
            let is_forgotten = current.is_none() && later.knew(account.signed_in_at_unix_ms);
            let current = current.unwrap_or_default();
            self.standing(&user, &mut account, &current);
            let lists = [
                ("session", &mut account.sessions, &current.sessions),
                ("personal token", &mut account.tokens, &current.tokens),
            ];
            for (kind, own, valid) in lists {
                for credential in own.iter_mut() {
                    let renewed = valid.iter().find(|it| it.id == credential.id);
                    credential.expires_at_unix_ms =
                        renewed.unwrap_or(credential).expires_at_unix_ms;
                }
                let has_ended = |it: &mut Credential| valid.iter().all(|other| other.id != it.id);
                for ended in own.extract_if(.., has_ended) {
                    if ended.expires_at_unix_ms > self.moment.unix_ms {
                        let change = if later.knew(ended.created_at_unix_ms) {
                            "revocation"
                        } else {
                            "absence"
                        };
                        self.carried
                            .push(format!("the {change} of {kind} {} of {user}", ended.id));
                    }
                }
            }
            if is_forgotten && account.tokens.is_empty() {
                accounts::remove(&mut self.state, &user)?;
            } else {
                self.state.put(&keys::accounts::account(&user), &account);
            }
        }
        self.bound_names(later.view)
    }

    /// Takes what the identity source said later. The provider may also have replaced the refresh
    /// token, and accept only the newest.
    fn standing(&mut self, user: &str, own: &mut Account, later: &Account) {
        let asked_at = |account: &Account| match &account.standing {
            Some(standing) => standing.asked_at_unix_ms,
            None => account.signed_in_at_unix_ms,
        };
        if asked_at(later) < asked_at(own) {
            return;
        }
        if accounts::confirmed_at_unix_ms(later) > accounts::confirmed_at_unix_ms(own) {
            own.groups.clone_from(&later.groups);
        }
        if later.standing.is_some() {
            if accounts::is_refused(later) && !accounts::is_refused(own) {
                self.carried
                    .push(format!("the identity provider's refusal of {user}"));
            }
            own.standing.clone_from(&later.standing);
        }
    }

    /// Keeps each name that an OpenID Connect subject took later from passing to another subject.
    fn bound_names(&mut self, later: &dyn View) -> Result<(), Fault> {
        let counter = keys::accounts::count();
        for (user, current) in accounts::list(later, "", ACCOUNTS_MAX as usize)?.items {
            let key = keys::accounts::account(&user);
            let stays = self.state.row(&key)?.is_some_and(|own| {
                own.subject == current.subject
                    || own.signed_in_at_unix_ms > current.signed_in_at_unix_ms
            });
            let is_ldap = current.subject.starts_with(accounts::DIRECTORY_SUBJECT);
            if current.subject.is_empty() || is_ldap || stays {
                continue;
            }
            accounts::remove(&mut self.state, &user)?;
            let value = self.state.row(&counter)?.unwrap_or_default().value + 1;
            if value > ACCOUNTS_MAX {
                continue;
            }
            let account = Account {
                subject: current.subject,
                groups: current.groups,
                signed_in_at_unix_ms: current.signed_in_at_unix_ms,
                admission: current.admission,
                ..Account::default()
            };
            self.state.put(&counter, &Counter { value });
            self.state.put(&key, &account);
            self.carried.push(format!(
                "the binding of {user} to its OpenID Connect subject"
            ));
        }
        Ok(())
    }

    pub(super) fn robots(&mut self, later: Later<'_>) -> Result<(), Fault> {
        // After `--rewind-all`, the later state can hold the older secret.
        let changed_only_here =
            &named_since_fork(&self.state, later)? - &named_since_fork(later.view, later)?;
        for (name, own) in read::robots(&self.state, None, ROBOTS_MAX as usize)?.items {
            let is_revoked = later.knew(own.created_at_unix_ms)
                || later.revoked.robots.covers(&name, own.created_at_unix_ms);
            let may_be_revoked = own.created_at_unix_ms < later.revoked.incomplete_before_unix_ms;
            let (change, row) = match read::robot(later.view, &name)? {
                Some(_) if changed_only_here.contains(&name) => continue,
                Some(other) if self.is_replaced_original(&name, &own, &other)? => continue,
                // Another robot of the same name must not gain the grants of this one.
                Some(other) if other.created_at_unix_ms != own.created_at_unix_ms => {
                    ("replacement", Some(other))
                }
                Some(mut current) => {
                    let is_disabled = own.is_disabled || current.is_disabled;
                    // The original secret must not replace one from an earlier of the later states.
                    let original = read::robot(self.original, &name)?;
                    if original.is_some_and(|original| has_same_secret(&original, &current)) {
                        current.clone_from(&own);
                    }
                    let is_same = has_same_secret(&current, &own);
                    let change = if !is_same {
                        "current secret and expiry"
                    } else if is_disabled != own.is_disabled {
                        "disabling"
                    } else {
                        continue;
                    };
                    (
                        change,
                        Some(Robot {
                            description: own.description,
                            grants: own.grants,
                            version: own.version,
                            belongs_to_platform: own.belongs_to_platform,
                            is_disabled,
                            ..current
                        }),
                    )
                }
                None if !is_revoked && !may_be_revoked => continue,
                None if is_revoked && has_owner(later.view, &name)? => ("revocation", None),
                // It went with its project, which comes back, or the audit log cannot tell. No
                // secret has this hash.
                None => (
                    match is_revoked {
                        true => "revocation of the secret",
                        false => "possible revocation of the secret",
                    },
                    Some(Robot {
                        secret_hash: "revoked".into(),
                        previous: None,
                        login: String::new(),
                        credential_id: "revoked".to_owned(),
                        expires_at_unix_ms: self.moment.unix_ms,
                        ..own
                    }),
                ),
            };
            self.put_robot(&name, row)?;
            self.carried.push(format!("the {change} of robot {name}"));
        }
        Ok(())
    }

    /// Returns whether `other` is the restored robot, which an earlier state has replaced with `own`.
    fn is_replaced_original(&self, name: &str, own: &Robot, other: &Robot) -> Result<bool, Fault> {
        let created = read::robot(self.original, name)?.map(|row| row.created_at_unix_ms);
        Ok(created == Some(other.created_at_unix_ms) && created != Some(own.created_at_unix_ms))
    }

    /// Adds the robot through which an in-use source reports, if it was created later.
    pub(super) fn reporter(&mut self, later: &dyn View, identity: &str) -> Result<(), Fault> {
        if let Some(name) = identity.strip_prefix("robot+")
            && !self.state.has(&keys::robot(name))?
            && has_owner(&self.state, name)?
            && let Some(row) = read::robot(later, name)?
        {
            self.put_robot(name, Some(row))?;
            self.carried
                .push(format!("robot {name}, which reports images in use"));
        }
        Ok(())
    }

    fn put_robot(&mut self, name: &str, row: Option<Robot>) -> Result<(), Fault> {
        let key = keys::robot(name);
        let count = self
            .state
            .row(&keys::robot_count())?
            .unwrap_or_default()
            .value;
        let value = (count + u64::from(row.is_some())).saturating_sub(self.state.has(&key)?.into());
        self.state.put(&keys::robot_count(), &Counter { value });
        let Some(row) = row else {
            return imported::store_robot(&mut self.state, name, None);
        };
        // The login name has moved to this robot since.
        if let Some(other) = imported::robot_of(&self.state, &row.login)?.filter(|it| it != name)
            && let Some(mut former) = read::robot(&self.state, &other)?
        {
            former.login.clear();
            imported::store_robot(&mut self.state, &other, Some(&former))?;
        }
        imported::store_robot(&mut self.state, name, Some(&row))
    }
}

fn has_same_secret(one: &Robot, other: &Robot) -> bool {
    one.credential_id == other.credential_id && one.expires_at_unix_ms == other.expires_at_unix_ms
}

/// Returns whether a state has the project of a robot, or the robot belongs to none.
fn has_owner(view: &dyn View, robot: &str) -> Result<bool, Fault> {
    project_of(Kind::Robot, robot).map_or(Ok(true), |it| {
        view.has(&keys::resources::entry(Kind::Project, it))
    })
}

/// Returns the words of the administrative calls that a state has recorded since the fork.
fn named_since_fork(view: &dyn View, later: Later<'_>) -> Result<BTreeSet<String>, Fault> {
    let (bounds, mut words) = (events::bounds(view)?, BTreeSet::new());
    // Without a common event, either log may be incomplete.
    let Some(fork @ 1..) = later.fork_unix_ms else {
        return Ok(words);
    };
    for sequence in (bounds.trimmed + 1..=bounds.last).rev() {
        let Some(event) = view.row(&keys::event(sequence))? else {
            continue;
        };
        if event.at_unix_ms <= fork {
            break;
        }
        if restore_call(&event).is_some() {
            continue;
        }
        let call = event.admin_call.unwrap_or_default();
        // A user or a group in that list can have the name of a robot, and accepting a review
        // changes none of the robots that it names.
        if call.method == events::RECORD_ACCESS || call.method == ACCEPT_REVIEW {
            continue;
        }
        words.extend(
            call.arguments
                .split(|it: char| !it.is_alphanumeric() && !"+/._-".contains(it))
                .map(str::to_owned),
        );
    }
    Ok(words)
}
