//! The gRPC service for robot accounts.
//!
//! An administrator's robots outside projects have their own commands.

use std::time::Duration;

use roadstead_auth::Principal;
use roadstead_auth::accounts::robots::Secret;
use roadstead_auth::limits::ROBOT_LIFETIME;
use roadstead_base::error::status;
use roadstead_cluster::metadata::limits::ROBOTS_MAX;
use roadstead_cluster::resources::project_of;
use roadstead_cluster::{Metadata, RequestContext, milliseconds, read};
use roadstead_config::resources::{validate, validate_owned_name};
use roadstead_projects::Resources;
use roadstead_projects::accounts::robots;
use roadstead_projects::accounts::robots::{credential, expiry, rotated_expiry};
use roadstead_proto::rpc::admin::robots_server::Robots;
use roadstead_proto::rpc::admin::{
    CreateRobotRequest, ListRobotsRequest, RevokeRobotRequest, RevokeRobotResponse,
    RobotCredential, RobotPage, RotateRobotRequest,
};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{CreateRobot, RevokeRobot, RotateRobot};
use roadstead_proto::rpc::resources::Kind;
use tonic::{Request, Response, Status};

use crate::gateway::audit;
use crate::gateway::members::principal;
use crate::{RpcResult, page_length};

#[derive(Debug)]
pub(crate) struct Service(pub(crate) Metadata, pub(crate) Resources);

#[tonic::async_trait]
impl Robots for Service {
    async fn create_robot(
        &self,
        request: Request<CreateRobotRequest>,
    ) -> RpcResult<RobotCredential> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        let name = account_name(&request.name)?;
        let lifetime_ms = request.lifetime_ms.unwrap_or(milliseconds(ROBOT_LIFETIME));
        let mut arguments = format!("robot={name} lifetime={}", lifetime(lifetime_ms));
        for grant in &request.grants {
            arguments += &format!(" grant={}:{}", grant.repository, grant.actions.join(","));
        }
        audit::arguments(arguments);
        if !is_global(&principal, name) {
            return Ok(Response::new(
                self.1.create_robot(&principal, request).await?,
            ));
        }
        validate(&robots::resource(&request)).map_err(Status::invalid_argument)?;
        let secret = Secret::generate()?;
        let expires_at_unix_ms = expiry(lifetime_ms);
        let create = CreateRobot {
            name: name.to_owned(),
            description: request.description.clone(),
            secret_hash: secret.hash,
            credential_id: secret.id,
            grants: robots::grants(&request),
            expires_at_unix_ms,
            created_by: caller(),
        };
        self.propose(name, Action::CreateRobot(create)).await?;
        tracing::info!(robot = name, "robot account created");
        Ok(Response::new(credential(
            self.0.board(),
            name,
            secret.text,
            expires_at_unix_ms,
        )))
    }

    async fn list_robots(&self, request: Request<ListRobotsRequest>) -> RpcResult<RobotPage> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        let page = self
            .1
            .robots(&principal, None, &request.last, page_length(request.limit));
        Ok(Response::new(page.await?))
    }

    async fn rotate_robot(
        &self,
        request: Request<RotateRobotRequest>,
    ) -> RpcResult<RobotCredential> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        let name = account_name(&request.name)?;
        let new_lifetime = request.lifetime_ms.map_or("unchanged".to_owned(), lifetime);
        audit::arguments(format!("robot={name} lifetime={new_lifetime}"));
        if !is_global(&principal, name) {
            return Ok(Response::new(
                self.1.rotate_robot(&principal, request, 0).await?,
            ));
        }
        let row = self.0.read(|view| read::robot(view, name)).await;
        let row = row
            .map_err(status::of_metadata)?
            .ok_or_else(|| not_found(name))?;
        let expires_at_unix_ms = rotated_expiry(name, &row, request.lifetime_ms)?;
        let secret = Secret::replacing(&row)?;
        let rotate = RotateRobot {
            name: name.to_owned(),
            secret_hash: secret.hash,
            credential_id: secret.id,
            expires_at_unix_ms: request.lifetime_ms.map(|_| expires_at_unix_ms),
            rotated_by: caller(),
        };
        self.propose(name, Action::RotateRobot(rotate)).await?;
        tracing::info!(robot = name, "robot secret rotated");
        Ok(Response::new(credential(
            self.0.board(),
            name,
            secret.text,
            expires_at_unix_ms,
        )))
    }

    async fn revoke_robot(
        &self,
        request: Request<RevokeRobotRequest>,
    ) -> RpcResult<RevokeRobotResponse> {
        let name = account_name(&request.get_ref().name)?;
        audit::arguments(format!("robot={name}"));
        let principal = principal(&request)?;
        if !is_global(&principal, name) {
            self.1.revoke_robot(&principal, name).await?;
            return Ok(Response::new(RevokeRobotResponse {}));
        }
        self.propose(
            name,
            Action::RevokeRobot(RevokeRobot {
                name: name.to_owned(),
            }),
        )
        .await?;
        tracing::info!(robot = name, "robot account revoked");
        Ok(Response::new(RevokeRobotResponse {}))
    }
}

/// Returns the user of the current call.
fn caller() -> String {
    let caller = RequestContext::current().caller;
    caller.map(|it| it.user.clone()).unwrap_or_default()
}

impl Service {
    async fn propose(&self, name: &str, action: Action) -> Result<(), Status> {
        let executed = self.0.execute(action).await;
        executed.map_err(|error| match error.reason() {
            Some(Reason::RobotUnknown) => not_found(name),
            Some(Reason::RobotExists) => Status::already_exists(format!(
                "robot account {name} already exists; rotate or delete it"
            )),
            Some(Reason::LimitExceeded) => Status::failed_precondition(format!(
                "the limit of {ROBOTS_MAX} robot accounts is reached; delete unused ones"
            )),
            _ => status::of_command(error),
        })
    }
}

fn is_global(principal: &Principal, name: &str) -> bool {
    principal.is_admin() && project_of(Kind::Robot, name).is_none()
}

fn account_name(text: &str) -> Result<&str, Status> {
    let name = robots::account_name(text);
    validate_owned_name("robot", name).map_err(Status::invalid_argument)?;
    Ok(name)
}

fn lifetime(lifetime_ms: u64) -> String {
    match lifetime_ms {
        0 => "unlimited".to_owned(),
        _ => format!("{}s", Duration::from_millis(lifetime_ms).as_secs_f64()),
    }
}

fn not_found(name: &str) -> Status {
    Status::not_found(format!(
        "robot account {name} not found; see `roadstead robot list`"
    ))
}
