//! Decides who has a right in a repository, without I/O.
//!
//! Rules and projects only propose candidates. Each candidate becomes the principal that its requests
//! would have, and is listed if [`Principal::may`] allows it.

use std::collections::BTreeSet;
use std::sync::Arc;

use roadstead_auth::Principal;
use roadstead_auth::access::projects::entitles;
use roadstead_auth::access::sources::{Audience, Origin, Source};
use roadstead_base::format::{time, word};
use roadstead_cluster::resources::Snapshot;
use roadstead_config::resources::{role_name, visibility_name};
use roadstead_config::sign_in::Namespace;
use roadstead_config::{Action, ROBOT_PREFIX, Rules};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{AccessHolder, AccessSource, Kind};

use super::account::{Account, Status};
use super::may_examine;

const EVERYONE: &str = "everyone";
const ALL_USERS: &str = "all_users";
const GROUP: &str = "group";
const TOKEN_SERVER: &str = "token_server";

/// Ends the name of an imagined client, so that no rule or project names it.
const STRANGER: &str = "\0";

/// One question, with everything that answers it.
pub(super) struct Survey {
    pub(super) asker: Principal,
    pub(super) action: Action,
    pub(super) repository: String,
    pub(super) rules: Option<Arc<Rules>>,
    pub(super) resources: Arc<Snapshot>,
}

/// The names that rules and projects give the right to.
#[derive(Debug, Default)]
pub(super) struct Candidates {
    /// Including the members of the registry's own groups.
    pub(super) users: BTreeSet<String>,
    /// Those whose members only an identity source knows.
    pub(super) groups: BTreeSet<String>,
}

impl Survey {
    pub(super) fn candidates(&self) -> Candidates {
        let Some(rules) = &self.rules else {
            return Candidates::default();
        };
        let (mut users, mut groups) = (BTreeSet::new(), BTreeSet::new());
        for rule in &rules.list {
            if rule.grant.allows(self.action, &self.repository) {
                users.extend(rule.users.iter().cloned());
                groups.extend(rule.groups.iter().cloned());
            }
        }
        let projects = self.resources.projects_of(&self.repository);
        for member in projects.flat_map(|(_, project)| &project.members) {
            if entitles(member, self.action, &self.repository) {
                users.insert(member.user.clone());
                groups.insert(member.group.clone());
            }
        }
        for name in &groups {
            users.extend(rules.groups.get(name).into_iter().flatten().cloned());
            let stored = self.resources.get(Kind::Group, name);
            if let Some(Spec::Group(group)) = stored.and_then(|entry| entry.spec()) {
                users.extend(group.members.iter().cloned());
            }
        }
        users.retain(|name| !matches!(name.as_str(), "" | "*") && !name.starts_with(ROBOT_PREFIX));
        groups.retain(|name| Namespace::split(name).is_some());
        Candidates { users, groups }
    }

    /// Returns the entries for anonymous clients and for a user whom nothing names.
    pub(super) fn strangers(&self) -> Vec<AccessHolder> {
        let anonymous = Account::new(String::new(), Vec::new(), Status::Active);
        let user = Account::new(STRANGER.to_owned(), Vec::new(), Status::Active);
        if self.rules.is_none() {
            let may = self.assume(&user).may(self.action, &self.repository);
            return Vec::from_iter(
                may.then(|| admitted(ALL_USERS, "the node has no access rules")),
            );
        }
        let classes = [
            (EVERYONE, anonymous, Audience::Everyone),
            (ALL_USERS, user, Audience::AllUsers),
        ];
        let holders = classes.into_iter().filter_map(|(kind, client, audience)| {
            self.holder(kind, "", &client, |given| given == audience)
        });
        holders.collect()
    }

    /// Returns the entry for the unknown members of a group of an identity source.
    pub(super) fn group(&self, name: &str, status: Status) -> Option<AccessHolder> {
        let member = Account::new([name, STRANGER].concat(), vec![name.to_owned()], status);
        self.holder(GROUP, name, &member, |given| given == Audience::Group(name))
    }

    /// Returns the entry for an account, unless it has the right only as [`Self::strangers`] do.
    pub(super) fn account(&self, account: &Account) -> Option<AccessHolder> {
        let name = &account.user.name;
        let kind = match Namespace::split(name) {
            _ if account.robot.is_some() => "robot",
            Some((Namespace::Workload, _)) => "workload",
            _ => "user",
        };
        self.holder(kind, name, account, |given| {
            matches!(given, Audience::Account | Audience::Group(_))
        })
    }

    fn assume(&self, account: &Account) -> Principal {
        let (robot, rules) = (account.robot.as_ref(), self.rules.clone());
        Principal::assumed(&account.user, robot, rules, &self.resources)
    }

