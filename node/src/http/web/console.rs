//! Administration over HTTP. It calls the gRPC services in process, so validation and auditing
//! are the same as for the CLI.

mod cluster;
mod events;
mod robots;
mod storage;

use roadstead_cluster::RequestContext;
use tonic::Request;

pub(crate) use self::cluster::Cluster;
pub(crate) use self::events::{AuditEntry, Queue};
pub(crate) use self::robots::Robot;
pub(crate) use self::storage::{Collection, Quota};
use super::{Web, WebError};
use crate::auth::Principal;
use crate::http::Shared;

/// Access to administrative operations. It can be opened only by an administrator of the whole
/// registry.
pub(crate) struct Console<'a> {
    shared: &'a Shared,
    web: &'a Web,
}

impl<'a> Console<'a> {
    pub(crate) fn open(
        shared: &'a Shared,
        web: &'a Web,
        principal: &Principal,
    ) -> Result<Self, WebError> {
        if principal.is_admin() {
            Ok(Self { shared, web })
        } else if principal.name().is_none() && shared.guard.authenticator.is_some() {
            Err(WebError::SignIn)
        } else {
            Err(WebError::Forbidden(
                "administration requires authentication and an access rule that grants `admin` on `**`".to_owned(),
            ))
        }
    }
}

/// Wraps `message` in a request that the audit log attributes to the current HTTP client.
fn audited<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(caller) = RequestContext::current().caller {
        request.extensions_mut().insert((*caller).clone());
    }
    request
}
