//! Explains who may do what, for `roadstead access test`.

use std::sync::Arc;

use roadstead_cluster::metadata::accounts;
use roadstead_cluster::read;
use roadstead_cluster::resources::Snapshot;
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::peer::Authentication;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{
    ExplainProjectAccessRequest, Kind, Member, Project, ProjectAccess,
};
use roadstead_proto::rpc::state::Robot;

use super::operation::{Operation, allows, require};
use super::{ResourceError, Resources};
use crate::auth::explanation::{Question, Reason};
use crate::auth::projects::{covers, role_for};
use crate::auth::robots::is_expired;
use crate::auth::{Principal, User};
use crate::config::Rules;
use crate::config::resources::{role_name, visibility_name};
use crate::config::sign_in::Namespace;
use crate::config::{Action, ROBOT_PREFIX, Role};

#[derive(Debug, Default)]
pub(crate) struct Rights {
    pub(crate) role: Option<Role>,
    /// Each project with the user's highest role in it.
    pub(crate) projects: Vec<(String, &'static str)>,
}

impl Resources {
    /// Explains the access to a repository. It names only projects whose access the principal may examine.
    pub(crate) async fn explain(
        &self,
        principal: &Principal,
        request: &ExplainProjectAccessRequest,
    ) -> Result<ProjectAccess, ResourceError> {
        let action: Action = request.action.parse().map_err(ResourceError::Invalid)?;
        let repository = request.repository.as_str();
        let parsed = repository.parse::<RepositoryName>();
        parsed.map_err(|error| ResourceError::Invalid(error.to_string()))?;
        // Access rules are older than the feature level of resources.
        let (principal, snapshot) = self.at_any_level(principal).await?;
        let mut projects = Vec::from_iter(snapshot.projects_of(repository).enumerate());
        projects.retain(|(_, (entry, _))| {
            allows(&principal, Operation::ExplainAccess, Some(entry.name()))
        });
        if projects.is_empty() {
            require(&principal, Operation::ExplainAccess, None)?;
        }
        let mut access = ProjectAccess {
            has_rules: request.with_rules,
            ..ProjectAccess::default()
        };
        let rules = self.authenticator.as_ref().and_then(|known| known.rules());
        if rules.is_none() && !request.with_rules {
            return Ok(access);
        }
        let user = self.assumed_user(request)?;
        let rules = rules.map(|rules| with_file_groups(rules, request, &user));
        let robot = match self.account(&user.name, &snapshot)? {
            Account::Person => None,
            Account::Robot(row) => Some(row),
            // With a file, the caller reports this.
            Account::Unusable(_) if !request.with_rules && user.name.starts_with(ROBOT_PREFIX) => {
                return Ok(access);
            }
            Account::Unusable(reason) => {
                access.reasons.push(reason);
                access.is_disabled = true;
                return Ok(access);
            }
        };
        let name = match user.name.as_str() {
            "" => "anonymous",
            name => name,
        };
        let question = Question {
            name,
            action,
            repository,
        };
        let assumed = Principal::assumed(&user, robot.as_deref(), rules, &snapshot);
        let mut found = Vec::new();
        if request.with_rules {
            found.extend(assumed.standing().into_iter().flat_map(|standing| {
                question.by_rules(standing.rules, standing.user, Some(&snapshot))
            }));
            // The owners of a project learn who has access to it, and nothing else of the rules.
            found.retain(|reason| reason.is_allowed || principal.role().is_some());
            for grant in robot.iter().flat_map(|row| &row.grants) {
                found.extend(question.by_grant(&grant.repository, &grant.actions));
            }
        }
        if let Some(standing) = assumed.standing() {
            if principal.role().is_some() {
                let is_member =
                    |group: &&str| standing.rules.is_in_group(&user, group, Some(&snapshot));
                let groups = snapshot.all(Kind::Group).map(|entry| entry.name());
                access.groups = groups.filter(is_member).map(str::to_owned).collect();
            }
            for (distance, (entry, project)) in projects {
                let mut members = Vec::from_iter(standing.memberships(project));
                // Both parts of a delegated project can name one owner.
                let mut seen = Vec::new();
                members.retain(|member| {
                    let is_new = !seen.contains(member);
                    seen.push(*member);
                    is_new
                });
                let is_seen = standing.sees(project).then_some(distance == 0);
                for (is_allowed, text) in reasons(project, members, is_seen, action, repository) {
                    let text = format!("project {} {text}", entry.name());
                    found.push(Reason { is_allowed, text });
                }
            }
        }
        if request.with_rules {
            self.conclude(&assumed, &question, &mut found)?;
        }
        access.is_allowed = found.iter().any(|reason| reason.is_allowed);
        access.reasons = found.into_iter().map(|reason| reason.text).collect();
        if !access.is_allowed {
            access.reasons.extend(unknown_groups(&user));
        }
        Ok(access)
    }

