//! `roadstead user`: lists and revokes sessions and personal tokens.

use clap::{Args, Subcommand};
use roadstead_proto::rpc::admin::users_client::UsersClient;
use roadstead_proto::rpc::admin::{
    ForgetUserRequest, GetUserRequest, ListUsersRequest, RevokeUserCredentialsRequest, User,
};
use serde_json::{Value, json};

use super::format::time;
use super::remote::{EXIT_CODES, Failure, Node, Options, Output, print_either};
use super::table::{Table, left};

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(super) struct Arguments {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List users who have signed in to the web UI.
    List,
    /// Show a user's groups and personal tokens.
    Show {
        /// User name, such as alice or oidc:alice@example.com.
        name: String,
    },
    /// Revoke a user's sessions and personal tokens.
    Revoke {
        /// User name.
        name: String,
        /// Revoke only this personal token.
        #[arg(long, value_name = "ID")]
        token: Option<String>,
    },
    /// Revoke a user's credentials and free the name for another OpenID Connect account.
    Forget {
        /// User name.
        name: String,
    },
}

pub(super) async fn run(Arguments { options, command }: Arguments) -> Result<(), Failure> {
    let node = Node::connect(&options).await?;
    let mut client = UsersClient::new(node.channel.clone());
    let failed = |status| node.failed(&status);
    match command {
        Command::List => {
            let mut users: Vec<User> = Vec::new();
            loop {
                let last = users
                    .last()
                    .map(|user| user.name.clone())
                    .unwrap_or_default();
                let page = client.list_users(ListUsersRequest { last, limit: 0 }).await;
                let page = page.map_err(failed)?.into_inner();
                users.extend(page.users);
                if !page.has_more {
                    return print_users(options.output, &users);
                }
            }
        }
        Command::Show { name } => {
            let user = client.get_user(GetUserRequest { name }).await;
            print_user(options.output, user.map_err(failed)?.get_ref())
        }
        Command::Revoke { name, token } => {
            let document = json!({ "name": name, "token_id": token, "is_revoked": true });
            let text = match &token {
                Some(id) => format!("personal token {id} of {name} revoked"),
                None => format!("all sessions and personal tokens of {name} revoked"),
            };
            let request = RevokeUserCredentialsRequest {
                name,
                token_id: token,
            };
            client
                .revoke_user_credentials(request)
                .await
                .map_err(failed)?;
            print_either(options.output, &document, &text)
        }
        Command::Forget { name } => {
            let request = ForgetUserRequest { name: name.clone() };
            client.forget_user(request).await.map_err(failed)?;
            let document = json!({ "name": name, "is_forgotten": true });
            print_either(options.output, &document, &format!("user {name} forgotten"))
        }
    }
}

fn document(user: &User) -> Value {
    let tokens = user.tokens.iter().map(|token| {
        json!({
            "id": token.id,
            "description": token.description,
            "created_at_unix_ms": token.created_at_unix_ms,
            "expires_at_unix_ms": token.expires_at_unix_ms,
            "is_expired": token.is_expired,
        })
    });
    json!({
        "name": user.name,
        "groups": user.groups,
        "signed_in_at_unix_ms": user.signed_in_at_unix_ms,
        "sessions": user.sessions,
        "tokens": tokens.collect::<Value>(),
    })
}

fn print_users(output: Output, users: &[User]) -> Result<(), Failure> {
    let mut table = Table::new(&["NAME", "LAST SIGN-IN", "SESSIONS", "TOKENS"].map(left));
    for user in users {
        table.row([
            user.name.clone(),
            time(user.signed_in_at_unix_ms),
            user.sessions.to_string(),
            user.tokens.len().to_string(),
        ]);
    }
    let documents: Value = users.iter().map(document).collect();
    print_either(output, &json!({ "users": documents }), &table.to_string())
}

fn print_user(output: Output, user: &User) -> Result<(), Failure> {
    let mut facts = Table::of_facts();
    facts.fact("name", &user.name);
    facts.fact("groups", user.groups.join(", "));
    facts.fact("last sign-in", time(user.signed_in_at_unix_ms));
    facts.fact("sessions", user.sessions.to_string());
    let mut tokens = Table::new(&["TOKEN", "CREATED", "EXPIRES", "DESCRIPTION"].map(left));
    for token in &user.tokens {
        let note = if token.is_expired { " (expired)" } else { "" };
        tokens.row([
            token.id.clone(),
            time(token.created_at_unix_ms),
            time(token.expires_at_unix_ms) + note,
            token.description.clone(),
        ]);
    }
    print_either(output, &document(user), &format!("{facts}\n\n{tokens}"))
}
