//! Calls by project members. The gateway admits them to some methods without the role, and those
//! handlers confine them to their projects.

use roadstead_auth::Principal;
use roadstead_config::sign_in::Namespace;
use roadstead_config::{Action, Role};
use roadstead_proto::RepositoryName;
use tonic::{Request, Status};

/// A request extension: the gateway admitted the caller only as a member of some project.
#[derive(Debug, Clone)]
pub(crate) struct Member {
    pub(crate) principal: Principal,
    /// `storage.delete.enabled`, which binds everyone except administrators.
    pub(crate) may_delete: bool,
}

/// Returns the caller, however it was admitted.
pub(crate) fn principal<T>(request: &Request<T>) -> Result<Principal, Status> {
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
pub(crate) fn member<T>(request: &Request<T>) -> Option<Member> {
    request.extensions().get().cloned()
}

/// Returns the access with which the caller reads images. Every role sees all repositories.
pub(crate) fn reader<T>(request: &Request<T>) -> Principal {
    member(request).map_or(Principal::UNRESTRICTED, |it| it.principal)
}

/// Reports a repository that the reader may not pull from as missing.
pub(crate) fn require_visible(
    reader: &Principal,
    repository: &RepositoryName,
) -> Result<(), Status> {
    if reader.may(Action::Pull, repository.as_str()) {
        return Ok(());
    }
    Err(roadstead_base::error::status::of(
        &roadstead_base::error::RegistryError::NameUnknown(repository.clone()),
    ))
}

/// Confines a member to their own sessions and tokens.
pub(crate) fn require_self<T>(request: &Request<T>, user: &str) -> Result<(), Status> {
    match member(request) {
        Some(it) if it.principal.name() != Some(&Namespace::canonical(user)) => {
            Err(refuse("managing another user"))
        }
        _ => Ok(()),
    }
}

fn not_a_maintainer(repository: &RepositoryName) -> Status {
    Status::permission_denied(format!(
        "this requires the maintainer role for {repository}, or the admin role"
    ))
}

impl Member {
    /// Checks that the member may undo a removal. This holds even if deletes are disabled.
    pub(crate) fn require_restore(&self, repository: &RepositoryName) -> Result<(), Status> {
        if self.principal.may_restore(repository.as_str()) {
            Ok(())
        } else {
            Err(not_a_maintainer(repository))
        }
    }

    /// Checks that the member may delete in a repository.
    pub(crate) fn require(
        &self,
        action: Action,
        repository: &RepositoryName,
    ) -> Result<(), Status> {
        if !self.principal.may(action, repository.as_str()) {
            return Err(not_a_maintainer(repository));
        }
        if !self.may_delete {
            return Err(roadstead_base::error::status::of(
                &roadstead_base::error::RegistryError::DeleteDisabled,
            ));
        }
        Ok(())
    }
}

/// Refuses a member an option that is for administrators.
pub(crate) fn refuse(what: &str) -> Status {
    Status::permission_denied(format!("{what} requires the admin role"))
}
