//! Explains what projects grant, for `roadstead access test`.

use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{
    ExplainProjectAccessRequest, Kind, Member, Project, ProjectAccess,
};

use super::operation::{Operation, allows, require};
use super::{ResourceError, Resources};
use crate::auth::projects::{Standing, covers, role_for};
use crate::auth::{Principal, User};
use crate::config::resources::{role_name, visibility_name};
use crate::config::sign_in::Namespace;
use crate::config::{Action, ROBOT_PREFIX};

impl Resources {
    /// Reports on the projects of a repository whose access the principal may examine.
    pub(crate) async fn explain(
        &self,
        principal: &Principal,
        request: &ExplainProjectAccessRequest,
    ) -> Result<ProjectAccess, ResourceError> {
        let action: Action = request.action.parse().map_err(ResourceError::Invalid)?;
        let repository = request.repository.parse::<RepositoryName>();
        let repository = repository.map_err(|it| ResourceError::Invalid(it.to_string()))?;
        let (principal, snapshot) = self.current(principal).await?;
        let projects = snapshot.projects_of(repository.as_str());
        let projects = Vec::from_iter(
            projects
                .filter(|(it, _)| allows(&principal, Operation::ExplainAccess, Some(it.name()))),
        );
        let nearest = snapshot
            .projects_of(repository.as_str())
            .next()
            .map(|it| it.0.name());
        if projects.is_empty() {
            require(&principal, Operation::ExplainAccess, None)?;
        }
        let mut access = ProjectAccess::default();
        let Some(rules) = self.authenticator.as_ref().and_then(|it| it.rules()) else {
            return Ok(access);
        };
        let user = User {
            name: Namespace::canonical(&request.user),
            groups: request
                .groups
                .iter()
                .map(|it| Namespace::canonical(it))
                .collect(),
            ..User::default()
        };
        let stored = snapshot
            .get(Kind::User, &user.name)
            .and_then(|it| it.spec());
        if matches!(stored, Some(Spec::User(it)) if it.is_disabled) {
            access
                .reasons
                .push(format!("user {} is disabled and cannot log in", user.name));
            return Ok(access);
        }
        if principal.role().is_some() {
            let groups = snapshot.all(Kind::Group).map(|it| it.name().to_owned());
            access.groups = groups
                .filter(|it| rules.is_in_group(&user, it, Some(&snapshot)))
                .collect();
        }
        let robot = user.name.strip_prefix(ROBOT_PREFIX);
        let row = self.metadata.read_local(|view| {
            robot.map_or(Ok(None), |it| roadstead_cluster::read::robot(view, it))
        })?;
        let row = row.filter(|it| !it.is_disabled && !crate::auth::robots::is_expired(it));
        let standing = Standing {
            rules: &rules,
            resources: &snapshot,
            user: Some(&user).filter(|it| !it.name.is_empty() && robot.is_none()),
            robot: row.map(|it| (user.name.as_str(), it.created_at_unix_ms)),
        };
        for (entry, project) in projects {
            let members = Vec::from_iter(standing.memberships(project));
            let is_seen = standing
                .sees(project)
                .then_some(nearest == Some(entry.name()));
            for (is_allowed, reason) in
                reasons(project, members, is_seen, action, repository.as_str())
            {
                access.is_allowed |= is_allowed;
                access
                    .reasons
                    .push(format!("project {} {reason}", entry.name()));
            }
        }
        Ok(access)
    }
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
