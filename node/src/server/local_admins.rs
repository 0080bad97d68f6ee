//! Decides who may use the local admin port without a login, and writes the token for them.

use std::sync::Arc;

use super::{Environment, Stopped, system_error};
use crate::admin::LocalAdmins;
use crate::auth::admin_token::{self, AdminToken};
use crate::auth::enforcement;
use crate::base::net::Bound;
use crate::http::Guard;

/// The data directory must be locked, so that the token of a running node is never replaced.
pub(super) fn start(
    environment: &Environment<'_>,
    listener: Option<&Bound>,
    guard: &Guard,
) -> Result<LocalAdmins, Stopped> {
    let Some(listener) = listener else {
        return Ok(LocalAdmins::Nobody);
    };
    let config = &environment.config;
    let token = AdminToken::generate(&environment.directories.metadata, listener.address);
    let token = token.map_err(system_error("generate the admin token"))?;
    // A node must start on a full disk.
    if let Err(error) = token.save() {
        let path = token.directory.join(admin_token::FILE);
        tracing::warn!(path = %path.display(), %error, "cannot write the admin token");
    }
    // A maintenance command runs without the service's settings, which may have a login.
    let has_login =
        enforcement::has_login(config) || guard.check_open().is_err() || config.is_maintenance;
    Ok(match config.cluster.admin_access.requires_auth {
        Some(true) => LocalAdmins::Nobody,
        None if has_login => LocalAdmins::Holders(Arc::new(token)),
        Some(false) | None => LocalAdmins::Everyone,
    })
}
