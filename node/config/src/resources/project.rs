//! The document of a project.

use std::path::Path;

use prost::Message;
use roadstead_cluster::milliseconds;
use roadstead_cluster::resources::is_within;
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{
    Member, Part, Project, ProjectPart, ProjectRole, Visibility,
};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::accounts::validate_identity;
use super::limits::{
    MEMBER_PATTERNS_MAX, MEMBERS_MAX, PROJECT_NAME_BYTES_MAX, PROJECT_POLICY_BYTES_MAX,
    PROJECT_QUOTAS_MAX, PULL_WINDOW_MIN,
};
use super::{
    Checked, Description, Format, Header, Parts, present, read_fields, validate_description,
};
use crate::policy_document::{Sections, warn_if_empty};
use crate::reading::{As, Place, Problem, choice, form, schema};
use crate::sections::auth::access::Canonical;
use crate::values::{Size, duration, size};
use crate::{ROBOT_PREFIX, policy_document};

pub(super) const FORMAT: Format = Format {
    keys: schema::of::<Header<ProjectKeys>>,
    read,
    render,
    validate,
};

/// `only: retention` in a parsed document. It is not a [`ProjectPart`], because `roadstead apply`
/// turns it into `only: rules`, and a node refuses it.
pub const ONLY_RETENTION: i32 = -1;

// An unset template variable must not lift a quota, widen a role, or replace the whole project.
#[derive(Deserialize, JsonSchema)]
struct ProjectKeys {
    #[serde(with = "As::<Description>")]
    description: String,
    /// `private`, `internal` or `public`.
    #[serde(with = "As::<Option<Audience>>")]
    visibility: Option<Visibility>,
    /// The size limit.
    #[serde(with = "As::<Option<Size>>")]
    #[schemars(extend("need" = "nonnull"))]
    quota: Option<u64>,
    /// Leave members, visibility and policy to the team.
    delegated: bool,
    /// Replace only the `access`, the `rules` or the `retention` of the project.
    #[serde(with = "As::<Option<Only>>")]
    #[schemars(extend("need" = "nonnull"))]
    only: Option<i32>,
    #[serde(with = "As::<Vec<Membership>>")]
    members: Vec<Member>,
    #[serde(with = "As::<Sections>")]
    policy: Policy,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct MemberKeys {
    /// A user name, or that of a robot.
    #[serde(with = "As::<Option<Canonical>>")]
    user: Option<String>,
    /// A group name.
    #[serde(with = "As::<Option<Canonical>>")]
    group: Option<String>,
    /// `guest`, `developer`, `maintainer` or `owner`.
    #[serde(with = "As::<Role>")]
    role: ProjectRole,
    /// Patterns that limit the role.
    #[schemars(extend("need" = "nonempty"))]
    repositories: Vec<String>,
    /// Who names the member: `platform`, `team` or `both`.
    #[serde(with = "As::<Option<Parts>>")]
    part: Option<Part>,
}

form!(Membership: MemberKeys => Member, |keys| Ok(Member {
    robot_unix_ms: 0,
    part: keys.part.unwrap_or_default().into(),
    user: keys.user.unwrap_or_default(),
    group: keys.group.unwrap_or_default(),
    role: keys.role.into(),
    repositories: keys.repositories,
}));

choice!(Only => i32 {
    "access" => ProjectPart::Access as i32,
    "rules" => ProjectPart::Rules as i32,
    "retention" => ONLY_RETENTION,
});

choice!(Role => ProjectRole {
    "guest" => ProjectRole::Guest,
    "developer" => ProjectRole::Developer,
    "maintainer" => ProjectRole::Maintainer,
    "owner" => ProjectRole::Owner,
});

choice!(Audience => Visibility {
    "private" => Visibility::Private,
    "internal" => Visibility::Internal,
    "public" => Visibility::Public,
});

pub fn role_name(role: ProjectRole) -> &'static str {
    Role::name(&role).unwrap_or("none")
}

pub fn parse_role(text: &str) -> Option<ProjectRole> {
    Role::parse(text)
}

pub fn visibility_name(visibility: Visibility) -> &'static str {
    Audience::name(&visibility).unwrap_or_default()
}

pub fn parse_visibility(text: &str) -> Option<Visibility> {
    Audience::parse(text)
}

fn read(at: &Place<'_>, _: &str, directory: Option<&Path>) -> Option<Spec> {
    let keys: ProjectKeys = read_fields(at)?;
    warn_if_empty(at, "members", "members", "[]");
    warn_if_empty(at, "policy", "rules", "{}");
    let others: &[&str] = match keys.only.as_ref().and_then(Only::name) {
        Some("access") => &["delegated", "quota", "policy"],
        Some("rules") => &["delegated", "description", "visibility", "members"],
        Some(_) => &["delegated", "description", "visibility", "members", "quota"],
        None => &[],
    };
    for key in others.iter().filter(|key| at.is_written(key)) {
        at.refuse(key, "is not in the part that `only` names");
    }
    let policy = policy_document::finish(keys.policy, &at.at("policy"), directory)?;
    Some(Spec::Project(Project {
        only: keys.only.unwrap_or_default(),
        description: keys.description,
        visibility: keys.visibility.unwrap_or_default().into(),
        is_delegated: keys.delegated,
        names_private: keys.delegated && keys.visibility == Some(Visibility::Private),
        quota: keys.quota,
        members: keys.members,
        policy: Some(policy).filter(|it| it.encoded_len() > 0),
        ..Project::default()
    }))
}

