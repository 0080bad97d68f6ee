//! The one table that decides who may perform each operation on resources.

use roadstead_auth::Principal;
use roadstead_base::conditions::review;
use roadstead_config::resources::{ROBOT_AS_OWNER, role_name};
use roadstead_config::{ROBOT_PREFIX, Role};
use roadstead_proto::rpc::resources::{Kind, ProjectRole};

use crate::ResourceError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// See a project's name, description and visibility.
    ViewProject,
    /// Read its members, policy and usage.
    ReadProject,
    CreateProject,
    ChangePolicy,
    PreviewRetention,
    /// Change its members, description and visibility.
    ChangeProject,
    DeleteProject,
    SetQuota,
    /// Create a project whose prefix is in use, or delete one that has repositories.
    Reassign,
    ReadAudit,
    ExplainAccess,
    ManageRobots,
    /// Set the login name of a robot, or the hash of its secret.
    ImportCredentials,
    ManageWebhooks,
    /// Upstreams and replication rules.
    ManageRemotes,
    ManageUsers,
    ManageGroups,
    /// Export the accounts with their hashes, or apply those of another site.
    TransferAccounts,
}

/// Who may perform an operation without an administrative role.
#[derive(Clone, Copy)]
enum Others {
    /// Every member, and whoever the visibility lets pull.
    Audience,
    /// Members who have this role in the whole project.
    Members(ProjectRole),
    /// `access.projects.creators`
    Creators,
    Nobody,
}

impl Operation {
    #[rustfmt::skip]
    fn row(self) -> (Role, Others, &'static str) {
        use Others::{Audience, Creators, Members, Nobody};
        use ProjectRole::{Guest, Maintainer, Owner};
        use Role::{Admin, Operator, Viewer};
        match self {
            Self::ViewProject      => (Viewer,   Audience,            "viewing a project"),
            Self::ReadProject      => (Viewer,   Members(Guest),      "reading a project"),
            Self::CreateProject    => (Admin,    Creators,            "creating a project"),
            Self::ChangePolicy     => (Admin,    Members(Maintainer), "changing a project"),
            Self::PreviewRetention => (Viewer,   Members(Maintainer), "previewing retention"),
            Self::ChangeProject    => (Admin,    Members(Owner),      "changing members, description or visibility"),
            Self::DeleteProject    => (Admin,    Members(Owner),      "deleting a project"),
            Self::SetQuota         => (Admin,    Nobody,              "setting the quota"),
            Self::Reassign         => (Admin,    Nobody,              "changing who owns repositories"),
            Self::ReadAudit        => (Operator, Members(Owner),      "reading the audit log"),
            Self::ExplainAccess    => (Viewer,   Members(Owner),      "explaining access"),
            Self::ManageRobots     => (Admin,    Members(Owner),      "managing robots"),
            Self::ImportCredentials => (Admin,   Nobody,              "setting `login` or `secrethash`"),
            Self::ManageWebhooks   => (Admin,    Members(Owner),      "managing webhooks"),
            Self::ManageRemotes    => (Admin,    Nobody,              "managing upstreams and replication"),
            Self::ManageUsers      => (Admin,    Nobody,              "managing users"),
            Self::ManageGroups     => (Admin,    Nobody,              "managing groups"),
            Self::TransferAccounts => (Admin,    Nobody,              "transferring accounts"),
        }
    }

    /// Whether the owners of a project may perform it there.
    pub(crate) fn is_open_to_owners(self) -> bool {
        matches!(self.row().1, Others::Audience | Others::Members(_))
    }

    pub(crate) fn description(self) -> &'static str {
        self.row().2
    }

    /// The operation that reading a resource is.
    pub(crate) fn to_read(kind: Kind) -> Self {
        match kind {
            Kind::Project => Self::ReadProject,
            kind => Self::to_change(kind),
        }
    }

    /// The least that replacing a resource needs.
    pub(crate) fn to_change(kind: Kind) -> Self {
        match kind {
            Kind::Project => Self::ChangePolicy,
            Kind::User | Kind::Unspecified => Self::ManageUsers,
            Kind::Group => Self::ManageGroups,
            Kind::Robot => Self::ManageRobots,
            Kind::Webhook => Self::ManageWebhooks,
            Kind::Upstream | Kind::ReplicationRule => Self::ManageRemotes,
        }
    }

    pub(crate) fn to_delete(kind: Kind) -> Self {
        match kind {
            Kind::Project => Self::DeleteProject,
            kind => Self::to_change(kind),
        }
    }
}

/// Returns whether a principal may perform an operation, in a project or outside all projects.
pub fn allows(principal: &Principal, operation: Operation, project: Option<&str>) -> bool {
    let (role, others, _) = operation.row();
    if principal.role() >= Some(role) {
        return true;
    }
    // A registry token grants only its scopes.
    let Some(standing) = principal.standing().filter(|_| !principal.is_scoped()) else {
        return false;
    };
    match (
        others,
        project.and_then(|it| standing.resources.project(it)),
    ) {
        (Others::Creators, _) => standing.is_creator(),
        (Others::Audience, Some(project)) => {
            standing.sees(project) || standing.memberships(project).next().is_some()
        }
        (Others::Members(role), Some(project)) => standing.role(project) >= Some(role),
        (Others::Nobody, _) | (_, None) => false,
    }
}

/// Returns a project in which a member may perform an operation.
pub(crate) fn own_project(principal: &Principal, operation: Operation) -> Option<&str> {
    let projects = principal.standing()?.resources.projects();
    let mut names = projects.map(|(entry, _)| entry.name());
    names.find(|name| operation.is_open_to_owners() && allows(principal, operation, Some(name)))
}

/// Like [`allows`]. The error is the same whether or not the project exists.
pub fn require(
    principal: &Principal,
    operation: Operation,
    project: Option<&str>,
) -> Result<(), ResourceError> {
    if allows(principal, operation, project) {
        return Ok(());
    }
    let (role, others, what) = operation.row();
    let alternative = match (others, project) {
        (Others::Members(role), Some(project)) => {
            format!(
                "the {} role in project {project:.128}, or ",
                role_name(role)
            )
        }
        (Others::Creators, _) => "an entry in `access.projects.creators`, or ".to_owned(),
        _ => String::new(),
    };
    let mut reason = format!("{what} requires {alternative}the {role} role");
    if let Some(own) = project
        .is_none()
        .then(|| own_project(principal, operation))
        .flatten()
    {
        reason += &match operation {
            Operation::ManageRobots | Operation::ManageWebhooks => {
                format!("; in your project, a name begins with `{own}+`, as in `{own}+ci`")
            }
            _ => format!("; you can do that in your project {own}"),
        };
    }
    let is_robot = principal
        .name()
        .is_some_and(|name| name.starts_with(ROBOT_PREFIX));
    if is_robot && project.is_some() && matches!(others, Others::Members(ProjectRole::Owner)) {
        reason = format!("{reason}, and {ROBOT_AS_OWNER}");
    }
    let withheld = principal.withheld();
    Err(ResourceError::Forbidden(review::explain(withheld, reason)))
}

/// Like [`require`], but reports a project that the principal cannot see as missing.
pub(crate) fn require_visible(
    principal: &Principal,
    operation: Operation,
    project: Option<&str>,
) -> Result<(), ResourceError> {
    match project.filter(|_| !allows(principal, Operation::ViewProject, project)) {
        Some(project) => Err(ResourceError::not_found(Kind::Project, project)),
        None => require(principal, operation, project),
    }
}
