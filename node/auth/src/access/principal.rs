//! An authenticated client and what it may do.

use std::sync::Arc;

use roadstead_cluster::metadata::recovery::review::Withheld;
use roadstead_cluster::resources::{Snapshot, project_of};
use roadstead_config::{Action, Grant, ROBOT_PREFIX, Role, Rules};
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::{RepositoryGlob, RepositoryName};

use super::rules;
use crate::AuthError;
use crate::accounts::Login;
use crate::accounts::robots::Robot;
use crate::authenticator::credentials::is_user_name;
use crate::oidc::finishing::IdToken;
use crate::tokens::token::Claims;

/// A person or machine that access rules can name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct User {
    pub name: String,
    /// Groups asserted by the source of the identity, in addition to `access.groups`.
    pub groups: Vec<String>,
    /// Grows when the password of an LDAP user changes.
    pub password_version: u64,
    /// Identifies the directory entry of an LDAP user.
    pub subject: Option<String>,
}

impl User {
    /// A user of an external source, whose `prefix` starts the name and each group. `None` if the
    /// name is unusable; unusable groups are dropped.
    pub(crate) fn qualified<'a>(
        prefix: &str,
        name: &str,
        groups: impl IntoIterator<Item = &'a String>,
    ) -> Option<Arc<Self>> {
        let qualify = |name: &str| {
            Some([prefix, name].concat()).filter(|it| !name.is_empty() && is_user_name(it))
        };
        Some(Arc::new(Self {
            name: qualify(name)?,
            groups: groups
                .into_iter()
                .filter_map(|group| qualify(group))
                .collect(),
            ..Self::default()
        }))
    }

    pub(crate) fn named(name: &str) -> Arc<Self> {
        Arc::new(Self {
            name: name.to_owned(),
            ..Self::default()
        })
    }
}

#[derive(Debug, Clone)]
pub(crate) enum Identity {
    Anonymous,
    User(Arc<User>),
    Robot(Arc<Robot>),
}

/// The credential that authenticated a client, or that obtained its registry token.
#[derive(Debug, Clone)]
pub(crate) enum Proof {
    None,
    Password {
        /// Identifies the password, so that issued tokens end when it changes.
        stamp: Option<String>,
    },
    Certificate,
    Session(String),
    PersonalToken(String),
    RobotSecret(String),
    Workload {
        stamp: Option<String>,
        /// `None` if the ID token has no expiry that can be read.
        id_token: Option<IdToken>,
    },
    ExternalToken,
    /// The admin API's entrance vouches for a caller without credentials.
    Trusted(Role),
}

/// The access that a request needs.
#[derive(Debug)]
pub enum Requirement<'a> {
    /// Any valid credentials, including an anonymous token.
    Login,
    Catalog,
    Repository(&'a RepositoryName, Action),
    /// Push access, with a hint to reuse a blob of another repository.
    Mount {
        to: &'a RepositoryName,
        from: RepositoryName,
    },
}

/// The client of one request.
#[derive(Debug, Clone)]
pub struct Principal {
    pub(crate) identity: Identity,
    /// `None` if `access` is not configured.
    pub(crate) rules: Option<Arc<Rules>>,
    /// The presented token, whose scopes narrow what the identity may do.
    pub(crate) token: Option<Arc<Claims>>,
    /// The limits of a personal token, which also narrow what the identity may do.
    pub(crate) limits: Option<Arc<[Grant]>>,
    pub(crate) proof: Proof,
    /// `None` if `access` is not configured.
    pub(crate) resources: Option<Arc<Snapshot>>,
}

impl Principal {
    /// The client of a registry without authentication.
    pub const UNRESTRICTED: Self = Self {
        identity: Identity::Anonymous,
        rules: None,
        token: None,
        limits: None,
        proof: Proof::None,
        resources: None,
    };

    /// The user name, or `None` for an anonymous client.
    pub fn name(&self) -> Option<&str> {
        match &self.identity {
            Identity::Anonymous => None,
            Identity::User(user) => Some(&user.name),
            Identity::Robot(robot) => Some(&robot.username),
        }
    }

    /// Names the client's credential for the audit log. Empty for an anonymous client.
    pub fn credential(&self) -> String {
        match &self.proof {
            Proof::None | Proof::Trusted(_) => String::new(),
            Proof::Password { .. } => "password".to_owned(),
            Proof::Certificate => "certificate".to_owned(),
            Proof::Session(id) => format!("session:{id}"),
            Proof::PersonalToken(id) => format!("token:{id}"),
            Proof::RobotSecret(id) => format!("secret:{id}"),
            Proof::Workload { .. } => "workload-token".to_owned(),
            Proof::ExternalToken => "external-token".to_owned(),
        }
    }