fn validate_only(project: &Project) -> Checked {
    if project.only != ONLY_RETENTION {
        ProjectPart::try_from(project.only).map_err(|_| "the value of `only` is unknown")?;
        return Ok(());
    }
    let mut others = project.policy.clone().unwrap_or_default();
    others.retention.clear();
    if others.encoded_len() > 0 {
        return Err("with `only: retention`, the policy can have no other section".to_owned());
    }
    Ok(())
}

fn render(spec: &Spec) -> Json {
    let Spec::Project(project) = spec else {
        return json!({});
    };
    let members = project.members.iter().map(|member| {
        json!({
            "user": present(&member.user),
            "group": present(&member.group),
            "role": role_name(member.role()),
            "repositories": member.repositories,
            "part": Parts::name(&member.part()),
        })
    });
    json!({
        "description": present(&project.description),
        "only": Only::name(&project.only),
        "visibility": (project.only() != ProjectPart::Rules && project.only != ONLY_RETENTION)
            .then(|| visibility_name(project.visibility())),
        "quota": project.quota.map(size::show),
        "delegated": project.is_delegated.then_some(true),
        "members": Vec::from_iter(members),
        "policy": project.policy.as_ref().map(policy_document::to_json),
    })
}

fn validate(name: &str, spec: &Spec) -> Result<(), Problem> {
    let Spec::Project(project) = spec else {
        return Ok(());
    };
    Problem::at("name", validate_name(name))?;
    validate_description(&project.description)?;
    Visibility::try_from(project.visibility).map_err(|_| "the visibility is unknown")?;
    validate_only(project)?;
    if project.members.len() > MEMBERS_MAX {
        return Err(format!("a project has at most {MEMBERS_MAX} members; use groups").into());
    }
    Problem::each("members", &project.members, |it| validate_member(name, it))?;
    let mut policy = project.policy.iter();
    policy.try_for_each(|it| Problem::at("policy", check_policy(name, it)))
}

pub(super) fn validate_name(name: &str) -> Checked {
    if name.len() > PROJECT_NAME_BYTES_MAX {
        return Err(format!(
            "a project name has at most {PROJECT_NAME_BYTES_MAX} bytes"
        ));
    }
    policy_document::validate_prefix(name)
}

/// Checks that a pattern matches nothing outside a project.
pub(super) fn validate_pattern(project: &str, pattern: &str) -> Checked {
    let parsed = pattern.parse::<RepositoryGlob>();
    parsed.map_err(|error| error.to_string())?;
    if !is_within(pattern, project) {
        return Err(format!(
            "`{pattern}` is outside the project; patterns start with its name, as in `{project}/**`"
        ));
    }
    Ok(())
}

fn validate_member(project: &str, member: &Member) -> Checked {
    match (present(&member.user), present(&member.group)) {
        (Some(user), None) if let Some(robot) = user.strip_prefix(ROBOT_PREFIX) => {
            super::validate_owned_name("robot", robot)?;
            if member.role() == ProjectRole::Owner {
                return Err(super::ROBOT_AS_OWNER.to_owned());
            }
        }
        (Some(name), None) | (None, Some(name)) => validate_identity(name)?,
        _ => return Err("a member needs either `user` or `group`".to_owned()),
    }
    Part::try_from(member.part).map_err(|_| "the part is unknown")?;
    match (member.role(), member.repositories.len()) {
        (ProjectRole::Unspecified, _) => Err("the role is missing".to_owned()),
        (ProjectRole::Owner, 1..) => {
            Err("an owner manages members, so `repositories` cannot limit one".to_owned())
        }
        (_, count) if count > MEMBER_PATTERNS_MAX => Err(format!(
            "a member has at most {MEMBER_PATTERNS_MAX} patterns"
        )),
        _ => (member.repositories.iter()).try_for_each(|it| validate_pattern(project, it)),
    }
}

pub fn validate_project_policy(project: &str, policy: &Policy) -> Checked {
    Ok(check_policy(project, policy)?)
}

fn check_policy(project: &str, policy: &Policy) -> Result<(), Problem> {
    if policy.encoded_len() > PROJECT_POLICY_BYTES_MAX || policy.quotas.len() > PROJECT_QUOTAS_MAX {
        let limits = format!("{PROJECT_POLICY_BYTES_MAX} bytes and {PROJECT_QUOTAS_MAX} quotas");
        return Err(format!("a project's policy has at most {limits}").into());
    }
    policy_document::check(policy)?;
    let document = policy_document::to_json(policy);
    for (section, rules) in document.as_object().into_iter().flatten() {
        Problem::each(
            section,
            rules.as_array().map_or(&[], Vec::as_slice),
            |rule| {
                let entries = rule["allow"].as_array().into_iter().flatten();
                let lists = std::iter::once(rule).chain(entries);
                let patterns = lists
                    .filter_map(|it| it["repositories"].as_array())
                    .flatten();
                let mut names = patterns.chain(rule.get("prefix")).filter_map(Json::as_str);
                names.try_for_each(|name| validate_pattern(project, name))
            },
        )?;
    }
    let too_short = 1..milliseconds(PULL_WINDOW_MIN);
    Problem::each("retention", &policy.retention, |it| {
        if too_short.contains(&it.keep_pulled_within_ms) || too_short.contains(&it.untagged_ms) {
            let least = duration::show(PULL_WINDOW_MIN);
            return Err(format!(
                "in a project, `pulledwithin` and `untagged` are at least {least}"
            ));
        }
        Ok(())
    })?;
    Ok(())
}
