//! `roadstead token`: manages the caller's own personal tokens.

use std::time::Duration;

use clap::{Args, Subcommand};
use roadstead_cluster::milliseconds;
use roadstead_proto::rpc::admin::credentials_client::CredentialsClient;
use roadstead_proto::rpc::admin::users_client::UsersClient;
use roadstead_proto::rpc::admin::{
    CreateTokenRequest, GetUserRequest, PersonalToken, RevokeUserCredentialsRequest, RobotGrant,
};
use serde_json::{Value, json};

use super::robots::grant;
use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, Output, print_either};
use crate::format::time;
use crate::operations::audit::or_dash;
use crate::terminal::prompt::Confirmation;
use crate::terminal::table::Table;

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List your personal tokens.
    List,
    /// Create a personal token and print its secret. Needs a login with a password or a browser.
    Create {
        /// What the token is for, such as laptop.
        description: String,
        /// Limit the token to these actions, as in 'team/**:pull'. Repeatable.
        #[arg(long = "grant", value_name = "PATTERN:ACTIONS", value_parser = grant)]
        grants: Vec<RobotGrant>,
        /// Lifetime, such as 7d [default: 90d, or the longest allowed].
        #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
        expires: Option<Duration>,
    },
    /// Revoke one of your personal tokens.
    Delete {
        /// Token ID, as in `token list`.
        id: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let node = options.connect().await?;
    let name = node.identity().await?.user;
    if name.is_empty() {
        return Err(CliError::refused(
            "personal tokens belong to a user; run `roadstead login` first",
        ));
    }
    match command {
        Command::List => {
            let mut client = UsersClient::new(node.channel.clone());
            let user = client.get_user(GetUserRequest { name }).await;
            let tokens = node.reply(user)?.tokens;
            let document = json!({ "tokens": documents(&tokens) });
            print_either(options.output, &document, &table(&tokens))
        }
        Command::Create {
            description,
            grants,
            expires,
        } => {
            let request = CreateTokenRequest {
                description,
                lifetime_ms: expires.map(milliseconds),
                limits: grants,
            };
            let mut client = CredentialsClient::new(node.channel.clone());
            let secret = node.reply(client.create_token(request).await)?.secret;
            let mut fields = Table::of_fields();
            fields.field("username", "token");
            fields.field("secret", &secret);
            print_either(
                options.output,
                &json!({ "username": "token", "secret": secret }),
                &format!("{fields}\nStore the secret now; it cannot be shown again."),
            )
        }
        Command::Delete { id, confirmation } => {
            revoke(&node, options.output, name, id, confirmation).await
        }
    }
}

/// Revokes one token of a user.
pub(crate) async fn revoke(
    node: &Node,
    output: Output,
    name: String,
    id: String,
    confirmation: Confirmation,
) -> Result<(), CliError> {
    let question = format!("Revoke the personal token {id} of {name}?");
    confirmation.ask(&question).await?;
    let document = json!({ "name": name, "token_id": id, "is_revoked": true });
    let text = format!("personal token {id} of {name} revoked");
    let request = RevokeUserCredentialsRequest {
        name,
        token_id: Some(id),
        only_this_name: true,
    };
    let mut client = UsersClient::new(node.channel.clone());
    node.reply(client.revoke_user_credentials(request).await)?;
    print_either(output, &document, &text)
}

pub(crate) fn documents(tokens: &[PersonalToken]) -> Value {
    json!(tokens)
}

pub(crate) fn table(tokens: &[PersonalToken]) -> String {
    Table::of(tokens)
        .left("TOKEN", |it| &it.id)
        .left("CREATED", |it| time(it.created_at_unix_ms))
        .left("EXPIRES", |it| {
            time(it.expires_at_unix_ms) + if it.is_expired { " (expired)" } else { "" }
        })
        .left("LAST USED", |it| time(it.last_used_unix_ms))
        .left("LIMITS", |it| or_dash(&it.limits.join(" ")))
        .left("DESCRIPTION", |it| &it.description)
        .to_string()
}
