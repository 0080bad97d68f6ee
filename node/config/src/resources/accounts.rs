//! The documents of local users, groups and robots.

use bcrypt::HashParts;
use chrono::DateTime;
use roadstead_cluster::metadata::accounts::imported::is_hash;
use roadstead_cluster::metadata::limits::{ROBOT_ACTIONS_MAX, ROBOT_GRANTS_MAX};
use roadstead_cluster::resources::{PROJECT_SEPARATOR, project_of};
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Group, Kind, Part, Robot, User};
use roadstead_proto::rpc::state::Grant;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::limits::{LOGIN_BYTES_MAX, MEMBER_BYTES_MAX, NAME_BYTES_MAX, PASSWORD_BYTES};
use super::settings::secrets::STORED;
use super::{
    Checked, Description, Format, Header, Keeper, Parts, is_unprintable, present, project,
    read_fields, validate_description,
};
use crate::limits::BCRYPT_COSTS;
use crate::pbkdf2::Pbkdf2;
use crate::reading::{As, Problem, form, schema, text_form};
use crate::sections::auth::access::Canonical;
use crate::sign_in::Namespace;
use crate::{Action, ROBOT_PREFIX};

#[derive(Deserialize, JsonSchema)]
struct UserKeys {
    #[serde(with = "As::<Description>")]
    description: String,
    /// A bcrypt hash, or an imported PBKDF2 hash.
    #[serde(with = "As::<Secret>")]
    passwordhash: String,
    /// A password, which is stored only as a hash.
    #[serde(with = "As::<Secret>")]
    password: String,
    /// Refuse all credentials of the user.
    disabled: bool,
}

pub(super) const USER: Format = Format {
    keys: schema::of::<Header<UserKeys>>,
    read: |at, _, _| {
        let keys: UserKeys = read_fields(at)?;
        Some(Spec::User(User {
            description: keys.description,
            password_hash: keys.passwordhash,
            password: keys.password,
            is_disabled: keys.disabled,
            ..User::default()
        }))
    },
    render,
    validate,
};

#[derive(Deserialize, JsonSchema)]
struct GroupKeys {
    #[serde(with = "As::<Description>")]
    description: String,
    /// User names.
    #[serde(with = "As::<Vec<Canonical>>")]
    members: Vec<String>,
}

pub(super) const GROUP: Format = Format {
    keys: schema::of::<Header<GroupKeys>>,
    read: |at, _, _| {
        let GroupKeys {
            description,
            members,
        } = read_fields(at)?;
        Some(Spec::Group(Group {
            description,
            members,
        }))
    },
    render,
    validate,
};

#[derive(Deserialize, JsonSchema)]
struct RobotKeys {
    #[serde(with = "As::<Description>")]
    description: String,
    /// Who keeps it in a delegated project: `platform` or `team`.
    #[serde(with = "As::<Option<Keeper>>")]
    part: Option<Part>,
    #[serde(with = "As::<Vec<Granted>>")]
    grants: Vec<Grant>,
    /// Refuse the secrets and tokens of the robot.
    disabled: bool,
    /// A second user name. An empty one removes it.
    #[schemars(extend("verbatim" = true))]
    login: Option<String>,
    /// The PBKDF2 hash of an imported secret.
    #[serde(with = "As::<Secret>")]
    secrethash: String,
    /// When that secret expires: an RFC 3339 time, or `never`.
    #[serde(with = "As::<Option<Expiry>>")]
    expires: Option<u64>,
}

pub(super) const ROBOT: Format = Format {
    keys: schema::of::<Header<RobotKeys>>,
    read: |at, _, _| {
        let keys: RobotKeys = read_fields(at)?;
        Some(Spec::Robot(Robot {
            grants: keys.grants,
            part: keys.part.unwrap_or_default().into(),
            description: keys.description,
            is_disabled: keys.disabled,
            login: keys.login,
            secret_hash: keys.secrethash,
            expires_at_unix_ms: keys.expires,
        }))
    },
    render,
    validate,
};

#[derive(Deserialize, JsonSchema)]
pub(crate) struct GrantKeys {
    /// A repository pattern.
    repository: String,
    /// Any of `pull`, `push`, `delete` and `admin`.
    actions: Vec<String>,
}

form!(Granted: GrantKeys => Grant, |GrantKeys { repository, actions }| Ok(Grant { repository, actions }));

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("need" = "nonnull", "verbatim" = true))]
pub(crate) struct SecretText(Option<String>);

form!(Secret: SecretText => String, |text| match text.0 {
    Some(text) if text.is_empty() => Err("has no value; set one or remove the key".to_owned()),
    text => Ok(text.unwrap_or_default()),
});

text_form!(
    /// Only `never` gives 0.
    Expiry => u64, "a time or `never`, for example 2027-03-01T12:00:00Z", |text| {
        let time = DateTime::parse_from_rfc3339(text).ok();
        let unix_ms = time.and_then(|it| u64::try_from(it.timestamp_millis().max(1)).ok());
        unix_ms.or((text == "never").then_some(0))
    }
);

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
                "part": Parts::name(&robot.part()),
                "login": robot.login.as_deref().and_then(present),
                "disabled": robot.is_disabled.then_some(true),
            })
        }
        _ => json!({}),
    }
}

fn validate(name: &str, spec: &Spec) -> Result<(), Problem> {
    match spec {
        Spec::User(user) => {
            validate_local_name(name)?;
            validate_description(&user.description)?;
            match (present(&user.password), present(&user.password_hash)) {
                (Some(_), Some(_)) => return Err("set either `password` or `passwordhash`".into()),
                (None, None | Some(STORED)) => {}
                (Some(password), None) => validate_password(password)?,
                (None, Some(hash)) => validate_hash(hash)?,
            }
        }
        Spec::Group(group) => {
            validate_local_name(name)?;
            validate_description(&group.description)?;
            Problem::each("members", &group.members, |it| validate_identity(it))?;
        }
        Spec::Robot(robot) => {
            validate_owned_name("robot", name)?;
            validate_description(&robot.description)?;
            validate_imported(robot)?;
            let is_large = robot
                .grants
                .iter()
                .any(|it| it.actions.len() > ROBOT_ACTIONS_MAX);
            if is_large || !(1..=ROBOT_GRANTS_MAX).contains(&robot.grants.len()) {
                let limits =
                    format!("1 to {ROBOT_GRANTS_MAX} grants of at most {ROBOT_ACTIONS_MAX}");
                return Err(format!("a robot needs {limits} actions").into());
            }
            Problem::each("grants", &robot.grants, |it| validate_grant(name, it))?;
        }
        _ => {}
    }
    Ok(())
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
pub fn validate_owned_name(what: &str, name: &str) -> Checked {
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
