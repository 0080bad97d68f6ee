//! The `WebLogin` service. Its callers have no credentials.

use std::sync::Arc;

use roadstead_auth::Authenticator;
use roadstead_auth::accounts::web_login::{CodeError, WebLogin, is_challenge};
use roadstead_base::error::status;
use roadstead_cluster::RequestContext;
use roadstead_proto::rpc::admin::web_login_server::WebLogin as Rpc;
use roadstead_proto::rpc::admin::{
    CallerIdentity, GetLoginPageRequest, LoginPage, RedeemLoginCodeRequest, SignInResponse,
};
use roadstead_proto::rpc::state::Caller;
use roadstead_registry::audit::field;
use tonic::{Request, Response, Status};

use super::sessions;
use crate::RpcResult;

/// A login is audited as an account event, not as a call.
pub(crate) struct Service {
    pub(crate) authenticator: Option<Arc<Authenticator>>,
    pub(crate) registry_url: String,
    pub(crate) has_ui: bool,
}

impl Service {
    fn open(&self) -> Result<(&Authenticator, WebLogin<'_>), Status> {
        let authenticator = self.authenticator.as_deref();
        let found = authenticator.and_then(|it| Some((it, WebLogin::of(it)?)));
        found.ok_or_else(|| {
            Status::failed_precondition(
                "a login with a browser requires `auth` and `access` in the registry's configuration",
            )
        })
    }
}

#[tonic::async_trait]
impl Rpc for Service {
    async fn get_login_page(&self, request: Request<GetLoginPageRequest>) -> RpcResult<LoginPage> {
        self.open()?;
        if !self.has_ui {
            return Err(Status::failed_precondition(
                "a login with a browser requires the web UI, but `ui.enabled` is false",
            ));
        }
        let challenge = &request.get_ref().code_challenge;
        if !is_challenge(challenge) {
            return Err(Status::invalid_argument(
                "`code_challenge` must be a SHA-256 hash in base64url without padding",
            ));
        }
        Ok(Response::new(LoginPage {
            registry_url: self.registry_url.clone(),
            path: format!("ui/cli-login?challenge={challenge}"),
        }))
    }

    async fn redeem_login_code(
        &self,
        request: Request<RedeemLoginCodeRequest>,
    ) -> RpcResult<SignInResponse> {
        let (authenticator, login) = self.open()?;
        let mut caller: Caller = request.extensions().get().cloned().unwrap_or_default();
        let request = request.into_inner();
        let checked = Box::pin(login.check(&request.code, &request.code_verifier)).await;
        let confirmation = checked.map_err(|error| failed(&caller, error))?;
        let principal = authenticator.by_session(&confirmation.holder);
        caller.user = field(principal.name().unwrap_or_default());
        caller.credential = "login-code".to_owned();
        // Such a user could call no method, not even the one that ends the session.
        if principal.role().is_none() && !principal.takes_part_in_projects() {
            return Err(Status::permission_denied(format!(
                "a login requires the viewer role, which {} does not have; see `access.roles`, or \
                 ask for a role in a project",
                caller.user
            )));
        }
        let context = RequestContext {
            caller: Some(Arc::new(caller.clone())),
            trace: None,
        };
        let redeemed = context.scope(Box::pin(login.redeem(&confirmation))).await;
        let session = redeemed.map_err(|error| failed(&caller, error))?;
        let role = principal.role().map(|role| role.to_string());
        let identity = CallerIdentity {
            user: caller.user,
            role: role.unwrap_or_default(),
            credential: principal.credential(),
            registry_url: self.registry_url.clone(),
        };
        Ok(Response::new(SignInResponse {
            identity: Some(identity),
            session,
        }))
    }
}

fn failed(caller: &Caller, error: CodeError) -> Status {
    match error {
        CodeError::Refused(refusal) => {
            tracing::warn!(
                client = caller.address,
                action = "admin.RedeemLoginCode",
                reason = refusal.to_string(),
                "access denied"
            );
            Status::unauthenticated(format!("{refusal}; run `roadstead login --web` again"))
        }
        CodeError::Account(error) => sessions::failed(error),
        CodeError::Registry(error) => status::of_authentication(&error),
    }
}
