//! Decides who may use the local admin port without a login, and writes the token for them.

use std::sync::Arc;

use roadstead_admin::LocalAdmins;
use roadstead_auth::authenticator::enforcement;
use roadstead_auth::tokens::admin_token;
use roadstead_auth::tokens::admin_token::AdminToken;
use roadstead_base::error::Stopped;
use roadstead_base::net::Bound;
use roadstead_http::Guard;

use crate::{Environment, system_error};

/// The data directory must be locked, so that the token of a running node is never replaced.
pub(crate) fn start(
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
