//! The `access` section: which users may perform which actions in which repositories.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use roadstead_cluster::reload::Partial;
use roadstead_proto::RepositoryGlob;
use schemars::JsonSchema;
use serde::Deserialize;

use super::projects::Creation;
use super::roles::{self, Binding, Roles};
use super::sign_in::{Namespace, SignIn};
use crate::distribution::environment;
use crate::reading::typed::read;
use crate::reading::{As, Place, Report, form, text_form, yaml};
use crate::values::Glob;
use crate::{Auth, Http};

/// The user name prefix that is reserved for robot accounts.
pub const ROBOT_PREFIX: &str = "robot+";

/// The `Group` resource whose members administer a setup from `roadstead init`. The name means
/// nothing without the rule that `init` writes.
pub const ADMIN_GROUP: &str = "roadstead-admins";

/// User names by group.
pub(crate) type Members = BTreeMap<String, BTreeSet<String>>;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[schemars(extend("need" = "name"))]
pub struct Access {
    #[serde(rename = "..rules")]
    pub rules: Rules,
    /// Use a client certificate as the user `cert:COMMON_NAME` in the groups `cert:ORGANIZATION`.
    #[serde(rename = "clientcertificates")]
    pub uses_certificates: bool,
    /// Lifetime of issued tokens, at least `1m`.
    #[serde(rename = "tokenlifetime")]
    #[schemars(extend("default" = "5m", "shortest" = "1m"))]
    pub token_lifetime: Duration,
    /// The variables that override the section, which are applied again on reload.
    #[serde(skip)]
    pub variables: Vec<(String, String)>,
}

/// The part of `access` that is reloaded.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Rules {
    /// User names by group. Groups and rules are reloaded on change.
    #[serde(with = "As::<Groups>")]
    pub groups: Members,
    /// Who may do what in which repositories.
    #[serde(rename = "rules")]
    #[schemars(extend("need" = "given"))]
    pub list: Vec<Rule>,
    #[serde(with = "As::<Roles>")]
    pub roles: Vec<Binding>,
    pub projects: Creation,
    /// Serve pulls of public repositories to a client whose credentials are refused, as Harbor does.
    #[serde(rename = "anonymousfallback")]
    pub has_anonymous_fallback: bool,
}

/// A grant and the users and groups that receive it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Rule {
    #[serde(rename = "..grant")]
    pub grant: Grant,
    /// User names, such as `alice` or `ldap:bob`. `*` is every user except robots and workloads.
    #[serde(with = "As::<Vec<UserOrAll>>")]
    pub users: Vec<String>,
    /// Groups of `access.groups`, `Group` resources, or groups of a source, such as
    /// `ldap:developers`.
    #[serde(with = "As::<Vec<Canonical>>")]
    pub groups: Vec<String>,
    /// Apply the rule to everyone, even without credentials.
    #[serde(rename = "anonymous")]
    pub is_anonymous: bool,
}

/// Actions allowed in a set of repositories.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Grant {
    /// Repository patterns, such as `team/**`.
    #[serde(with = "As::<Vec<Glob>>")]
    #[schemars(extend("need" = "required"))]
    pub repositories: Vec<RepositoryGlob>,
    /// Any of `pull`, `push`, `delete` and `admin`.
    #[schemars(extend("need" = "required"))]
    pub actions: Vec<Action>,
}

/// An operation on a repository.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Pull,
    Push,
    Delete,
    Admin,
}

impl Action {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pull => "pull",
            Self::Push => "push",
            Self::Delete => "delete",
            Self::Admin => "admin",
        }
    }
}

impl FromStr for Action {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        [Self::Pull, Self::Push, Self::Delete, Self::Admin]
            .into_iter()
            .find(|action| action.as_str() == text)
            .ok_or_else(|| format!("unknown action {text:?}; use pull, push, delete or admin"))
    }
}

form!(Canonical: String => String, |name| Ok(Namespace::canonical(&name)));

