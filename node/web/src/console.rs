//! Administration over HTTP. It calls the gRPC services in process, so roles, validation and
//! auditing are the same as for the CLI.

mod cluster;
mod events;
mod policy;
mod remotes;
pub(crate) mod robots;
mod storage;

use std::time::Duration;

use roadstead_auth::Principal;
use roadstead_http::Shared;
use tokio::time::timeout;
use tonic::Streaming;
use tonic::service::Routes;

pub(crate) use self::cluster::{Cluster, Condition};
pub(crate) use self::events::{AuditEntry, Queue};
pub(crate) use self::robots::Robot;
pub(crate) use self::storage::{Collection, Quota};
use crate::{Web, WebError};

/// Access to administrative operations. Opening it requires a role, which the admin API then checks
/// for each call.
pub(crate) struct Console<'a> {
    shared: &'a Shared,
    web: &'a Web,
    admin: Routes,
}

/// Time after which a requested job that has not failed counts as started.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Waits for a refusal, which arrives after the first progress messages. The job must be one that
/// continues after its stream is dropped.
async fn started<T>(mut progress: Streaming<T>) -> Result<(), WebError> {
    let ended = async {
        while progress.message().await?.is_some() {}
        Ok(())
    };
    timeout(REFUSAL_TIMEOUT, ended).await.unwrap_or(Ok(()))
}

impl<'a> Console<'a> {
    pub(crate) fn open(
        shared: &'a Shared,
        web: &'a Web,
        principal: &Principal,
    ) -> Result<Self, WebError> {
        if let Some(role) = principal.role() {
            let admin = web.admin.for_role(role);
            Ok(Self { shared, web, admin })
        } else if principal.name().is_none() && shared.guard.authenticator.is_some() {
            Err(WebError::SignIn)
        } else {
            Err(WebError::Forbidden(
                "administration requires authentication and a role in `access.roles`, or an access rule that grants `admin` on `**`".to_owned(),
            ))
        }
    }
}
