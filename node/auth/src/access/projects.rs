//! What projects grant. Like access rules, they only grant, so the two add up.

use std::sync::Arc;

use roadstead_cluster::resources::{Snapshot, project_of};
use roadstead_config::sign_in::Namespace;
use roadstead_config::{Action, ROBOT_PREFIX, Role, Rules};
use roadstead_proto::rpc::resources::{Kind, Member, Project, ProjectRole, Visibility};
use roadstead_proto::wildcard;

use super::principal::{Identity, Proof};
use super::rules;
use crate::{Principal, User};

/// Returns the lowest role that allows an action.
pub fn role_for(action: Action) -> ProjectRole {
    match action {
        Action::Pull => ProjectRole::Guest,
        Action::Push => ProjectRole::Developer,
        Action::Delete | Action::Admin => ProjectRole::Maintainer,
    }
}

/// Returns whether a member's role applies to a repository of its project.
pub fn covers(member: &Member, repository: &str) -> bool {
    let mut patterns = member.repositories.iter();
    patterns.len() == 0 || patterns.any(|it| wildcard::matches_repository(it, repository))
}

/// Returns whether a member's role allows an action in a repository of its project.
pub fn entitles(member: &Member, action: Action, repository: &str) -> bool {
    member.role() >= role_for(action) && covers(member, repository)
}

/// One client as projects see it.
#[derive(Clone, Copy)]
pub struct Standing<'a> {
    pub rules: &'a Rules,
    pub resources: &'a Snapshot,
    /// `None` for an anonymous client or a robot.
    pub user: Option<&'a User>,
    /// A robot's user name and the time of its creation, which tells it from earlier ones.
    pub(crate) robot: Option<(&'a str, u64)>,
}

impl Standing<'_> {
    pub(crate) fn anonymous(self) -> Self {
        Self {
            user: None,
            robot: None,
            ..self
        }
    }

    /// Whether `*` includes the client. A public issuer signs workload tokens for all its customers.
    fn is_person(self) -> bool {
        self.user
            .is_some_and(|it| !matches!(Namespace::split(&it.name), Some((Namespace::Workload, _))))
    }

    /// Returns the entries of a project's members that name the client or one of its groups.
    pub fn memberships(self, project: &Project) -> impl Iterator<Item = &Member> {
        project.members.iter().filter(move |member| {
            self.robot == Some((&member.user, member.robot_unix_ms))
                || self.user.is_some_and(|user| match member.group.as_str() {
                    "" => member.user == user.name && member.robot_unix_ms == 0,
                    group => rules::is_in_group(self.rules, user, group, Some(self.resources)),
                })
        })
    }

    /// Whether the project's visibility lets the client pull.
    pub fn sees(self, project: &Project) -> bool {
        match project.visibility() {
            Visibility::Private => false,
            Visibility::Internal => self.is_person(),
            Visibility::Public => true,
        }
    }

    /// Returns the highest role that applies to the whole project.
    pub fn role(self, project: &Project) -> Option<ProjectRole> {
        let unlimited = self
            .memberships(project)
            .filter(|it| it.repositories.is_empty());
        unlimited.map(Member::role).max()
    }

    /// Members of every enclosing project count, but only the visibility of the nearest.
    pub(crate) fn allows(self, action: Action, repository: &str) -> bool {
        self.resources
            .projects_of(repository)
            .enumerate()
            .any(|(distance, (_, project))| {
                action == Action::Pull && distance == 0 && self.sees(project)
                    || self
                        .memberships(project)
                        .any(|member| entitles(member, action, repository))
            })
    }

    /// Whether `access.projects.creators` names the client.
    pub fn is_creator(self) -> bool {
        let creators = &self.rules.projects;
        self.user.is_some_and(|user| {
            (creators.users.iter()).any(|it| *it == user.name || it == "*" && self.is_person())
                || creators
                    .groups
                    .iter()
                    .any(|it| rules::is_in_group(self.rules, user, it, Some(self.resources)))
        })
    }
}

impl Principal {
    /// A caller whose role the admin API's entrance has established without credentials.
    pub fn trusted(role: Role) -> Self {
        Self {
            proof: Proof::Trusted(role),
            ..Self::UNRESTRICTED
        }
    }

    /// Returns the same client with the memberships of another revision.
    pub fn with_resources(&self, resources: &Arc<Snapshot>) -> Self {
        Self {
            resources: self.rules.as_ref().map(|_| Arc::clone(resources)),
            ..self.clone()
        }
    }

    /// Like [`Self::may`], without the access that comes from a project. Purging the trash needs this.
    pub fn may_without_projects(&self, action: Action, repository: &str) -> bool {
        let robot = self.name().and_then(|it| it.strip_prefix(ROBOT_PREFIX));

        robot.is_none_or(|it| project_of(Kind::Robot, it).is_none())
            && self.is_within_limits(action, repository)
            && self.is_granted_by_rules(action, repository)
            && self.is_in_scope(action, repository)
    }

    /// Returns the last event that the client may not see in a repository's history. Access through a
    /// project does not reach back to an earlier owner of the name.
    pub fn history_start(&self, repository: &str) -> u64 {
        let resources = self.resources.iter();
        let projects = resources.flat_map(|it| it.projects_of(repository));
        match projects.map(|(entry, _)| entry.created_after_event).min() {
            Some(start) if !self.may_without_projects(Action::Pull, repository) => start,
            _ => 0,
        }
    }

    pub(crate) fn is_granted_by_projects(&self, action: Action, repository: &str) -> bool {
        self.standing()
            .is_some_and(|it| it.allows(action, repository))
    }

    /// Whether the client may restore a repository's images from the trash.
    pub fn may_restore(&self, repository: &str) -> bool {
        self.may(Action::Delete, repository) && self.may(Action::Push, repository)
    }

    /// `None` if `access` is not configured.
    pub fn standing(&self) -> Option<Standing<'_>> {
        Some(Standing {
            rules: self.rules.as_deref()?,
            resources: self.resources.as_deref()?.in_effect(),
            user: match &self.identity {
                Identity::User(user) => Some(user),
                Identity::Anonymous | Identity::Robot(_) => None,
            },
            robot: match &self.identity {
                Identity::Robot(robot) => Some((&robot.username, robot.created_at_unix_ms)),
                Identity::Anonymous | Identity::User(_) => None,
            },
        })
    }

    /// Whether the client has anything to manage in projects. Examines all of them.
    pub fn takes_part_in_projects(&self) -> bool {
        self.standing()
            .filter(|_| !self.is_scoped())
            .is_some_and(|it| {
                let mut projects = it.resources.projects();
                it.is_creator()
                    || projects.any(|(_, project)| it.memberships(project).next().is_some())
            })
    }
}
