//! The documents of local users, groups and robots.

use std::path::Path;

use bcrypt::HashParts;
use chrono::DateTime;
use roadstead_cluster::metadata::imported::is_hash;
use roadstead_cluster::metadata::limits::{ROBOT_ACTIONS_MAX, ROBOT_GRANTS_MAX};
use roadstead_cluster::resources::{PROJECT_SEPARATOR, project_of};
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Group, Kind, Robot, User};
use roadstead_proto::rpc::state::Grant;
use serde_json::{Value as Json, json};

use super::limits::{LOGIN_BYTES_MAX, MEMBER_BYTES_MAX, NAME_BYTES_MAX, PASSWORD_BYTES};
use super::settings::secrets::STORED;
use super::{
    Checked, DESCRIPTION, Format, KIND, NAME, PART, VERSION, checked, description, is_unprintable,
    part, part_name, present, project, validate_description,
};
use crate::config::access::names;
use crate::config::limits::BCRYPT_COSTS;
use crate::config::pbkdf2::Pbkdf2;
use crate::config::policy_document::invalid;
use crate::config::reader::{Section, expected};
use crate::config::schema::{Key, Shape};
use crate::config::sign_in::Namespace;
use crate::config::tree::Value;
use crate::config::{Action, ROBOT_PREFIX, policy_document};

pub(super) const USER: Format = Format {
    keys: &[
        KIND,
        NAME,
        VERSION,
        DESCRIPTION,
        Key::string("passwordhash", "A bcrypt hash, or an imported PBKDF2 hash."),
        Key::string("password", "A password, which is stored only as a hash."),
        Key::boolean("disabled", "Refuse all credentials of the user."),
    ],
    read: |section, _, _| {
        Spec::User(User {
            description: description(section),
            password_hash: secret(section, "passwordhash"),
            password: secret(section, "password"),
            is_disabled: section.boolean("disabled", false),
            ..User::default()
        })
    },
    render,
    validate,
};

pub(super) const GROUP: Format = Format {
    keys: &[
        KIND,
        NAME,
        VERSION,
        DESCRIPTION,
        Key::strings("members", "User names."),
    ],
    read: |section, _, _| {
        Spec::Group(Group {
            description: description(section),
            members: names(section, "members", expected("a list of users", "[alice]")),
        })
    },
    render,
    validate,
};

pub(super) const ROBOT: Format = Format {
    keys: &[
        KIND,
        NAME,
        VERSION,
        DESCRIPTION,
        PART,
        Key::list("grants", &Shape::Section(GRANT)),
        Key::boolean("disabled", "Refuse the secrets and tokens of the robot."),
        Key::string("login", "A second user name. An empty one removes it."),
        Key::string("secrethash", "The PBKDF2 hash of an imported secret."),
        Key::string(
            "expires",
            "When that secret expires: an RFC 3339 time, or `never`.",
        ),
    ],
    read: robot,
    render,
    validate,
};

const GRANT: &[Key] = &[
    Key::string("repository", "A repository pattern."),
    Key::strings("actions", "Any of `pull`, `push`, `delete` and `admin`."),
];

/// Reads a value that error messages must not quote.
fn secret(section: &mut Section<'_>, key: &'static str) -> String {
    match section.entry(key).map(|entry| &entry.node.value) {
        None => String::new(),
        Some(Value::Scalar(scalar)) if !scalar.text.is_empty() => scalar.text.clone(),
        Some(_) => {
            invalid(section, key, "expected a quoted string");
            String::new()
        }
    }
}

