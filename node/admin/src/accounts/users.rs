//! The gRPC service for users' sessions and personal tokens.

use prost::Message;
use roadstead_auth::accounts::robots::show_grant;
use roadstead_auth::accounts::{is_expired, is_oidc};
use roadstead_auth::oidc::standing::Pause;
use roadstead_base::error::status;
use roadstead_cluster::Metadata;
use roadstead_cluster::metadata::accounts;
use roadstead_cluster::metadata::accounts::pushes::WORKLOAD_PREFIX;
use roadstead_cluster::resources::Snapshot;
use roadstead_config::sign_in::Namespace;
use roadstead_projects::Resources;
use roadstead_projects::limits::PAGE_BYTES_MAX;
use roadstead_proto::rpc::admin::users_server::Users;
use roadstead_proto::rpc::admin::{
    ForgetUserRequest, ForgetUserResponse, GetUserRequest, ListUsersRequest, PersonalToken,
    RevokeUserCredentialsRequest, RevokeUserCredentialsResponse, User, UserPage,
};
use roadstead_proto::rpc::metadata::ChangeAccount;
use roadstead_proto::rpc::metadata::change_account::{Change, Delete, RevokeAll};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::state::Account;
use tonic::{Code, Request, Response, Status};

use crate::gateway::audit;
use crate::{RpcResult, page_length};

/// Accounts that are read together. The largest has about 100 kB.
const PAGE_MAX: usize = 400;

const USER_UNKNOWN: &str = "user not found; see `roadstead user list`";
const TOKEN_UNKNOWN: &str =
    "personal token not found; see `roadstead token list` or `roadstead user show`";

#[derive(Debug)]
pub(crate) struct Service(pub(crate) Metadata, pub(crate) Resources);

#[tonic::async_trait]
impl Users for Service {
    async fn list_users(&self, request: Request<ListUsersRequest>) -> RpcResult<UserPage> {
        let request = request.into_inner();
        let limit = page_length(request.limit).min(PAGE_MAX);
        let page = self
            .0
            .read(|view| accounts::list(view, &request.last, limit));
        let page = page.await.map_err(status::of_metadata)?;
        let snapshot = self.0.resources().map_err(status::of_metadata)?;
        let (count, mut users, mut bytes) = (page.items.len(), Vec::new(), 0);
        for (name, row) in page.items {
            let user = self.user(name, row, &snapshot)?;
            bytes += user.encoded_len();
            users.push(user);
            if bytes >= PAGE_BYTES_MAX {
                break;
            }
        }
        let has_more = page.has_more || users.len() < count;
        Ok(Response::new(UserPage { users, has_more }))
    }

    async fn get_user(&self, request: Request<GetUserRequest>) -> RpcResult<User> {
        crate::gateway::members::require_self(&request, &request.get_ref().name)?;
        let name = Namespace::canonical(&request.into_inner().name);
        let row = self.account(&name).await;
        let snapshot = self.0.resources().map_err(status::of_metadata)?;
        let held = self.1.holdings(&snapshot, Kind::User, &name);
        match (row, held.map_err(status::of_metadata)?) {
            (Err(error), Some(held)) if error.code() == Code::NotFound => Err(Status::not_found(
                format!("user not found, but the name is still {held}"),
            )),
            (row, held) => Ok(Response::new(User {
                named_in: held.unwrap_or_default(),
                ..self.user(name, row?, &snapshot)?
            })),
        }
    }

    async fn revoke_user_credentials(
        &self,
        request: Request<RevokeUserCredentialsRequest>,
    ) -> RpcResult<RevokeUserCredentialsResponse> {
        crate::gateway::members::require_self(&request, &request.get_ref().name)?;
        let request = request.into_inner();
        let name = Namespace::canonical(&request.name);
        if let Some(id) = request.token_id {
            audit::arguments(format!("user={name} token={id}"));
            self.change(&name, Change::RevokeToken(id), TOKEN_UNKNOWN)
                .await?;
            return Ok(Response::new(RevokeUserCredentialsResponse {}));
        }
        audit::arguments(format!("user={name}"));
        let subject = match name.starts_with(WORKLOAD_PREFIX) {
            true => String::new(),
            false => self.account(&name).await?.subject,
        };
        let names = if subject.is_empty() || request.only_this_name {
            vec![name]
        } else {
            self.names_of(&subject).await?
        };
        for name in names {
            self.revoke_all(&name).await?;
        }
        Ok(Response::new(RevokeUserCredentialsResponse {}))
    }