text_form!(User => String, "a user name, without robots or wildcards", user);

text_form!(
    UserOrAll => String,
    "a user name; only `*` alone is a wildcard, and robots have their own grants",
    |name| user(name).or((name == "*").then(|| name.to_owned())),
);

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("verbatim" = true))]
pub(crate) struct Listed(#[serde(with = "As::<Vec<User>>")] Vec<String>);

form!(Groups: BTreeMap<String, Listed> => Members, |groups| {
    Ok(members(groups.into_iter().map(|(name, users)| (name, users.0))))
});

fn user(name: &str) -> Option<String> {
    (!name.starts_with(ROBOT_PREFIX) && !name.contains('*')).then(|| Namespace::canonical(name))
}

fn members(groups: impl Iterator<Item = (String, Vec<String>)>) -> Members {
    let mut members = Members::new();
    for (name, users) in groups {
        members
            .entry(Namespace::canonical(&name))
            .or_default()
            .extend(users);
    }
    members
}

impl Access {
    pub(crate) fn check(&self, at: &Place<'_>, auth: &Auth, sign_in: &SignIn, http: &Http) {
        for (rule, at) in self.rules.list.iter().zip(at.items("rules")) {
            rule.check(&at, &self.rules.groups);
        }
        for binding in &self.rules.roles {
            binding.check(&at.at("roles"), &self.rules.groups);
        }
        if matches!(auth, Auth::Token(_) | Auth::Silly { .. }) {
            let problem = "cannot be combined with auth.token or auth.silly, which decide access \
                           themselves";
            at.refuse("", problem);
        }
        if self.uses_certificates && http.tls.as_ref().is_none_or(|it| it.client_cas.is_empty()) {
            at.refuse("clientcertificates", "requires http.tls.clientcas");
        }
        for name in self.names_without_source(auth, sign_in) {
            at.warn(format!(
                "access: no configured source provides {name:?}; names from outside htpasswd start \
                 with `ldap:`, `oidc:`, `cert:` or `workload:NAME:`"
            ));
        }
    }

    /// Returns the names that can never match, usually because their prefix is missing.
    fn names_without_source(&self, auth: &Auth, sign_in: &SignIn) -> BTreeSet<&String> {
        let Rules {
            groups,
            list,
            roles,
            ..
        } = &self.rules;
        let holders = roles.iter().flat_map(|binding| &binding.users);
        let users = list
            .iter()
            .flat_map(|rule| &rule.users)
            .chain(holders.filter(|name| !name.starts_with(ROBOT_PREFIX)))
            .chain(groups.values().flatten());
        let external_groups = list
            .iter()
            .flat_map(|rule| &rule.groups)
            .chain(roles.iter().flat_map(|binding| &binding.groups))
            .filter(|group| !groups.contains_key(*group) && group.contains(':'));
        // Without another source, replicated users are the only ones.
        let has_local_users = matches!(auth, Auth::Htpasswd { .. })
            || sign_in.ldap.is_none() && sign_in.oidc.is_none();
        let has_source = |name: &str| match Namespace::split(name) {
            None => name == "*" || has_local_users && !name.contains(':'),
            Some((Namespace::Certificate, _)) => self.uses_certificates,
            Some((Namespace::Ldap, _)) => sign_in.ldap.is_some(),
            Some((Namespace::Oidc, _)) => sign_in.oidc.is_some(),
            Some((Namespace::Workload, _)) => sign_in
                .workloads
                .iter()
                .any(|it| name.starts_with(&it.prefix)),
        };
        users
            .chain(external_groups)
            .filter(|name| !has_source(name))
            .collect()
    }

    /// Keeps those of the `applied` variables that belong to this section.
    pub(crate) fn keep_variables(
        &mut self,
        mut environment: Vec<(String, String)>,
        applied: &[String],
    ) {
        environment.retain(|(name, _)| {
            applied.contains(name) && name.to_uppercase().starts_with("REGISTRY_ACCESS")
        });
        self.variables = environment;
    }
}

impl Rules {
    /// Reads the rules from the new contents of a configuration file, ignoring other sections. A rule,
    /// group or role with a mistake grants nothing.
    ///
    /// # Errors
    /// Fails if the file is not valid YAML or has no rules. It has other settings too, whose editing
    /// must not lock everyone out.
    pub fn reload(
        path: &Path,
        contents: &[u8],
        variables: &[(String, String)],
    ) -> Result<Partial<Self>, String> {
        let report = Report::new(Some(path.display().to_string()));
        let Some(mut root) = yaml::parse_bytes(contents, &report) else {
            return Err(report.into_error().to_string());
        };
        environment::overlay(&mut root, variables.iter().cloned(), &report);
        let at = Place::root(&root, &report).at("access");
        let is_usable = !report.has_problems() && at.has("rules");
        read::<Access>(&at);
        let value = Self::valid_parts(&at);
        match report.close().err().map(|error| error.to_string()) {
            Some(problem) if !is_usable => Err(problem),
            problem => Ok(Partial { value, problem }),
        }
    }

    fn valid_parts(at: &Place<'_>) -> Self {
        let groups = at.at("groups");
        let groups = members(groups.entries().map(|(name, at)| {
            let users = read::<Listed>(&at).map(|it| it.0);
            (name.clone(), users.unwrap_or_default())
        }));
        let rule = |at: Place<'_>| {
            let rule: Rule = read(&at)?;
            at.report.if_valid(|| rule.check(&at, &groups))?;
            Some(rule)
        };
        Self {
            list: at.items("rules").filter_map(rule).collect(),
            roles: roles::valid(&at.at("roles"), &groups),
            projects: read(&at.at("projects")).unwrap_or_default(),
            has_anonymous_fallback: read(&at.at("anonymousfallback")).unwrap_or(false),
            groups,
        }
    }
}

