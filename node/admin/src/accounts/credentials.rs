//! The `Credentials` service.

use std::time::Duration;

use roadstead_auth::accounts::Accounts;
use roadstead_projects::Resources;
use roadstead_proto::rpc::admin::credentials_server::Credentials;
use roadstead_proto::rpc::admin::{
    ChangePasswordRequest, ChangePasswordResponse, CreateTokenRequest, NewToken,
    OverlapRobotSecretRequest, RenewRequest, Renewal, RobotCredential,
};
use roadstead_proto::rpc::state::Grant;
use tonic::{Request, Response, Status};

use super::sessions;
use crate::RpcResult;
use crate::gateway::audit;
use crate::gateway::members::principal;

pub(crate) struct Service(pub(crate) Resources, pub(crate) Option<Accounts>);

fn needs_login() -> Status {
    Status::permission_denied("run `roadstead login` with your password first, or use the web UI")
}

#[tonic::async_trait]
impl Credentials for Service {
    async fn renew_robot(&self, request: Request<RenewRequest>) -> RpcResult<Renewal> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        audit::arguments(format!("robot={}", request.name));
        let expires_at_unix_ms = self
            .0
            .renew_robot(&principal, &request.name, request.lifetime_ms)
            .await?;
        Ok(Response::new(Renewal { expires_at_unix_ms }))
    }

    async fn overlap_robot_secret(
        &self,
        request: Request<OverlapRobotSecretRequest>,
    ) -> RpcResult<RobotCredential> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        let rotation = request.rotation.unwrap_or_default();
        audit::arguments(format!(
            "robot={} overlap_ms={}",
            rotation.name, request.overlap_ms
        ));
        Ok(Response::new(
            self.0
                .rotate_robot(&principal, rotation, request.overlap_ms)
                .await?,
        ))
    }

    async fn create_token(&self, request: Request<CreateTokenRequest>) -> RpcResult<NewToken> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        // A token must not create its own successor.
        let session = principal.session().zip(self.1.as_ref());
        let (session, accounts) = session.ok_or_else(needs_login)?;
        let lifetime = request.lifetime_ms.map(Duration::from_millis);
        let lifetime = lifetime.unwrap_or_else(|| accounts.usual_token_lifetime());
        let limits = request.limits.into_iter().map(|limit| Grant {
            repository: limit.repository,
            actions: limit.actions,
        });
        let created = accounts.create_token(
            &session,
            request.description.trim(),
            lifetime,
            limits.collect(),
        );
        Ok(Response::new(NewToken {
            secret: created.await.map_err(sessions::failed)?,
        }))
    }

    async fn renew_token(&self, request: Request<RenewRequest>) -> RpcResult<Renewal> {
        let (principal, request) = (principal(&request)?, request.into_inner());
        // A token must not extend its own life.
        let user = principal.name().filter(|_| !principal.uses_token());
        let (user, accounts) = user.zip(self.1.as_ref()).ok_or_else(needs_login)?;
        let renewed = accounts.renew_token(
            user,
            &request.name,
            request.lifetime_ms.map(Duration::from_millis),
        );
        Ok(Response::new(Renewal {
            expires_at_unix_ms: renewed.await.map_err(sessions::failed)?,
        }))
    }

    async fn change_password(
        &self,
        request: Request<ChangePasswordRequest>,
    ) -> RpcResult<ChangePasswordResponse> {
        let client = request
            .extensions()
            .get()
            .copied()
            .ok_or_else(needs_login)?;
        self.0
            .change_password(&principal(&request)?, client, request.into_inner())
            .await?;
        Ok(Response::new(ChangePasswordResponse {}))
    }
}