    async fn forget_user(
        &self,
        request: Request<ForgetUserRequest>,
    ) -> RpcResult<ForgetUserResponse> {
        let ForgetUserRequest { name, keep_roles } = request.into_inner();
        let name = Namespace::canonical(&name);
        audit::arguments(format!("user={name} keep_roles={keep_roles}"));
        // Only the account keeps other subjects from signing in with this name.
        let is_bound = is_oidc(&self.account(&name).await?);
        let snapshot = self.0.resources().map_err(status::of_metadata)?;
        let held = self.1.holdings(&snapshot, Kind::User, &name);
        let held = held.map_err(status::of_metadata)?;
        if let Some(held) = held.filter(|_| is_bound && !keep_roles) {
            self.revoke_all(&name).await?;
            return Err(Status::failed_precondition(format!(
                "the credentials of {name} are revoked, but the name is not freed, because the next \
                 account would be {held}; remove the name there and from your files, or use \
                 `--keep-roles` if it is the same person"
            )));
        }
        self.change(&name, Change::Delete(Delete {}), USER_UNKNOWN)
            .await?;
        Ok(Response::new(ForgetUserResponse {}))
    }
}

impl Service {
    fn user(&self, name: String, account: Account, resources: &Snapshot) -> Result<User, Status> {
        let pause = self.1.pause(&account)?;
        Ok(User {
            paused_because: pause.map_or("", Pause::reason).to_owned(),
            ..user(name, account, resources)
        })
    }

    /// Returns a user's account, which is empty for a local user who has never signed in.
    async fn account(&self, name: &str) -> Result<Account, Status> {
        let row = self.0.read(|view| accounts::get(view, name)).await;
        match row.map_err(status::of_metadata)? {
            Some(account) => Ok(account),
            None if self.1.has_user(name)? => Ok(Account::default()),
            None => Err(Status::not_found(USER_UNKNOWN)),
        }
    }

    /// Returns every name with which a subject has signed in.
    async fn names_of(&self, subject: &str) -> Result<Vec<String>, Status> {
        let mut names = Vec::new();
        let mut last = String::new();
        loop {
            let page = self
                .0
                .read_local(|view| accounts::list(view, &last, PAGE_MAX));
            let page = page.map_err(status::of_metadata)?;
            for (name, account) in page.items {
                if account.subject == subject {
                    names.push(name.clone());
                }
                last = name;
            }
            if !page.has_more {
                return Ok(names);
            }
            tokio::task::yield_now().await;
        }
    }

    /// Revokes the sessions and personal tokens of a name, if it has any.
    async fn revoke_all(&self, name: &str) -> Result<(), Status> {
        let change = Change::RevokeAll(RevokeAll {});
        match self.change(name, change, USER_UNKNOWN).await {
            Err(status) if status.code() == Code::NotFound => Ok(()),
            result => result,
        }
    }

    async fn change(&self, user: &str, change: Change, unknown: &str) -> Result<(), Status> {
        let action = Action::ChangeAccount(ChangeAccount {
            user: user.to_owned(),
            change: Some(change),
        });
        let executed = self.0.execute(action).await;
        executed.map_err(|error| match error.reason() {
            Some(Reason::CredentialUnknown | Reason::Invalid) => Status::not_found(unknown),
            _ => status::of_command(error),
        })
    }
}

fn user(name: String, account: Account, resources: &Snapshot) -> User {
    let entry = resources.get(Kind::User, &name);
    let spec = entry.and_then(|entry| entry.resource.as_ref()?.spec.as_ref());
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
        is_disabled: matches!(spec, Some(Spec::User(local)) if local.is_disabled),
        named_in: String::new(),
        paused_because: String::new(),
    }
}
