//! The gRPC service for users' sessions and personal tokens.

use roadstead_cluster::Metadata;
use roadstead_cluster::metadata::accounts;
use roadstead_proto::rpc::admin::users_server::Users;
use roadstead_proto::rpc::admin::{
    ForgetUserRequest, ForgetUserResponse, GetUserRequest, ListUsersRequest, PersonalToken,
    RevokeUserCredentialsRequest, RevokeUserCredentialsResponse, User, UserPage,
};
use roadstead_proto::rpc::metadata::ChangeAccount;
use roadstead_proto::rpc::metadata::change_account::{Change, Delete, RevokeAll};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::state::Account;
use tonic::{Request, Response, Status};

use super::{RpcResult, audit, page_length, status};
use crate::auth::accounts::is_expired;
use crate::auth::robots::show_grant;
use crate::config::sign_in::Namespace;

/// A page of the largest accounts still fits in a 4 MiB gRPC message.
const PAGE_MAX: usize = 40;

const USER_UNKNOWN: &str = "user not found; see `roadstead user list`";
const TOKEN_UNKNOWN: &str = "personal token not found; see `roadstead user show`";

#[derive(Debug)]
pub(super) struct Service(pub(super) Metadata);

#[tonic::async_trait]
impl Users for Service {
    async fn list_users(&self, request: Request<ListUsersRequest>) -> RpcResult<UserPage> {
        let request = request.into_inner();
        let limit = page_length(request.limit).min(PAGE_MAX);
        let page = self
            .0
            .read(|view| accounts::list(view, &request.last, limit));
        let page = page.await.map_err(status::of_metadata)?;
        let users = page.items.into_iter().map(|(name, row)| user(name, row));
        Ok(Response::new(UserPage {
            users: users.collect(),
            has_more: page.has_more,
        }))
    }

    async fn get_user(&self, request: Request<GetUserRequest>) -> RpcResult<User> {
        super::members::require_self(&request, &request.get_ref().name)?;
        let name = Namespace::canonical(&request.into_inner().name);
        let row = self.0.read(|view| accounts::get(view, &name)).await;
        let row = row
            .map_err(status::of_metadata)?
            .ok_or_else(|| Status::not_found(USER_UNKNOWN))?;
        Ok(Response::new(user(name, row)))
    }

    async fn revoke_user_credentials(
        &self,
        request: Request<RevokeUserCredentialsRequest>,
    ) -> RpcResult<RevokeUserCredentialsResponse> {
        super::members::require_self(&request, &request.get_ref().name)?;
        let request = request.into_inner();
        let (change, unknown) = match request.token_id {
            Some(id) => (Change::RevokeToken(id), TOKEN_UNKNOWN),
            None => (Change::RevokeAll(RevokeAll {}), USER_UNKNOWN),
        };
        self.change(request.name, change, unknown).await?;
        Ok(Response::new(RevokeUserCredentialsResponse {}))
    }

    async fn forget_user(
        &self,
        request: Request<ForgetUserRequest>,
    ) -> RpcResult<ForgetUserResponse> {
        let name = request.into_inner().name;
        self.change(name, Change::Delete(Delete {}), USER_UNKNOWN)
            .await?;
        Ok(Response::new(ForgetUserResponse {}))
    }
}

impl Service {
    async fn change(&self, user: String, change: Change, unknown: &str) -> Result<(), Status> {
        let user = Namespace::canonical(&user);
        audit::arguments(match &change {
            Change::RevokeToken(id) => format!("user={user} token={id}"),
            _ => format!("user={user}"),
        });
        let action = Action::ChangeAccount(ChangeAccount {
            user,
            change: Some(change),
        });
        let executed = self.0.execute(action).await;
        executed.map_err(|error| match error.reason() {
            Some(Reason::CredentialUnknown | Reason::Invalid) => Status::not_found(unknown),
            _ => status::of_command(error),
        })
    }
}

fn user(name: String, account: Account) -> User {
    let tokens = account.tokens.into_iter().map(|token| PersonalToken {
        is_expired: is_expired(&token),
        last_used_unix_ms: token.last_used_unix_ms,
        limits: token.limits.iter().map(show_grant).collect(),
        id: token.id,
        description: token.description,
        created_at_unix_ms: token.created_at_unix_ms,
        expires_at_unix_ms: token.expires_at_unix_ms,
    });
    User {
        name,
        groups: account.groups,
        signed_in_at_unix_ms: account.signed_in_at_unix_ms,
        sessions: account.sessions.iter().filter(|it| !is_expired(it)).count() as u64,
        tokens: tokens.collect(),
    }
}