    /// Whether the client presented a personal, workload or bearer token.
    pub fn uses_token(&self) -> bool {
        self.token.is_some()
            || matches!(self.proof, Proof::PersonalToken(_) | Proof::Workload { .. })
    }

    /// Whether the client presented a registry token or a limited personal token. These grant only
    /// actions on repositories.
    pub fn is_scoped(&self) -> bool {
        self.token.is_some() || self.limits.is_some()
    }

    pub fn may(&self, action: Action, repository: &str) -> bool {
        self.is_granted(action, repository) && self.is_in_scope(action, repository)
    }

    /// Whether the account may, even if this request presents a token for something else. With an
    /// external token server, the token is all that is known.
    pub fn may_without_token(&self, action: Action, repository: &str) -> bool {
        self.is_granted(action, repository)
            && (self.rules.is_some() || self.is_in_scope(action, repository))
    }

    /// Whether no access rule and no token limits what the client may pull.
    pub fn is_unrestricted(&self) -> bool {
        self.rules.is_none() && !self.is_scoped() && !matches!(self.identity, Identity::Robot(_))
    }

    /// Whether an external token grants pushes of this repository class. Access rules have no classes.
    pub fn may_push_class(&self, repository: &str, class: &str) -> bool {
        self.rules.is_some()
            || self.token.as_ref().is_none_or(|token| {
                let mut scopes = token.access.iter();
                scopes.any(|scope| {
                    scope.covers("repository", repository, "push") && scope.has_class(class)
                })
            })
    }

    pub fn is_pusher(&self, repository: &str) -> bool {
        self.may_without_token(Action::Push, repository)
    }

    /// Whether the client presented a registry token for deleting from the repository.
    pub fn has_token_to_delete(&self, repository: &str) -> bool {
        self.token.is_some() && self.may(Action::Delete, repository)
    }

    /// Whether the client presented a registry token that grants nothing but pulls of the repository.
    pub fn has_token_only_to_pull(&self, repository: &str) -> bool {
        let token = self.token.as_ref();
        token.is_some_and(|token| token.access.iter().all(|it| it.is_only_pull_of(repository)))
    }

    /// The client's administrative role. A registry token has none, because it grants only its
    /// scopes.
    pub fn role(&self) -> Option<Role> {
        if let Proof::Trusted(role) = self.proof {
            return Some(role);
        }
        let rules = self.rules.as_ref().filter(|_| !self.is_scoped())?;
        match &self.identity {
            Identity::Anonymous => None,
            Identity::User(user) => rules::role(rules, user, self.resources.as_deref()),
            Identity::Robot(robot) => rules::robot_role(rules, &robot.username),
        }
    }

    pub fn is_admin(&self) -> bool {
        self.role() == Some(Role::Admin)
    }

    /// What the pending review of a restore withholds from projects and groups.
    pub fn withheld(&self) -> Option<&Withheld> {
        self.resources.as_ref()?.withheld().map(Arc::as_ref)
    }

    /// Whether the review of a restore lists the client's credentials. An administrator keeps a
    /// password that `--rewind-all` has brought back, and so can accept the review.
    pub(crate) fn is_withheld(&self, withheld: &Withheld) -> bool {
        let uses_password = matches!(self.proof, Proof::Password { .. });
        self.name().is_some_and(|name| {
            withheld.has_login(name)
                || uses_password && withheld.has_password(name) && !self.is_admin()
        })
    }

    /// The user and their proof, if the client presented a password and so may start a session.
    pub fn password_login(&self) -> Option<(&User, Login)> {
        match (&self.identity, &self.proof, &self.token) {
            (Identity::User(user), Proof::Password { stamp }, None) => {
                Some((user, Login::Password(stamp.clone())))
            }
            _ => None,
        }
    }

    /// The session that the client presented, if it did not present a token instead.
    pub fn session(&self) -> Option<crate::accounts::Holder> {
        match (&self.identity, &self.proof, &self.token) {
            (Identity::User(user), Proof::Session(id), None) => Some(crate::accounts::Holder {
                user: Arc::clone(user),
                credential_id: id.clone(),
                limits: None,
            }),
            _ => None,
        }
    }

    /// Whether anonymous clients may pull from the repository.
    pub fn is_public(&self, repository: &str) -> bool {
        let rules = self.rules.as_ref();
        let mut grants = rules
            .into_iter()
            .flat_map(|it| rules::grants_to(it, None, None));
        grants.any(|it| it.allows(Action::Pull, repository))
            || (self.standing()).is_some_and(|it| it.anonymous().allows(Action::Pull, repository))
    }

