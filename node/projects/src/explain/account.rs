//! Finds out the current state of an account, and says where that is impossible.

use roadstead_auth::accounts::robots::is_expired;
use roadstead_auth::{Inquiry, Principal, User};
use roadstead_base::format::time;
use roadstead_cluster::metadata::accounts;
use roadstead_cluster::read;
use roadstead_cluster::resources::Snapshot;
use roadstead_config::ROBOT_PREFIX;
use roadstead_config::sign_in::Namespace;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{ExplainProjectAccessRequest, Kind};
use roadstead_proto::rpc::state::Robot;
use serde::Serialize;

use crate::{ResourceError, Resources};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Status {
    Active,
    /// Its source could not be asked.
    Unverified,
    Disabled,
    Expired,
    /// The directory has no such entry, or the source has ended the account.
    Inactive,
    Missing,
}

pub(crate) struct Account {
    /// Without a name for an anonymous client.
    pub(crate) user: User,
    pub(crate) robot: Option<Robot>,
    pub(crate) status: Status,
    /// The time of the sign-in or check that recorded the groups, or 0 if they are not from one.
    pub(crate) groups_as_of_unix_ms: u64,
    /// Whether that was a check with the OpenID Connect provider.
    is_checked: bool,
}

impl Account {
    pub(crate) fn new(name: String, groups: Vec<String>, status: Status) -> Self {
        Self {
            user: User {
                name,
                groups,
                password_version: 0,
                subject: None,
            },
            robot: None,
            status,
            groups_as_of_unix_ms: 0,
            is_checked: false,
        }
    }

    pub(super) fn of_robot(name: &str, robot: Option<Robot>) -> Self {
        let status = match &robot {
            None => Status::Missing,
            Some(row) if row.is_disabled => Status::Disabled,
            Some(row) if is_expired(row) => Status::Expired,
            Some(_) => Status::Active,
        };
        Self {
            robot,
            ..Self::new(format!("{ROBOT_PREFIX}{name}"), Vec::new(), status)
        }
    }

    /// Returns why the account cannot log in. A user who does not exist yet is no obstacle, so that
    /// rules can be tested in advance.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let name = &self.user.name;
        Some(match (name.strip_prefix(ROBOT_PREFIX), self.status) {
            (_, Status::Active | Status::Unverified) | (None, Status::Missing) => return None,
            (Some(robot), Status::Disabled) => format!("robot account {robot} is disabled"),
            (Some(robot), _) => format!("robot account {robot} does not exist or has expired"),
            (None, Status::Inactive)
                if matches!(Namespace::split(name), Some((Namespace::Oidc, _))) =>
            {
                format!("the identity provider has refused user {name} since the last sign-in")
            }
            (None, Status::Inactive) => {
                format!("user {name} is not in the directory, or is disabled or has expired there")
            }
            (None, _) => format!("user {name} is disabled and cannot log in"),
        })
    }

    /// Says which groups were applied to a user whose source could not be asked.
    fn uncertainty(&self) -> Option<String> {
        let name = &self.user.name;
        let cause = match Namespace::split(name)?.0 {
            Namespace::Ldap => "the directory did not respond, and its users need it to log in",
            Namespace::Oidc => {
                "the identity provider is asked only at sign-in and in hourly checks"
            }
            Namespace::Certificate | Namespace::Workload => {
                "only a certificate or an ID token itself names its groups"
            }
        };
        let event = if self.is_checked { "check" } else { "sign-in" };
        Some(match self.groups_as_of_unix_ms {
            0 => format!("{cause}; the groups of `{name}` are unknown, and may allow more"),
            signed_in => format!(
                "{cause}; this answer uses the groups that `{name}` had at the last {event}, on {}",
                time(signed_in)
            ),
        })
    }
}

