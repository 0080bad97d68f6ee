//! Calls by project members. The gateway admits them to some methods without the role, and those
//! handlers confine them to their projects.

use roadstead_proto::RepositoryName;
use tonic::{Request, Status};

use crate::auth::Principal;
use crate::config::{Action, Role};

/// A request extension: the gateway admitted the caller only as a member of some project.
#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) principal: Principal,
    /// `storage.delete.enabled`, which binds everyone except administrators.
    pub(super) may_delete: bool,
}

/// Returns the caller, however it was admitted.
pub(super) fn principal<T>(request: &Request<T>) -> Result<Principal, Status> {
    let trusted = || {
        request
            .extensions()
            .get::<Role>()
            .copied()
            .map(Principal::trusted)
    };
    let principal = request
        .extensions()
        .get::<Principal>()
        .cloned()
        .or_else(trusted);
    principal.ok_or_else(|| Status::unauthenticated("authentication required"))
}

/// Returns the caller if it lacks the role of the method.
pub(super) fn member<T>(request: &Request<T>) -> Option<Member> {
    request.extensions().get().cloned()
}

impl Member {
    /// Checks that the member may delete or restore in a repository.
    pub(super) fn require(
        &self,
        action: Action,
        repository: &RepositoryName,
    ) -> Result<(), Status> {
        if !self.principal.may(action, repository.as_str()) {
            return Err(Status::permission_denied(format!(
                "this requires the maintainer role for {repository}, or the admin role"
            )));
        }
        if !self.may_delete {
            return Err(super::status::of(
                &crate::base::error::RegistryError::DeleteDisabled,
            ));
        }
        Ok(())
    }
}

/// Returns the project that a member's filter, `PROJECT/**` or `PROJECT`, selects.
pub(super) fn project(filter: &str) -> Result<&str, Status> {
    match filter.trim_end_matches("/**").trim_end_matches('/') {
        name if name.is_empty() || name.contains(['*', '?']) => Err(Status::permission_denied(
            "without an administrative role, name one of your projects",
        )),
        name => Ok(name),
    }
}

/// Refuses a member an option that is for administrators.
pub(super) fn refuse(what: &str) -> Status {
    Status::permission_denied(format!("{what} requires the admin role"))
}
