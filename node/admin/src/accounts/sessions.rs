//! The `Sessions` and `Probe` services.

use std::sync::Arc;

use roadstead_auth::accounts::{AccountError, Accounts, Agent};
use roadstead_auth::{Credentials, Principal};
use roadstead_base::error::status;
use roadstead_cluster::{Metadata, RequestContext};
use roadstead_config::Role;
use roadstead_proto::rpc::admin::probe_server::Probe;
use roadstead_proto::rpc::admin::sessions_server::Sessions;
use roadstead_proto::rpc::admin::{
    CallerIdentity, GetIdentityRequest, GetQuorumRequest, GetQuorumResponse, SignInRequest,
    SignInResponse, SignOutRequest, SignOutResponse,
};
use roadstead_proto::rpc::state::Caller;
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use crate::limits::QUORUM_PROBE_TIMEOUT;
use crate::{RpcResult, gateway};

/// Its changes are audited as account events, not as calls.
pub(crate) struct Service {
    pub(crate) accounts: Option<Accounts>,
    pub(crate) registry_url: String,
}

#[tonic::async_trait]
impl Sessions for Service {
    async fn get_identity(
        &self,
        request: Request<GetIdentityRequest>,
    ) -> RpcResult<CallerIdentity> {
        Ok(Response::new(self.identity(&request)))
    }

    async fn sign_in(&self, request: Request<SignInRequest>) -> RpcResult<SignInResponse> {
        let login = request
            .extensions()
            .get()
            .and_then(Principal::password_login);
        let mut session = String::new();
        if let (Some(accounts), Some((user, login))) = (&self.accounts, login) {
            let started = context(&request).scope(accounts.sign_in(user, login, Agent::Cli));
            session = started.await.map_err(failed)?;
        }
        Ok(Response::new(SignInResponse {
            identity: Some(self.identity(&request)),
            session,
        }))
    }

    async fn sign_out(&self, request: Request<SignOutRequest>) -> RpcResult<SignOutResponse> {
        let headers = request.metadata().clone().into_headers();
        if let (Some(accounts), Credentials::Bearer(secret)) =
            (&self.accounts, gateway::credentials(&headers))
        {
            let ended = context(&request).scope(accounts.sign_out(secret.as_bytes()));
            ended.await.map_err(failed)?;
        }
        Ok(Response::new(SignOutResponse {}))
    }
}

impl Service {
    fn identity<T>(&self, request: &Request<T>) -> CallerIdentity {
        let caller: Caller = request.extensions().get().cloned().unwrap_or_default();
        let role = request.extensions().get().map(Role::to_string);
        CallerIdentity {
            user: caller.user,
            role: role.unwrap_or_default(),
            credential: caller.credential,
            registry_url: self.registry_url.clone(),
        }
    }
}

fn context<T>(request: &Request<T>) -> RequestContext {
    RequestContext {
        caller: request.extensions().get().cloned().map(Arc::new),
        trace: None,
    }
}

pub(crate) fn failed(error: AccountError) -> Status {
    match error {
        AccountError::Registry(error) => status::of(&error),
        error => Status::failed_precondition(error.to_string()),
    }
}

#[derive(Debug)]
pub(crate) struct Quorum(pub(crate) Metadata);

#[tonic::async_trait]
impl Probe for Quorum {
    async fn get_quorum(&self, _: Request<GetQuorumRequest>) -> RpcResult<GetQuorumResponse> {
        let read = timeout(self.0.allow(QUORUM_PROBE_TIMEOUT), self.0.read(|_| Ok(()))).await;
        let has_quorum = matches!(read, Ok(Ok(())));
        Ok(Response::new(GetQuorumResponse { has_quorum }))
    }
}
