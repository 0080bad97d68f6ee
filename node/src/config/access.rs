//! The `access` section: which users may perform which actions in which repositories.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use roadstead_cluster::reload::Partial;
use roadstead_proto::RepositoryGlob;

use super::error::Report;
use super::projects::{self, Creation};
use super::reader::{Expected, Section, expected};
use super::roles::{self, Binding};
use super::schema::{Key, Shape};
use super::sign_in::{Namespace, SignIn};
use super::tree::{Node, Origin, Value};
use super::{Auth, Http};

/// The keys of `access`.
pub(super) const KEYS: &[Key] = &[
    Key::list("rules", &Shape::Section(RULE)),
    Key::new(
        "groups",
        Shape::Names(&Shape::List(&Shape::Value("string"))),
        "User names by group. Groups and rules are reloaded on change.",
    ),
    Key::section("roles", roles::KEYS),
    Key::section("projects", projects::KEYS),
    Key::boolean(
        "clientcertificates",
        "Use a client certificate as the user `cert:COMMON_NAME` in the groups `cert:ORGANIZATION`.",
    )
    .default("false"),
    Key::boolean(
        "anonymousfallback",
        "Serve pulls of public repositories to a client whose credentials are refused, as Harbor does.",
    )
    .default("false"),
    Key::duration("tokenlifetime", "Lifetime of issued tokens, at least `1m`.").default("5m"),
];

const RULE: &[Key] = &[
    Key::strings(
        "repositories",
        "Repository patterns, such as `team/**`. Required.",
    ),
    Key::strings(
        "actions",
        "Any of `pull`, `push`, `delete` and `admin`. Required.",
    ),
    Key::strings(
        "users",
        "User names, such as `alice` or `ldap:bob`. `*` is every user except robots and workloads.",
    ),
    Key::strings(
        "groups",
        "Groups of `access.groups`, `Group` resources, or groups of a source, such as `ldap:developers`.",
    ),
    Key::boolean(
        "anonymous",
        "Apply the rule to everyone, even without credentials.",
    )
    .default("false"),
];

/// The user name prefix that is reserved for robot accounts.
pub(crate) const ROBOT_PREFIX: &str = "robot+";

/// The `Group` resource whose members administer a setup from `roadstead init`. The name means
/// nothing without the rule that `init` writes.
pub(crate) const ADMIN_GROUP: &str = "roadstead-admins";

/// The settings of `access`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Access {
    pub(crate) rules: Rules,
    pub(crate) uses_certificates: bool,
    pub(crate) token_lifetime: Duration,
    /// The variables that override the section, which are applied again on reload.
    pub(crate) variables: Vec<(String, String)>,
}

/// The part of `access` that is reloaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rules {
    pub(crate) groups: BTreeMap<String, BTreeSet<String>>,
    pub(crate) list: Vec<Rule>,
    pub(crate) roles: Vec<Binding>,
    pub(crate) projects: Creation,
    pub(crate) has_anonymous_fallback: bool,
}

/// A grant and the users and groups that receive it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rule {
    pub(crate) grant: Grant,
    pub(crate) users: Vec<String>,
    pub(crate) groups: Vec<String>,
    pub(crate) is_anonymous: bool,
}

/// Actions allowed in a set of repositories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Grant {
    pub(crate) repositories: Vec<RepositoryGlob>,
    pub(crate) actions: Vec<Action>,
}

/// An operation on a repository.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Pull,
    Push,
    Delete,
    Admin,
}

