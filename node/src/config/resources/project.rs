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
use serde_json::{Value as Json, json};

use super::accounts::validate_identity;
use super::limits::{
    MEMBER_PATTERNS_MAX, MEMBERS_MAX, PROJECT_NAME_BYTES_MAX, PROJECT_POLICY_BYTES_MAX,
    PROJECT_QUOTAS_MAX, PULL_WINDOW_MIN,
};
use super::{
    Checked, DESCRIPTION, Format, KIND, NAME, VERSION, checked, description, part_name, present,
    validate_description,
};
use crate::config::policy_document::invalid;
use crate::config::reader::{Section, expected};
use crate::config::schema::{Key, Shape};
use crate::config::sign_in::Namespace;
use crate::config::tree::Value;
use crate::config::{ROBOT_PREFIX, duration, policy_document, size};

pub(super) const FORMAT: Format = Format {
    keys: &[
        KIND,
        NAME,
        VERSION,
        DESCRIPTION,
        Key::string("visibility", "`private`, `internal` or `public`."),
        Key::size("quota", "The size limit."),
        Key::boolean(
            "delegated",
            "Leave members, visibility and policy to the team.",
        ),
        Key::string(
            "only",
            "Replace only the `access`, the `rules` or the `retention` of the project.",
        ),
        Key::list("members", &Shape::Section(MEMBER)),
        Key::section("policy", policy_document::KEYS),
    ],
    read,
    render,
    validate,
};

/// `only: retention` in a parsed document. It is not a [`ProjectPart`], because `roadstead apply`
/// turns it into `only: rules`, and a node refuses it.
pub(crate) const ONLY_RETENTION: i32 = -1;

/// The values of `only`.
const PARTS: [(&str, i32); 3] = [
    ("access", ProjectPart::Access as i32),
    ("rules", ProjectPart::Rules as i32),
    ("retention", ONLY_RETENTION),
];

const MEMBER: &[Key] = &[
    Key::string("user", "A user name, or that of a robot."),
    Key::string("group", "A group name."),
    Key::string("role", "`guest`, `developer`, `maintainer` or `owner`."),
    Key::strings("repositories", "Patterns that limit the role."),
    Key::string(
        "part",
        "Who names the member: `platform`, `team` or `both`.",
    ),
];

pub(crate) fn role_name(role: ProjectRole) -> &'static str {
    match role {
        ProjectRole::Unspecified => "none",
        ProjectRole::Guest => "guest",
        ProjectRole::Developer => "developer",
        ProjectRole::Maintainer => "maintainer",
        ProjectRole::Owner => "owner",
    }
}

pub(crate) fn parse_role(text: &str) -> Option<ProjectRole> {
    use ProjectRole::{Developer, Guest, Maintainer, Owner};
    let mut roles = [Guest, Developer, Maintainer, Owner].into_iter();
    roles.find(|role| role_name(*role) == text)
}

pub(crate) fn visibility_name(visibility: Visibility) -> &'static str {
    match visibility {
        Visibility::Private => "private",
        Visibility::Internal => "internal",
        Visibility::Public => "public",
    }
}

pub(crate) fn parse_visibility(text: &str) -> Option<Visibility> {
    let mut all = [
        Visibility::Private,
        Visibility::Internal,
        Visibility::Public,
    ]
    .into_iter();
    all.find(|visibility| visibility_name(*visibility) == text)
}

fn read(section: &mut Section<'_>, name: &str, directory: Option<&Path>) -> Spec {
    let is_named = validate_name(name)
        .inspect_err(|reason| {
            if !name.is_empty() {
                invalid(section, "name", reason);
            }
        })
        .is_ok();
    let wanted = expected("private, internal or public", "private");
    let visibility = section.parsed("visibility", wanted, parse_visibility);
    let wanted = expected("a number with a unit from B to TiB or TB", "500GiB");
    // An unset template variable must not lift the limit.
    if section.entry("quota").is_some_and(|it| it.node.is_null()) {
        invalid(section, "quota", "has no value; set one or remove the key");
    }
    let quota = section.parsed("quota", wanted, size::bytes);
    let check = |member: &Member| {
        if is_named {
            validate_member(name, member)
        } else {
            Ok(())
        }
    };
    let members = section.sections("members").into_iter();
    let members = members.map(|mut it| checked(&mut it, member, check));
    let members = members.collect();
    policy_document::warn_if_empty(section, "members", "members", "[]");
    policy_document::warn_if_empty(section, "policy", "rules", "{}");
    let policy = checked(
        &mut section.section("policy"),
        |policy| policy_document::read(policy, directory),
        |policy| {
            if is_named {
                validate_policy(name, policy)
            } else {
                Ok(())
            }
        },
    );
    let is_delegated = section.boolean("delegated", false);
    Spec::Project(Project {
        only: only(section),
        description: description(section),
        visibility: visibility.unwrap_or_default().into(),
        is_delegated,
        names_private: is_delegated && visibility == Some(Visibility::Private),
        required_owners: Vec::new(),
        covered_members: Vec::new(),
        seeded: Vec::new(),
        quota,
        members,
        policy: Some(policy).filter(|it| it.encoded_len() > 0),
    })
}