fn robot(section: &mut Section<'_>, name: &str, _: Option<&Path>) -> Spec {
    let grant = |section: &mut Section<'_>| {
        policy_document::require(section, "repository", "\"shop/**\"");
        let repository = section.string("repository", expected("a pattern", "\"shop/**\""));
        Grant {
            repository: repository.unwrap_or_default(),
            actions: section.strings("actions", expected("a list of actions", "[pull, push]")),
        }
    };
    let grants = section.sections("grants").into_iter();
    let grants = grants.map(|mut it| checked(&mut it, grant, |it| validate_grant(name, it)));
    Spec::Robot(Robot {
        grants: grants.collect(),
        part: part(section).into(),
        description: description(section),
        is_disabled: section.boolean("disabled", false),
        login: match section.node("login").map(|node| &node.value) {
            Some(Value::Scalar(scalar)) if scalar.text.is_empty() => Some(String::new()),
            _ => section.string("login", expected("a user name", "robot$shop+ci")),
        },
        secret_hash: secret(section, "secrethash"),
        expires_at_unix_ms: section.parsed(
            "expires",
            expected("a time or `never`", "2027-03-01T12:00:00Z"),
            expiry,
        ),
    })
}

/// Parses `expires`. Only `never` gives 0.
fn expiry(text: &str) -> Option<u64> {
    if text == "never" {
        return Some(0);
    }
    let unix_ms = DateTime::parse_from_rfc3339(text).ok()?.timestamp_millis();
    u64::try_from(unix_ms.max(1)).ok()
}

/// Leaves out passwords and their hashes.
fn render(spec: &Spec) -> Json {
    match spec {
        Spec::User(user) => json!({
            "description": present(&user.description),
            "disabled": user.is_disabled.then_some(true),
        }),
        Spec::Group(group) => {
            json!({ "description": present(&group.description), "members": group.members })
        }
        Spec::Robot(robot) => {
            let grant = |it: &Grant| json!({ "repository": it.repository, "actions": it.actions });
            let grants = Vec::from_iter(robot.grants.iter().map(grant));
            json!({
                "description": present(&robot.description),
                "grants": grants,
                "part": part_name(robot.part()),
                "login": robot.login.as_deref().and_then(present),
                "disabled": robot.is_disabled.then_some(true),
            })
        }
        _ => json!({}),
    }
}

fn validate(name: &str, spec: &Spec) -> Checked {
    match spec {
        Spec::User(user) => {
            validate_local_name(name)?;
            validate_description(&user.description)?;
            match (present(&user.password), present(&user.password_hash)) {
                (Some(_), Some(_)) => Err("set either `password` or `passwordhash`".to_owned()),
                (None, Some(STORED)) => Ok(()),
                (Some(password), None) => validate_password(password),
                (None, Some(hash)) => validate_hash(hash),
                (None, None) => Ok(()),
            }
        }
        Spec::Group(group) => {
            validate_local_name(name)?;
            validate_description(&group.description)?;
            group
                .members
                .iter()
                .try_for_each(|it| validate_identity(it))
        }
        Spec::Robot(robot) => {
            validate_owned_name("robot", name)?;
            validate_description(&robot.description)?;
            validate_imported(robot)?;
            if !(1..=ROBOT_GRANTS_MAX).contains(&robot.grants.len())
                || robot
                    .grants
                    .iter()
                    .any(|it| it.actions.len() > ROBOT_ACTIONS_MAX)
            {
                return Err(format!(
                    "a robot needs 1 to {ROBOT_GRANTS_MAX} grants of at most {ROBOT_ACTIONS_MAX} actions"
                ));
            }
            robot
                .grants
                .iter()
                .try_for_each(|it| validate_grant(name, it))
        }
        _ => Ok(()),
    }
}

fn validate_local_name(name: &str) -> Checked {
    let is_valid = name.len() <= NAME_BYTES_MAX
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-@".contains(c));
    if !is_valid {
        return Err(format!(
            "a name has 1 to {NAME_BYTES_MAX} letters, digits and `._-@`, and starts with a letter or digit"
        ));
    }
    if name == "anonymous" {
        return Err("`anonymous` stands for clients without credentials".to_owned());
    }
    Ok(())
}