    /// Returns a user's administrative role and projects. Groups are those of the last sign-in.
    pub(crate) fn rights(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<Rights, ResourceError> {
        require(principal, Operation::ExplainAccess, None)?;
        let user = self.assumed_user(&ExplainProjectAccessRequest {
            user: name.to_owned(),
            with_rules: true,
            ..ExplainProjectAccessRequest::default()
        })?;
        let rules = self.authenticator.as_ref().and_then(|known| known.rules());
        let snapshot = self.metadata.resources()?;
        let assumed = Principal::assumed(&user, None, rules, &snapshot);
        let projects = snapshot.projects().filter_map(|(entry, project)| {
            let memberships = assumed.standing()?.memberships(project);
            let role = memberships.map(Member::role).max()?;
            Some((entry.name().to_owned(), role_name(role)))
        });
        Ok(Rights {
            role: assumed.role(),
            projects: projects.collect(),
        })
    }

    /// Unless the request names groups, a node that decides uses those of the user's last sign-in.
    fn assumed_user(&self, request: &ExplainProjectAccessRequest) -> Result<User, ResourceError> {
        let name = Namespace::canonical(&request.user);
        let groups = if request.with_rules && request.groups.is_empty() {
            let account = self
                .metadata
                .read_local(|view| accounts::get(view, &name))?;
            account.unwrap_or_default().groups
        } else {
            let groups = request.groups.iter();
            groups.map(|group| Namespace::canonical(group)).collect()
        };
        Ok(User {
            name,
            groups,
            ..User::default()
        })
    }

    fn account(&self, name: &str, snapshot: &Snapshot) -> Result<Account, ResourceError> {
        let stored = snapshot
            .get(Kind::User, name)
            .and_then(|entry| entry.spec());
        let reason = match name.strip_prefix(ROBOT_PREFIX) {
            None if matches!(stored, Some(Spec::User(user)) if user.is_disabled) => {
                format!("user {name} is disabled and cannot log in")
            }
            None => return Ok(Account::Person),
            Some(robot) => match self.metadata.read_local(|view| read::robot(view, robot))? {
                Some(row) if row.is_disabled => format!("robot account {robot} is disabled"),
                Some(row) if !is_expired(&row) => return Ok(Account::Robot(Box::new(row))),
                _ => format!("robot account {robot} does not exist or has expired"),
            },
        };
        Ok(Account::Unusable(reason))
    }

    /// Makes the reasons agree with what a real request would get, and puts the deciding one first.
    fn conclude(
        &self,
        assumed: &Principal,
        question: &Question<'_>,
        found: &mut Vec<Reason>,
    ) -> Result<(), ResourceError> {
        let may = assumed.may(question.action, question.repository);
        found.sort_by_key(|reason| !reason.is_allowed);
        let is_explained = found.first().map(|reason| reason.is_allowed) == Some(may);
        let authentication = self.metadata.board().facts().authentication;
        let (is_allowed, text) = match authentication {
            Authentication::TokenServer | Authentication::Missing => {
                return Err(ResourceError::Invalid("this node does not decide access: it uses a token server, or lacks the cluster's authentication".to_owned()));
            }
            Authentication::Unset | Authentication::Disabled => (
                question.action != Action::Admin,
                "the node has no authentication, so everyone may pull, push and delete",
            ),
            _ if is_explained => return Ok(()),
            Authentication::Htpasswd if !question.name.starts_with(ROBOT_PREFIX) => (
                may && assumed.name().is_some(),
                "the node has no access rules, so every user who logs in may pull, push and delete",
            ),
            _ if may => (true, "an enclosing project grants it"),
            _ => (false, "no rule, grant or project covers the repository"),
        };
        found.insert(
            0,
            Reason {
                is_allowed,
                text: text.to_owned(),
            },
        );
        Ok(())
    }
}

/// An LDAP user can log in to the registry without ever signing in to the UI, which records groups.
fn unknown_groups(user: &User) -> Option<String> {
    let name = &user.name;
    let is_ldap = matches!(Namespace::split(name), Some((Namespace::Ldap, _)));
    (is_ldap && user.groups.is_empty()).then(|| {
        format!(
            "the LDAP groups of {name} were not checked and may allow it; add them with --group"
        )
    })
}

fn with_file_groups(
    mut rules: Arc<Rules>,
    request: &ExplainProjectAccessRequest,
    user: &User,
) -> Arc<Rules> {
    if let Some(groups) = &request.file_groups {
        let group = |(name, is_member): (&String, &bool)| {
            let members = is_member.then(|| user.name.clone());
            (name.clone(), members.into_iter().collect())
        };
        Arc::make_mut(&mut rules).groups = groups.members.iter().map(group).collect();
    }
    rules
}

enum Account {
    /// Or an anonymous client.
    Person,
    Robot(Box<Robot>),
    /// It cannot log in, for this reason.
    Unusable(String),
}

/// `is_seen` is `Some(false)` if a nested project overrides a visibility that includes the client.
fn reasons(
    project: &Project,
    members: Vec<&Member>,
    is_seen: Option<bool>,
    action: Action,
    repository: &str,
) -> Vec<(bool, String)> {
    let membership = |member: &Member| {
        let subject = match member.group.as_str() {
            "" => format!("user {}", member.user),
            group => format!("group {group}"),
        };
        let (needed, is_covered) = (role_for(action), covers(member, repository));
        let limit = match (is_covered, member.role() >= needed) {
            (false, _) => format!(", but only in {}", member.repositories.join(", ")),
            (true, false) => format!(", but {} requires {}", action.as_str(), role_name(needed)),
            (true, true) => String::new(),
        };
        let role = role_name(member.role());
        (
            limit.is_empty(),
            format!("gives the {role} role to {subject}{limit}"),
        )
    };
    let mut reasons = Vec::from_iter(members.into_iter().map(membership));
    let visibility = visibility_name(project.visibility());
    if is_seen == Some(false) {
        reasons.push((
            false,
            format!("is {visibility}, but the visibility of a nested project applies"),
        ));
    } else if is_seen.is_some() {
        let only = if action == Action::Pull { "" } else { "only " };
        reasons.push((
            only.is_empty(),
            format!("is {visibility}, which grants {only}pull"),
        ));
    } else if reasons.is_empty() {
        reasons.push((false, format!("is {visibility}, and has no such member")));
    }
    reasons
}