/// Reads `only`, and refuses the keys that the document would then not replace.
fn only(section: &mut Section<'_>) -> i32 {
    // An unset template variable must not make the document replace the whole project.
    if section.entry("only").is_some_and(|it| it.node.is_null()) {
        invalid(section, "only", "has no value; set one or remove the key");
    }
    let wanted = expected("access, rules or retention", "rules");
    let part = section.parsed("only", wanted, |text| {
        let found = PARTS.into_iter().find(|(name, _)| *name == text);
        found.map(|(_, value)| value)
    });
    let others: &[&'static str] = match part.and_then(only_name) {
        Some("access") => &["delegated", "quota", "policy"],
        Some("rules") => &["delegated", "description", "visibility", "members"],
        Some("retention") => &["delegated", "description", "visibility", "members", "quota"],
        _ => &[],
    };
    for key in others {
        if section.entry(key).is_some() {
            invalid(section, key, "is not in the part that `only` names");
        }
    }
    part.unwrap_or_default()
}

fn only_name(part: i32) -> Option<&'static str> {
    let found = PARTS.into_iter().find(|(_, value)| *value == part);
    found.map(|(name, _)| name)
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

fn member(section: &mut Section<'_>) -> Member {
    policy_document::require(section, "role", "developer");
    // An unset template variable must not widen the role to the whole project.
    let patterns = section.entry("repositories").map(|entry| &entry.node);
    if patterns.is_some_and(|node| node.is_null() || node.value == Value::List(Vec::new())) {
        invalid(
            section,
            "repositories",
            "has no value; set one or remove the key",
        );
    }
    let wanted = expected("guest, developer, maintainer or owner", "developer");
    let role = section.parsed("role", wanted, parse_role);
    let part = section.parsed("part", expected("platform, team or both", "team"), |text| {
        let mut parts = [Part::Platform, Part::Team, Part::Both].into_iter();
        parts.find(|part| part_name(*part) == Some(text))
    });
    let mut name = |key| {
        let name = section.string(key, expected("a name", "\"oidc:developers\""));
        Namespace::canonical(&name.unwrap_or_default())
    };
    Member {
        robot_unix_ms: 0,
        part: part.unwrap_or_default().into(),
        user: name("user"),
        group: name("group"),
        role: role.unwrap_or_default().into(),
        repositories: section.strings(
            "repositories",
            expected("a list of quoted patterns", "[\"shop/sdk/**\"]"),
        ),
    }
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
            "part": part_name(member.part()),
        })
    });
    json!({
        "description": present(&project.description),
        "only": only_name(project.only),
        "visibility": (project.only() != ProjectPart::Rules && project.only != ONLY_RETENTION)
            .then(|| visibility_name(project.visibility())),
        "quota": project.quota.map(size::show),
        "delegated": project.is_delegated.then_some(true),
        "members": Vec::from_iter(members),
        "policy": project.policy.as_ref().map(policy_document::to_json),
    })
}

fn validate(name: &str, spec: &Spec) -> Checked {
    let Spec::Project(project) = spec else {
        return Ok(());
    };
    validate_name(name)?;
    validate_description(&project.description)?;
    Visibility::try_from(project.visibility).map_err(|_| "the visibility is unknown")?;
    validate_only(project)?;
    if project.members.len() > MEMBERS_MAX {
        return Err(format!(
            "a project has at most {MEMBERS_MAX} members; use groups"
        ));
    }
    for (index, member) in project.members.iter().enumerate() {
        validate_member(name, member).map_err(|reason| format!("members[{index}]: {reason}"))?;
    }
    let mut policy = project.policy.iter();
    policy.try_for_each(|it| validate_policy(name, it).map_err(|it| format!("policy: {it}")))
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

pub(crate) fn validate_policy(project: &str, policy: &Policy) -> Checked {
    if policy.encoded_len() > PROJECT_POLICY_BYTES_MAX || policy.quotas.len() > PROJECT_QUOTAS_MAX {
        return Err(format!(
            "a project's policy has at most {PROJECT_POLICY_BYTES_MAX} bytes and {PROJECT_QUOTAS_MAX} quotas"
        ));
    }
    policy_document::validate(policy)?;
    let document = policy_document::to_json(policy);
    for (section, rules) in document.as_object().into_iter().flatten() {
        for (index, rule) in rules.as_array().into_iter().flatten().enumerate() {
            let entries = rule["allow"].as_array().into_iter().flatten();
            let lists = std::iter::once(rule).chain(entries);
            let patterns = lists
                .filter_map(|it| it["repositories"].as_array())
                .flatten();
            let mut names = patterns.chain(rule.get("prefix")).filter_map(Json::as_str);
            names
                .try_for_each(|name| validate_pattern(project, name))
                .map_err(|reason| format!("{section}[{index}]: {reason}"))?;
        }
    }
    let too_short = 1..milliseconds(PULL_WINDOW_MIN);
    let mut rules = policy.retention.iter();
    match rules.position(|it| {
        too_short.contains(&it.keep_pulled_within_ms) || too_short.contains(&it.untagged_ms)
    }) {
        Some(index) => Err(format!(
            "retention[{index}]: in a project, `pulledwithin` and `untagged` are at least {}",
            duration::show(PULL_WINDOW_MIN)
        )),
        None => Ok(()),
    }
}