impl Resources {
    /// Returns the account that a request asks about. Groups in the request replace its own.
    pub(super) async fn asked_account(
        &self,
        request: &ExplainProjectAccessRequest,
        snapshot: &Snapshot,
    ) -> Result<Account, ResourceError> {
        let name = Namespace::canonical(&request.user);
        if let Some(robot) = name.strip_prefix(ROBOT_PREFIX) {
            let row = self.metadata.read_local(|view| read::robot(view, robot))?;
            return Ok(Account::of_robot(robot, row));
        }
        let is_hypothetical = !request.groups.is_empty() && Namespace::split(&name).is_some();
        let mut account = if name.is_empty() || is_hypothetical {
            Account::new(name, Vec::new(), Status::Active)
        } else {
            self.person(&name, snapshot).await?
        };
        if !request.groups.is_empty() {
            let groups = request.groups.iter();
            account.user.groups = groups.map(|group| Namespace::canonical(group)).collect();
        }
        Ok(account)
    }

    /// Asks the source of a user. Without an answer, the groups are those of the last sign-in.
    pub(super) async fn person(
        &self,
        name: &str,
        snapshot: &Snapshot,
    ) -> Result<Account, ResourceError> {
        let inquiry = match self.authenticator.as_ref().and_then(|it| it.accounts()) {
            Some(accounts) => accounts.users.inquire(name).await,
            None => Inquiry::Missing,
        };
        let stored = snapshot.get(Kind::User, name).and_then(|it| it.spec());
        let status = match inquiry {
            Inquiry::Active(user) => {
                let groups = user.groups.clone();
                return Ok(Account::new(name.to_owned(), groups, Status::Active));
            }
            _ if matches!(stored, Some(Spec::User(user)) if user.is_disabled) => Status::Disabled,
            Inquiry::Missing => Status::Missing,
            Inquiry::Inactive => Status::Inactive,
            Inquiry::Unanswered => return self.as_last_seen(name),
        };
        Ok(Account {
            status,
            ..self.as_last_seen(name)?
        })
    }

    /// Returns a user with the groups of the last sign-in or check, if there was one.
    pub(super) fn as_last_seen(&self, name: &str) -> Result<Account, ResourceError> {
        let row = self.metadata.read_local(|view| accounts::get(view, name))?;
        let row = row.filter(|_| Namespace::split(name).is_some());
        let row = row.unwrap_or_default();
        let status = match accounts::is_refused(&row) {
            true => Status::Inactive,
            false => Status::Unverified,
        };
        let confirmed_at = accounts::confirmed_at_unix_ms(&row);
        Ok(Account {
            groups_as_of_unix_ms: confirmed_at,
            is_checked: confirmed_at > row.signed_in_at_unix_ms,
            ..Account::new(name.to_owned(), row.groups, status)
        })
    }

    /// Returns what limits an answer about an account.
    pub(crate) fn notes(
        &self,
        principal: &Principal,
        request: &ExplainProjectAccessRequest,
        account: &Account,
    ) -> Result<Vec<String>, ResourceError> {
        let (name, has_role) = (&account.user.name, principal.role().is_some());
        let mut notes = Vec::new();
        match account.status {
            _ if self.authenticator.is_none() => {}
            Status::Unverified => notes.extend(account.uncertainty()),
            Status::Missing if Namespace::split(name).is_some() => notes.push(format!(
                "the source of `{name}` is not configured on this node, so nobody can log in under that name"
            )),
            // Only an administrative role learns which local users exist.
            Status::Missing if has_role => notes.push(self.missing_user(name)?),
            _ => {}
        }
        let has_own_groups = request.groups.is_empty() && !account.user.groups.is_empty();
        if has_own_groups && !request.with_rules && !has_role {
            notes.push(format!(
                "the rules of the file were applied without the groups of `{name}`, which only an administrative role may read"
            ));
        }
        Ok(notes)
    }

    /// Points out a local name that is probably misspelled.
    fn missing_user(&self, name: &str) -> Result<String, ResourceError> {
        let robot = self.metadata.read_local(|view| read::robot(view, name))?;
        Ok(match robot {
            Some(_) => format!("the robot of this name logs in as `{ROBOT_PREFIX}{name}`"),
            None => format!(
                "no local user is named `{name}`; the names of other sources have a prefix, such as `ldap:`"
            ),
        })
    }
}