    /// Whether the account may know the usage and quota of a prefix. It may not if that would reveal
    /// figures of a project that it has no part in.
    pub fn may_see_usage(&self, prefix: &str) -> bool {
        let account = Self {
            token: None,
            limits: None,
            ..self.clone()
        };
        let Some(standing) = account.standing().filter(|_| account.role().is_none()) else {
            return true;
        };
        let Some((entry, project)) = standing.resources.projects_of(prefix).next() else {
            let below = format!("{prefix}/");
            let first = standing.resources.after(Kind::Project, &below).next();
            return !first.is_some_and(|entry| entry.name().starts_with(&below));
        };
        let robot = self.name().and_then(|name| name.strip_prefix(ROBOT_PREFIX));
        robot.and_then(|name| project_of(Kind::Robot, name)) == Some(entry.name())
            || standing.sees(project)
            || standing.memberships(project).next().is_some()
    }

    pub fn check(&self, requirement: &Requirement<'_>) -> Result<(), AuthError> {
        let is_anonymous = self.name().is_none();
        let is_in_scope = match *requirement {
            // Without a challenge here, clients would never send the credentials they have.
            Requirement::Login | Requirement::Catalog
                if is_anonymous && self.token.is_none() && self.rules.is_some() =>
            {
                return Err(AuthError::Required);
            }
            Requirement::Login => true,
            Requirement::Catalog => self.has_scope("registry", "catalog", "*"),
            Requirement::Repository(name, action) if self.is_granted(action, name.as_str()) => {
                self.is_in_scope(action, name.as_str())
            }
            Requirement::Repository(..) if is_anonymous => return Err(AuthError::Required),
            Requirement::Repository(name, action) => {
                return Err(AuthError::Forbidden {
                    action,
                    repository: name.to_string(),
                });
            }
            Requirement::Mount { to, ref from } => {
                self.check(&Requirement::Repository(to, Action::Push))?;
                // If no token could read the source, the mount falls back to an upload.
                !self.is_granted(Action::Pull, from.as_str())
                    || self.is_in_scope(Action::Pull, from.as_str())
            }
        };
        if is_in_scope {
            Ok(())
        } else {
            Err(AuthError::InsufficientScope)
        }
    }

    /// A limited token can still pull public images, such as the base image of a build.
    pub(crate) fn is_within_limits(&self, action: Action, repository: &str) -> bool {
        self.limits.as_ref().is_none_or(|limits| {
            limits.iter().any(|limit| limit.allows(action, repository))
                || (action == Action::Pull && self.is_public(repository))
        })
    }

    fn is_granted(&self, action: Action, repository: &str) -> bool {
        self.is_within_limits(action, repository)
            && (self.is_granted_by_projects(action, repository)
                || self.is_granted_by_rules(action, repository))
    }

    pub(crate) fn is_granted_by_rules(&self, action: Action, repository: &str) -> bool {
        match self.patterns(action) {
            Some(mut patterns) => patterns.any(|it| it.matches(repository)),
            None => action != Action::Admin,
        }
    }

    /// Returns the repositories in which the access rules, or a robot's own grants, allow an action.
    /// `None` if neither limits the client.
    pub(crate) fn patterns(&self, action: Action) -> Option<impl Iterator<Item = &RepositoryGlob>> {
        let (user, own) = match &self.identity {
            Identity::Robot(robot) => (None, &robot.grants[..]),
            _ if self.rules.is_none() => return None,
            Identity::User(user) => (Some(&**user), &[][..]),
            Identity::Anonymous => (None, &[][..]),
        };
        let resources = self.resources.as_deref();
        let applying = self
            .rules
            .iter()
            .flat_map(move |it| rules::grants_to(it, user, resources));
        let grants = own
            .iter()
            .chain(applying)
            .filter(move |it| it.includes(action));
        Some(grants.flat_map(|it| &it.repositories))
    }

    pub(crate) fn is_in_scope(&self, action: Action, repository: &str) -> bool {
        let has = |action: Action| self.has_scope("repository", repository, action.as_str());
        has(action) && (action != Action::Push || has(Action::Pull))
    }

    pub(crate) fn has_scope(&self, kind: &str, name: &str, action: &str) -> bool {
        self.token.as_ref().is_none_or(|token| {
            token
                .access
                .iter()
                .any(|scope| scope.covers(kind, name, action))
        })
    }
}