/// Checks the name of a member, which may come from any identity source.
pub(super) fn validate_identity(name: &str) -> Checked {
    let rest = Namespace::split(name).map(|(_, rest)| rest);
    let reason: &str = if rest.unwrap_or(name).is_empty()
        || name.len() > MEMBER_BYTES_MAX
        || name.contains(is_unprintable)
    {
        &format!("expected 1 to {MEMBER_BYTES_MAX} bytes of printable text")
    } else if name.contains('*') {
        "wildcards are not supported; `visibility: internal` lets every user pull"
    } else if name.starts_with(ROBOT_PREFIX) {
        "robots have their own grants"
    } else if rest.is_none() && name.contains(':') {
        "the prefix must be `ldap:`, `oidc:`, `cert:` or `workload:`"
    } else {
        return Ok(());
    };
    Err(format!("`{name:.64}` cannot be a member: {reason}"))
}

/// Checks `NAME` or `PROJECT+NAME`.
pub(crate) fn validate_owned_name(what: &str, name: &str) -> Checked {
    let (project, name) = match name.split_once(PROJECT_SEPARATOR) {
        Some((project, name)) => (Some(project), name),
        None => (None, name),
    };
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    if name.len() <= NAME_BYTES_MAX
        && name.starts_with(is_alphanumeric)
        && name
            .chars()
            .all(|c| is_alphanumeric(c) || "._-".contains(c))
        && project.is_none_or(|it| project::validate_name(it).is_ok())
    {
        return Ok(());
    }
    Err(format!(
        "a {what} name has 1 to {NAME_BYTES_MAX} lowercase letters, digits and `._-`, and starts \
         with a letter or digit; in a project, it follows `PROJECT+`"
    ))
}

fn validate_grant(robot: &str, grant: &Grant) -> Checked {
    if grant.actions.is_empty() {
        return Err("a grant needs at least one action".to_owned());
    }
    let pattern = grant.repository.parse::<RepositoryGlob>();
    pattern.map_err(|error| error.to_string())?;
    for action in &grant.actions {
        action.parse::<Action>()?;
    }
    project_of(Kind::Robot, robot).map_or(Ok(()), |it| {
        project::validate_pattern(it, &grant.repository)
    })
}

fn validate_imported(robot: &Robot) -> Checked {
    let login = robot.login.as_deref().unwrap_or_default();
    // Basic authentication ends the user name at a colon.
    if login.len() > LOGIN_BYTES_MAX
        || !login.chars().all(|c| c.is_ascii_graphic() && c != ':')
        || login.starts_with(ROBOT_PREFIX)
    {
        return Err(format!(
            "`login` has at most {LOGIN_BYTES_MAX} ASCII characters other than spaces and `:`, and \
             does not start with `{ROBOT_PREFIX}`"
        ));
    }
    match (present(&robot.secret_hash), robot.expires_at_unix_ms) {
        (None, None) => Ok(()),
        (Some(hash), Some(_)) => validate_pbkdf2("secrethash", hash),
        (Some(_), None) => Err("`secrethash` needs `expires`, which may be `never`".to_owned()),
        (None, Some(_)) => Err(
            "`expires` needs `secrethash`; `roadstead robot renew` changes the expiry of a robot"
                .to_owned(),
        ),
    }
}

fn validate_pbkdf2(key: &str, hash: &str) -> Checked {
    match Pbkdf2::parse(hash) {
        Some(_) => Ok(()),
        None => Err(format!("{key} must be {}", Pbkdf2::expected())),
    }
}

fn validate_password(password: &str) -> Checked {
    if !PASSWORD_BYTES.contains(&password.len()) || password.contains(char::is_control) {
        let (min, max) = PASSWORD_BYTES.into_inner();
        return Err(format!(
            "the password must be one line of {min} to {max} bytes"
        ));
    }
    Ok(())
}

fn validate_hash(hash: &str) -> Checked {
    if is_hash(hash.as_bytes()) {
        return validate_pbkdf2("passwordhash", hash);
    }
    match hash.parse::<HashParts>() {
        Ok(parts) if BCRYPT_COSTS.contains(&parts.get_cost()) => Ok(()),
        _ => Err(
            "passwordhash must be a bcrypt hash with a cost from 4 to 17, such as the text \
                  after the colon that `roadstead htpasswd` prints"
                .to_owned(),
        ),
    }
}