impl Rule {
    fn check(&self, at: &Place<'_>, defined: &Members) {
        if !at.has("users") && !at.has("groups") && !self.is_anonymous {
            at.refuse(
                "users",
                "is missing; set users, groups or `anonymous: true`",
            );
        }
        if self.is_anonymous && self.grant.actions.contains(&Action::Admin) {
            at.refuse(
                "actions",
                "has admin, which cannot be granted to anonymous clients",
            );
        }
        check_groups(&at.at("groups"), &self.groups, defined);
    }
}

/// Reports the groups in `named` that only a resource can provide, because they may be typos.
pub(super) fn check_groups(at: &Place<'_>, named: &[String], defined: &Members) {
    for group in named {
        if Namespace::split(group).is_none() && !defined.contains_key(group) {
            let message = format!(
                "{at}: {group:?} is not defined in access.groups and has no prefix such as `ldap:`"
            );
            if group.contains([':', '*']) {
                at.error(message);
            } else if group != ADMIN_GROUP {
                at.warn(message + ", so it must be a `Group` resource");
            }
        }
    }
}

impl Grant {
    pub fn matches(&self, repository: &str) -> bool {
        self.pattern_for(repository).is_some()
    }

    /// The first pattern that matches a repository.
    pub fn pattern_for(&self, repository: &str) -> Option<&str> {
        let mut globs = self.repositories.iter();
        Some(globs.find(|glob| glob.matches(repository))?.as_str())
    }

    /// `admin` includes every action. `push` includes `pull`, which clients need in order to push.
    pub fn includes(&self, action: Action) -> bool {
        self.actions.iter().any(|granted| {
            *granted == action
                || matches!(
                    (granted, action),
                    (Action::Admin, _) | (Action::Push, Action::Pull)
                )
        })
    }

    pub fn allows(&self, action: Action, repository: &str) -> bool {
        self.includes(action) && self.matches(repository)
    }
}
