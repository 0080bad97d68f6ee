//! Explains who may do what, for `roadstead access` and the access pages.

mod account;
mod holders;
mod list;

use roadstead_cluster::boxed;
use std::sync::Arc;

use roadstead_auth::access::explanation::{Question, Reason};
use roadstead_auth::access::projects::{covers, role_for};
use roadstead_auth::access::rules;
use roadstead_auth::{Principal, User};
use roadstead_cluster::resources::Snapshot;
use roadstead_config::resources::{role_name, visibility_name};
use roadstead_config::sign_in::Namespace;
use roadstead_config::{Action, ROBOT_PREFIX, Role, Rules};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::peer::Authentication;
use roadstead_proto::rpc::resources::{
    ExplainProjectAccessRequest, Kind, Member, Project, ProjectAccess,
};

use self::account::{Account, Status};
pub use self::holders::{show_holder, show_status};
use crate::plan::operation::{Operation, allows, require};
use crate::{ResourceError, Resources};

const UNDECIDED: &str = "this node does not decide access: it uses a token server, or lacks the cluster's authentication";

pub struct Explanation {
    pub access: ProjectAccess,
    /// The reasons for a page, without configuration keys or options.
    pub words: Vec<String>,
}

#[derive(Debug, Default)]
pub struct Rights {
    pub role: Option<Role>,
    /// Each project with the user's highest role in it.
    pub projects: Vec<(String, &'static str)>,
}

impl Explanation {
    fn add(&mut self, reason: Reason) {
        self.access.is_allowed |= reason.is_allowed;
        self.access.reasons.push(reason.text);
        self.words.push(reason.words);
    }
}

/// Parses the action and checks the repository name of a request.
fn parse(action: &str, repository: &str) -> Result<Action, ResourceError> {
    let action = action.parse().map_err(ResourceError::Invalid)?;
    let parsed = repository.parse::<RepositoryName>();
    parsed.map_err(|error| ResourceError::Invalid(error.to_string()))?;
    Ok(action)
}

fn may_examine(principal: &Principal, project: &str) -> bool {
    allows(principal, Operation::ExplainAccess, Some(project))
}

/// Checks that the principal may learn who has access to a repository.
fn require_examiner(
    principal: &Principal,
    snapshot: &Snapshot,
    repository: &str,
) -> Result<(), ResourceError> {
    let mut projects = snapshot.projects_of(repository);
    if projects.any(|(entry, _)| may_examine(principal, entry.name())) {
        return Ok(());
    }
    require(principal, Operation::ExplainAccess, None)
}

impl Resources {
    /// Explains the access to a repository. It names only projects whose access the principal may examine.
    #[boxed]
    pub async fn explain(
        &self,
        principal: &Principal,
        request: &ExplainProjectAccessRequest,
    ) -> Result<Explanation, ResourceError> {
        let repository = request.repository.as_str();
        let action = parse(&request.action, repository)?;
        let (principal, snapshot) = self.current(principal).await?;
        require_examiner(&principal, &snapshot, repository)?;
        let mut answer = Explanation {
            access: ProjectAccess {
                has_rules: request.with_rules,
                ..ProjectAccess::default()
            },
            words: Vec::new(),
        };
        let rules = self.authenticator.as_ref().and_then(|known| known.rules());
        if rules.is_none() && !request.with_rules {
            return Ok(answer);
        }
        let account = Box::pin(self.asked_account(request, &snapshot)).await?;
        let Account { user, robot, .. } = &account;
        if let Some(obstacle) = account.obstacle() {
            // With a file, the caller reports this of a robot.
            if request.with_rules || !user.name.starts_with(ROBOT_PREFIX) {
                answer.add(Reason::new(false, obstacle));
                answer.access.is_disabled = true;
            }
            if account.status == Status::Inactive {
                let hint = "to test the rules without the directory, name the groups with --group";
                answer.access.reasons.push(hint.to_owned());
            }
            return Ok(answer);
        }
        let rules = rules.map(|rules| with_file_groups(rules, request, user));
        let name = match user.name.as_str() {
            "" => "anonymous",
            name => name,
        };
        let question = Question {
            name,
            action,
            repository,
        };
        let assumed = Principal::assumed(user, robot.as_ref(), rules, &snapshot);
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
                    |group: &&str| rules::is_in_group(standing.rules, user, group, Some(&snapshot));
                let groups = snapshot.all(Kind::Group).map(|entry| entry.name());
                answer.access.groups = groups.filter(is_member).map(str::to_owned).collect();
                answer.access.source_groups.clone_from(&user.groups);
            }
            let mut projects =
                Vec::from_iter(standing.resources.projects_of(repository).enumerate());
            projects.retain(|(_, (entry, _))| may_examine(&principal, entry.name()));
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
                    found.push(Reason::new(is_allowed, text));
                }
            }
        }
        if request.with_rules {
            self.conclude(&assumed, &question, &mut found)?;
        }
        found.into_iter().for_each(|reason| answer.add(reason));
        if !answer.access.is_allowed {
            answer.access.reasons.extend(unknown_groups(&account));
        }
        answer.access.groups_as_of_unix_ms = account.groups_as_of_unix_ms;
        answer.access.notes = self.notes(&principal, request, &account)?;
        Ok(answer)
    }

    /// Returns a user's administrative role and projects. Groups are those of the last sign-in.
    pub fn rights(&self, principal: &Principal, name: &str) -> Result<Rights, ResourceError> {
        require(principal, Operation::ExplainAccess, None)?;
        let user = self.as_last_seen(&Namespace::canonical(name))?.user;
        let rules = self.authenticator.as_ref().and_then(|known| known.rules());
        let snapshot = self.metadata.resources()?;
        let assumed = Principal::assumed(&user, None, rules, &snapshot);
        let projects = snapshot
            .in_effect()
            .projects()
            .filter_map(|(entry, project)| {
                let memberships = assumed.standing()?.memberships(project);
                let role = memberships.map(Member::role).max()?;
                Some((entry.name().to_owned(), role_name(role)))
            });
        Ok(Rights {
            role: assumed.role(),
            projects: projects.collect(),
        })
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
                return Err(ResourceError::Invalid(UNDECIDED.to_owned()));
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
        found.insert(0, Reason::new(is_allowed, text.to_owned()));
        Ok(())
    }
}

/// An LDAP user can log in to the registry without ever signing in to the UI, which records groups.
fn unknown_groups(account: &Account) -> Option<String> {
    let User { name, groups, .. } = &account.user;
    let is_ldap = matches!(Namespace::split(name), Some((Namespace::Ldap, _)));
    (is_ldap && groups.is_empty() && account.status != Status::Active).then(|| {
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