    fn holder(
        &self,
        kind: &str,
        name: &str,
        account: &Account,
        is_own: impl Fn(Audience<'_>) -> bool,
    ) -> Option<AccessHolder> {
        let client = self.assume(account);
        if !client.may(self.action, &self.repository) {
            return None;
        }
        let mut sources = client.sources(self.action, &self.repository);
        debug_assert!(!sources.is_empty(), "every right has a source");
        sources.retain(|source| is_own(source.audience));
        (!sources.is_empty()).then(|| AccessHolder {
            kind: kind.to_owned(),
            name: name.to_owned(),
            status: word(account.status),
            groups_as_of_unix_ms: account.groups_as_of_unix_ms,
            sources: sources.into_iter().map(|it| self.describe(it)).collect(),
        })
    }

    /// The owners of a project learn who has access to it, but nothing of the projects around it.
    fn describe(&self, Source { origin, audience }: Source<'_>) -> AccessSource {
        let mut source = AccessSource::default();
        let (kind, description) = match origin {
            Origin::Rule { index, pattern } => {
                source.rule_index = index.try_into().ok();
                ("rule", format!("access rule for {pattern}"))
            }
            Origin::Grant { pattern } => ("grant", format!("robot's grant for {pattern}")),
            Origin::Membership { project, .. } if !may_examine(&self.asker, project) => {
                ("membership", "role in another project".to_owned())
            }
            Origin::Membership { project, role } => {
                source.project = project.to_owned();
                (
                    "membership",
                    format!("{} of project {project}", role_name(role)),
                )
            }
            Origin::Visibility { project, .. } if !may_examine(&self.asker, project) => {
                ("visibility", "visibility of another project".to_owned())
            }
            Origin::Visibility { project, value } => {
                source.project = project.to_owned();
                (
                    "visibility",
                    format!("project {project} is {}", visibility_name(value)),
                )
            }
        };
        source.kind = kind.to_owned();
        source.description = description;
        if let Audience::Group(name) = audience {
            source.group = name.to_owned();
            source.description += &format!(", through group {name}");
        }
        source
    }
}

/// The entry for a node without authentication.
pub(super) fn everyone() -> AccessHolder {
    admitted(EVERYONE, "the node has no authentication")
}

pub(super) fn token_server() -> AccessHolder {
    AccessHolder {
        status: word(Status::Unverified),
        ..admitted(TOKEN_SERVER, "an external token server decides all access")
    }
}

/// An entry whose right follows from how the node authenticates.
fn admitted(kind: &str, description: &str) -> AccessHolder {
    AccessHolder {
        kind: kind.to_owned(),
        status: word(Status::Active),
        sources: vec![AccessSource {
            kind: "authentication".to_owned(),
            description: description.to_owned(),
            ..AccessSource::default()
        }],
        ..AccessHolder::default()
    }
}

/// Returns why the clients that an entry stands for cannot be listed.
pub(super) fn omission(holder: &AccessHolder) -> Option<String> {
    let name = &holder.name;
    Some(match holder.kind.as_str() {
        EVERYONE => {
            "anyone who can reach the registry has this right, even without logging in".to_owned()
        }
        ALL_USERS => "every user who can log in has this right, including those who are not listed"
            .to_owned(),
        TOKEN_SERVER => "only the token server knows who has this right".to_owned(),
        GROUP if holder.status != word(Status::Missing) => match Namespace::split(name)?.0 {
            Namespace::Ldap | Namespace::Oidc => format!(
                "only the identity source knows all members of `{name}`; the list has only those who were members when they last signed in to the web UI or the CLI"
            ),
            Namespace::Certificate => {
                format!("every client certificate in `{name}` has this right")
            }
            Namespace::Workload => {
                format!("every workload whose token is in `{name}` has this right")
            }
        },
        _ => return None,
    })
}

/// Names the account or the clients of an entry.
pub fn show_holder(holder: &AccessHolder) -> String {
    match holder.kind.as_str() {
        EVERYONE => "anyone, even anonymous".to_owned(),
        ALL_USERS => "any signed-in user".to_owned(),
        GROUP => format!("any member of {}", holder.name),
        TOKEN_SERVER => "whoever the token server admits".to_owned(),
        _ => holder.name.clone(),
    }
}

pub fn show_status(holder: &AccessHolder) -> String {
    match (holder.status.as_str(), holder.groups_as_of_unix_ms) {
        ("missing", _) if holder.kind == GROUP => "source not configured".to_owned(),
        ("unverified", _) if holder.kind == GROUP => "members unknown".to_owned(),
        ("missing", _) => "no such account".to_owned(),
        ("inactive", _) => "not active in the directory".to_owned(),
        ("unverified", 0) => "not verified".to_owned(),
        ("unverified", signed_in) => format!("as of {}", time(signed_in)),
        (status, _) => status.to_owned(),
    }
}