impl Action {
    pub(crate) fn as_str(self) -> &'static str {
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

impl Access {
    pub(super) fn read(
        root: &mut Section<'_>,
        auth: &Auth,
        sign_in: &SignIn,
        http: &Http,
    ) -> Option<Self> {
        let origin = &root.entry("access")?.origin;
        let access = Self::of(&mut root.section("access"));
        if matches!(auth, Auth::Token(_) | Auth::Silly { .. }) {
            let message = "access cannot be combined with auth.token or auth.silly, which decide \
                           access themselves";
            root.report().error(origin, message);
        }
        if access.uses_certificates
            && http
                .tls
                .as_ref()
                .is_none_or(|tls| tls.client_cas.is_empty())
        {
            root.report().error(
                origin,
                "access.clientcertificates requires http.tls.clientcas",
            );
        }
        for name in access.names_without_source(auth, sign_in) {
            let message = format!(
                "access: no configured source provides {name:?}; names from outside htpasswd start \
                 with `ldap:`, `oidc:`, `cert:` or `workload:NAME:`"
            );
            root.report().warn(origin, message);
        }
        Some(access)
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
    pub(super) fn keep_variables(
        &mut self,
        mut environment: Vec<(String, String)>,
        applied: &[String],
    ) {
        environment.retain(|(name, _)| {
            applied.contains(name) && name.to_uppercase().starts_with("REGISTRY_ACCESS")
        });
        self.variables = environment;
    }

    fn of(section: &mut Section<'_>) -> Self {
        if section.node("rules").is_none() {
            section.missing(
                "rules",
                expected(
                    "a list of rules",
                    "[{repositories: ['**'], users: [admin], actions: [admin]}]",
                ),
            );
        }
        let uses_certificates = section.boolean("clientcertificates", false);
        let groups = groups(section);
        let report = section.report();
        let read = |mut section: Section<'_>| {
            let rule = rule(&mut section);
            check_groups(&mut section, &rule.groups, &groups);
            rule
        };
        let sections = section.sections("rules").into_iter();
        let list = sections
            .filter_map(|section| report.if_valid(|| read(section)))
            .collect();
        let projects = report.if_valid(|| projects::read(&mut section.section("projects")));
        let roles = roles::read(&mut section.section("roles"), &groups);
        Self {
            rules: Rules {
                groups,
                list,
                roles,
                projects: projects.unwrap_or_default(),
                has_anonymous_fallback: section.boolean("anonymousfallback", false),
            },
            uses_certificates,
            variables: Vec::new(),
            token_lifetime: section.duration(
                "tokenlifetime",
                Duration::from_mins(1),
                Duration::from_mins(5),
            ),
        }
    }
}

impl Rules {
    /// Reads the rules from the new contents of a configuration file, ignoring other sections. A rule,
    /// group or role with a mistake grants nothing.
    ///
    /// # Errors
    /// Fails if the file is not valid YAML or has no rules. It has other settings too, whose editing
    /// must not lock everyone out.
    pub(crate) fn reload(
        path: &Path,
        contents: &[u8],
        variables: &[(String, String)],
    ) -> Result<Partial<Self>, String> {
        let report = Report::new(Some(path.display().to_string()));
        let Some(mut whole) = super::parse_bytes(contents.to_vec(), &report) else {
            return Err(report.into_error().to_string());
        };
        super::environment::overlay(&mut whole, variables.iter().cloned(), &report);
        let mut root = Node::empty_map(Origin::Whole);
        if let (Value::Map(whole), Value::Map(root)) = (&mut whole.value, &mut root.value)
            && let Some(entry) = whole.remove("access")
        {
            root.put("access".to_owned(), entry);
        }
        let is_yaml = !report.has_problems();
        let mut section = Section::root(&root, super::KEYS, &report).section("access");
        let has_rules = section.node("rules").is_some();
        let value = Access::of(&mut section).rules;
        drop(section);
        match report.close().err().map(|error| error.to_string()) {
            Some(problem) if !is_yaml || !has_rules => Err(problem),
            problem => Ok(Partial { value, problem }),
        }
    }
}

fn groups(section: &mut Section<'_>) -> BTreeMap<String, BTreeSet<String>> {
    let member = |node: &Node| match &node.value {
        Value::Scalar(name) if is_user(&name.text) => Some(Namespace::canonical(&name.text)),
        _ => None,
    };
    let mut groups = BTreeMap::<_, BTreeSet<_>>::new();
    for (name, entry) in section.names("groups") {
        let members: Option<BTreeSet<_>> = match &entry.node.value {
            Value::List(items) => items.iter().map(member).collect(),
            Value::Null => Some(BTreeSet::new()),
            _ => None,
        };
        if members.is_none() {
            let wanted = expected(
                "a list of user names, without robots or wildcards",
                "[alice, bob]",
            );
            section.refuse(&entry.node, &format!("groups.{name}"), wanted);
        }
        groups
            .entry(Namespace::canonical(name))
            .or_default()
            .extend(members.unwrap_or_default());
    }
    groups
}

/// Reports the groups in `named` that only a resource can provide, because they may be typos.
pub(super) fn check_groups(
    section: &mut Section<'_>,
    named: &[String],
    defined: &BTreeMap<String, BTreeSet<String>>,
) {
    for group in named {
        if Namespace::split(group).is_none() && !defined.contains_key(group) {
            let reason = format!(
                "{group:?} is not defined in access.groups and has no prefix such as `ldap:`"
            );
            if group.contains([':', '*']) {
                invalid(section, "groups", &reason);
            } else if group != ADMIN_GROUP {
                let message = format!(
                    "{}: {reason}, so it must be a `Group` resource",
                    section.name("groups")
                );
                section.report().warn(section.origin(), message);
            }
        }
    }
}

fn is_user(name: &str) -> bool {
    !name.starts_with(ROBOT_PREFIX) && !name.contains('*')
}

pub(super) fn names(section: &mut Section<'_>, key: &'static str, wanted: Expected) -> Vec<String> {
    let written = section.strings(key, wanted);
    written
        .iter()
        .map(|name| Namespace::canonical(name))
        .collect()
}

fn rule(section: &mut Section<'_>) -> Rule {
    let rule = Rule {
        grant: Grant {
            repositories: required_list(section, "repositories", "[\"team/**\"]"),
            actions: required_list(section, "actions", "[pull, push]"),
        },
        users: names(
            section,
            "users",
            expected("a list of user names", "[alice]"),
        ),
        groups: names(
            section,
            "groups",
            expected("a list of group names", "[developers]"),
        ),
        is_anonymous: section.boolean("anonymous", false),
    };
    let has_names = section.node("users").is_some() || section.node("groups").is_some();
    if !has_names && !rule.is_anonymous {
        section.missing(
            "users",
            expected("users, groups or `anonymous: true`", "users: [alice]"),
        );
    }
    if rule.is_anonymous && rule.grant.actions.contains(&Action::Admin) {
        invalid(
            section,
            "actions",
            "admin cannot be granted to anonymous clients",
        );
    }
    for user in rule
        .users
        .iter()
        .filter(|user| *user != "*" && !is_user(user))
    {
        let reason = format!(
            "{user:?} is not a user name; only `*` alone is a wildcard, and robots have their own grants"
        );
        invalid(section, "users", &reason);
    }
    rule
}

fn required_list<T: FromStr<Err: ToString>>(
    section: &mut Section<'_>,
    key: &'static str,
    example: &'static str,
) -> Vec<T> {
    let wanted = expected("a non-empty list", example);
    if section
        .node(key)
        .is_none_or(|node| node.value == Value::List(Vec::new()))
    {
        section.missing(key, wanted);
    }
    let mut items = Vec::new();
    for text in section.strings(key, wanted) {
        match text.parse::<T>() {
            Ok(item) => items.push(item),
            Err(error) => invalid(section, key, &error.to_string()),
        }
    }
    items
}

pub(super) fn invalid(section: &mut Section<'_>, key: &'static str, reason: &str) {
    let origin = section
        .node(key)
        .map_or(section.origin(), |node| &node.origin);
    section
        .report()
        .error(origin, format!("{}: {reason}", section.name(key)));
}
