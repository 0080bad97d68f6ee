//! The kinds of resources, and the project that a name belongs to.

use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Resource};

/// Every kind. A resource refers only to kinds before its own.
pub const KINDS: &[Kind] = &[
    Kind::User,
    Kind::Group,
    Kind::Project,
    Kind::Robot,
    Kind::Webhook,
    Kind::Upstream,
    Kind::ReplicationRule,
];

/// Separates the project from the rest of a name. No repository name contains it.
pub const PROJECT_SEPARATOR: char = '+';

/// Returns the kind of a resource.
pub fn kind_of(resource: &Resource) -> Kind {
    match resource.spec {
        None => Kind::Unspecified,
        Some(Spec::Project(_)) => Kind::Project,
        Some(Spec::User(_)) => Kind::User,
        Some(Spec::Group(_)) => Kind::Group,
        Some(Spec::Robot(_)) => Kind::Robot,
        Some(Spec::Webhook(_)) => Kind::Webhook,
        Some(Spec::Upstream(_)) => Kind::Upstream,
        Some(Spec::ReplicationRule(_)) => Kind::ReplicationRule,
    }
}

/// Returns the name of a kind in documents and in the audit log.
pub fn kind_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Unspecified => "Resource",
        Kind::Project => "Project",
        Kind::User => "User",
        Kind::Group => "Group",
        Kind::Robot => "Robot",
        Kind::Webhook => "Webhook",
        Kind::Upstream => "Upstream",
        Kind::ReplicationRule => "ReplicationRule",
    }
}

/// Returns the project that a resource is, or belongs to.
pub fn project_of(kind: Kind, name: &str) -> Option<&str> {
    match kind {
        Kind::Project => Some(name),
        Kind::Robot | Kind::Webhook => Some(name.split_once(PROJECT_SEPARATOR)?.0),
        Kind::Unspecified | Kind::User | Kind::Group | Kind::Upstream | Kind::ReplicationRule => {
            None
        }
    }
}

/// Returns whether a repository name or pattern is `prefix` or lies below it.
pub fn is_within(name: &str, prefix: &str) -> bool {
    let rest = name.strip_prefix(prefix);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
