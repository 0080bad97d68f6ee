//! `roadstead user`: lists users, and manages their sessions, personal tokens and passwords.

use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use console::Term;
use futures::{StreamExt, TryStreamExt, stream};
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::metadata::accounts::pushes::WORKLOAD_PREFIX;
use roadstead_cluster::milliseconds;
use roadstead_config::sign_in::Namespace;
use roadstead_config::text::secret_line;
use roadstead_proto::rpc::admin::credentials_client::CredentialsClient;
use roadstead_proto::rpc::admin::users_client::UsersClient;
use roadstead_proto::rpc::admin::{
    ChangePasswordRequest, ForgetUserRequest, GetUserRequest, ListUsersRequest, RenewRequest,
    RevokeUserCredentialsRequest, Robot, User,
};
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::resources::resource::Spec;
use serde_json::{Value, json};
use tonic::Code;

use super::{robots, tokens};
use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, Output, print_either};
use crate::format::time;
use crate::limits::CALLS_CONCURRENT;
use crate::terminal::prompt::Confirmation;
use crate::terminal::table::{Table, left};

const OMITTED: &str =
    "Local users who have never signed in are omitted; `roadstead user list --all` includes them.";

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
    /// List the users who have signed in.
    List {
        /// Also list the local users who have never signed in.
        #[arg(long)]
        all: bool,
    },
    /// Show a user's groups, roles and personal tokens.
    Show {
        /// User name, such as alice or oidc:alice@example.com.
        name: String,
    },
    /// Revoke a user's sessions and personal tokens, and list the robots that the user created.
    Revoke {
        /// User name.
        #[arg(required_unless_present_any = ["all", "prefix"])]
        name: Option<String>,
        /// Revoke the credentials of every user.
        #[arg(long, conflicts_with_all = ["name", "token", "prefix"])]
        all: bool,
        /// Revoke the credentials of every user whose name starts with this, such as oidc:.
        #[arg(long, conflicts_with_all = ["name", "token"], value_parser = NonEmptyStringValueParser::new())]
        prefix: Option<String>,
        /// Revoke only this personal token.
        #[arg(long, value_name = "ID")]
        token: Option<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Revoke a user's credentials and free the name for another OpenID Connect account.
    Forget {
        /// User name.
        name: String,
        /// Free the name even if it has roles. The next account that signs in with it gets them.
        #[arg(long)]
        keep_roles: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Give one of your personal tokens a new lifetime, and keep its secret.
    Renew {
        /// Token ID, as in `token list`.
        token: String,
        /// New lifetime from now [default: 90d, or the longest allowed].
        #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
        expires: Option<Duration>,
    },
    /// Change your own password. Without a terminal, reads the current and the new one from two lines of
    /// standard input.
    Password,
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let node = options.connect().await?;
    let mut client = UsersClient::new(node.channel.clone());
    let failed = |status| node.failed(&status);
    match command {
        Command::List { all: false } => print_users(options.output, &list(&node).await?, OMITTED),
        Command::List { all: true } => print_users(options.output, &list_all(&node).await?, ""),
        Command::Renew { token, expires } => {
            let request = RenewRequest {
                name: token,
                lifetime_ms: expires.map(milliseconds),
            };
            let renewed = CredentialsClient::new(node.channel.clone())
                .renew_token(request)
                .await;
            robots::print_renewal(options.output, renewed.map_err(failed)?.into_inner())
        }
        Command::Password => {
            // Waiting for input must not block the connection's keepalive.
            let request = spawn_blocking(read_passwords)
                .await
                .map_err(|error| CliError::general(error.to_string()))??;
            CredentialsClient::new(node.channel.clone())
                .change_password(request)
                .await
                .map_err(failed)?;
            print_either(
                options.output,
                &json!({ "is_changed": true }),
                "password changed; your sessions have ended, so log in again",
            )
        }
        Command::Show { name } => {
            let user = client.get_user(GetUserRequest { name }).await;
            print_user(options.output, user.map_err(failed)?.get_ref())
        }
        Command::Revoke {
            name: Some(name),
            token: Some(id),
            confirmation,
            ..
        } => tokens::revoke(&node, options.output, name, id, confirmation).await,
        Command::Revoke {
            name: Some(name),
            confirmation,
            ..
        } => {
            let question = format!("Revoke all sessions and personal tokens of {name}?");
            confirmation.ask(&question).await?;
            let request = RevokeUserCredentialsRequest {
                name: name.clone(),
                token_id: None,
                only_this_name: false,
            };
            // Callers who revoke themselves cannot list anything afterwards.
            let earlier = robots_of_user(&node, &name).await;
            let revoked = client.revoke_user_credentials(request).await;
            let robots = robots_of_user(&node, &name).await.or(earlier)?;
            match revoked {
                // A password alone can create robots, without a sign-in and so without an account.
                Err(status) if status.code() != Code::NotFound || !robots.has_own => {
                    return Err(failed(status));
                }
                _ => {}
            }
            let document = json!({ "name": name, "token_id": null, "is_revoked": true });
            let text = match name.starts_with(WORKLOAD_PREFIX) {
                true => format!("the ID tokens of {name} can finish no push after their expiry"),
                false => format!("all sessions and personal tokens of {name} revoked"),
            };
            print_with_robots(options.output, document, text, &robots)
        }
        Command::Revoke {
            prefix,
            confirmation,
            ..
        } => {
            let users = match &prefix {
                Some(prefix) => format!("every user whose name starts with {prefix}"),
                None => "every user".to_owned(),
            };
            let question = format!("Revoke all sessions and personal tokens of {users}?");
            confirmation.ask(&question).await?;
            revoke_many(&node, options.output, &prefix.unwrap_or_default()).await
        }
        Command::Forget {
            name,
            keep_roles,
            confirmation,
        } => {
            let question = format!("Revoke the credentials of {name}, and free the name?");
            confirmation.ask(&question).await?;
            let request = ForgetUserRequest {
                name: name.clone(),
                keep_roles,
            };
            let earlier = robots_of_user(&node, &name).await;
            client.forget_user(request).await.map_err(failed)?;
            let robots = robots_of_user(&node, &name).await.or(earlier)?;
            let document = json!({ "name": name, "is_forgotten": true });
            print_with_robots(
                options.output,
                document,
                format!("user {name} forgotten"),
                &robots,
            )
        }
    }
}

fn read_passwords() -> Result<ChangePasswordRequest, CliError> {
    let is_interactive = crate::terminal::prompt::is_interactive();
    let read = |prompt: &str| {
        let line = if is_interactive {
            let terminal = Term::stderr();
            terminal
                .write_str(prompt)
                .and_then(|()| terminal.read_secure_line())
        } else {
            std::io::stdin().lines().next().unwrap_or(Ok(String::new()))
        };
        line.map(|it| secret_line(&it).to_owned())
            .map_err(|error| CliError::general(format!("cannot read the password: {error}")))
    };
    let request = ChangePasswordRequest {
        current: read("Current password: ")?,
        password: read("New password: ")?,
    };
    if is_interactive && read("New password again: ")? != request.password {
        return Err(CliError::usage(
            "the new passwords differ; nothing was changed",
        ));
    }
    Ok(request)
}

async fn list(node: &Node) -> Result<Vec<User>, CliError> {
    let mut client = UsersClient::new(node.channel.clone());
    let mut users: Vec<User> = Vec::new();
    loop {
        let last = users
            .last()
            .map(|user| user.name.clone())
            .unwrap_or_default();
        let page = client.list_users(ListUsersRequest { last, limit: 0 }).await;
        let page = page.map_err(|status| node.failed(&status))?.into_inner();
        users.extend(page.users);
        if !page.has_more {
            return Ok(users);
        }
    }
}

/// Adds the users of resources and of the htpasswd file who have never signed in.
async fn list_all(node: &Node) -> Result<Vec<User>, CliError> {
    let mut users = list(node).await?;
    let local = node.list_resources(Kind::User, "").await?;
    users.extend(local.iter().map(|entry| {
        let spec = entry.resource.as_ref().and_then(|it| it.spec.as_ref());
        User {
            name: entry.name().to_owned(),
            is_disabled: matches!(spec, Some(Spec::User(user)) if user.is_disabled),
            ..User::default()
        }
    }));
    // The sort is stable, so an account stays and its empty duplicate goes.
    users.sort_by(|one, other| one.name.cmp(&other.name));
    users.dedup_by(|one, other| one.name == other.name);
    Ok(users)
}

/// Workloads have no accounts to list. A name that ends with a colon stands for all that begin with it.
async fn revoke_workloads(node: &Node, prefix: &str) -> Result<(), CliError> {
    let name = match prefix.rfind(':') {
        Some(end) if prefix.starts_with(WORKLOAD_PREFIX) => &prefix[..=end],
        _ if WORKLOAD_PREFIX.starts_with(prefix) => WORKLOAD_PREFIX,
        _ => return Ok(()),
    };
    let request = RevokeUserCredentialsRequest {
        name: name.to_owned(),
        token_id: None,
        only_this_name: true,
    };
    let mut client = UsersClient::new(node.channel.clone());
    let revoked = client.revoke_user_credentials(request).await;
    node.reply(revoked).map(drop)
}

/// Revokes the credentials of each user separately, so it can be repeated after an interruption.
async fn revoke_many(node: &Node, output: Output, prefix: &str) -> Result<(), CliError> {
    let prefix = &Namespace::canonical(prefix);
    revoke_workloads(node, prefix).await?;
    // A site does not know the sessions at the other site of its pair.
    let is_paired = Box::pin(crate::exchange::site::is_paired(node)).await?;
    let mut users = list(node).await?;
    users.retain(|user| {
        user.name.starts_with(prefix) && (is_paired || user.sessions > 0 || !user.tokens.is_empty())
    });
    let names = Vec::from_iter(users.into_iter().map(|user| user.name));
    let caller = node.identity().await.unwrap_or_default().user;
    let others = stream::iter(names.iter().filter(|name| **name != caller)).map(Ok);
    let revoked = others.try_for_each_concurrent(CALLS_CONCURRENT, |name| revoke_name(node, name));
    revoked.await?;
    let robots = robots_of(node, |user| user.starts_with(prefix)).await?;
    let mut text = format!(
        "users whose sessions and personal tokens were revoked: {}",
        names.len()
    );
    // The caller comes last, because no further call would be accepted.
    if names.contains(&caller) {
        revoke_name(node, &caller).await?;
        text += "\nyou are one of them, so log in again";
    }
    print_with_robots(
        output,
        json!({ "names": names, "is_revoked": true }),
        text,
        &robots,
    )
}

async fn revoke_name(node: &Node, name: &str) -> Result<(), CliError> {
    let mut client = UsersClient::new(node.channel.clone());
    let request = RevokeUserCredentialsRequest {
        name: name.to_owned(),
        token_id: None,
        only_this_name: true,
    };
    match client.revoke_user_credentials(request).await {
        Err(status) if status.code() != Code::NotFound => Err(node.failed(&status)),
        _ => Ok(()),
    }
}

/// The robots whose secrets some users may know.
struct KnownRobots {
    names: Vec<String>,
    /// Whether the users created or last rotated one of them.
    has_own: bool,
}

async fn robots_of_user(node: &Node, name: &str) -> Result<KnownRobots, CliError> {
    robots_of(node, |user| user == Namespace::canonical(name)).await
}

/// Returns the robots that a matching user created or last rotated. It includes those whose previous
/// secret is valid, because nothing records who received that one.
async fn robots_of(node: &Node, matches: impl Fn(&str) -> bool) -> Result<KnownRobots, CliError> {
    let matches = |user: &str| !user.is_empty() && matches(user);
    let is_own = |robot: &Robot| matches(&robot.created_by) || matches(&robot.rotated_by);
    let mut robots = robots::list(node).await?;
    robots.retain(|robot| is_own(robot) || robot.previous_expires_at_unix_ms > 0);
    Ok(KnownRobots {
        has_own: robots.iter().any(is_own),
        names: robots.into_iter().map(|robot| robot.name).collect(),
    })
}

fn print_with_robots(
    output: Output,
    mut document: Value,
    mut text: String,
    robots: &KnownRobots,
) -> Result<(), CliError> {
    document["robots"] = json!(robots.names);
    if !robots.names.is_empty() {
        text += &format!(
            "\nrobot accounts whose secrets they may know are not affected: {}\n\
             use `roadstead robot rotate` or `roadstead robot delete` for each",
            robots.names.join(", ")
        );
    }
    print_either(output, &document, &text)
}

fn document(user: &User) -> Value {
    json!({
        "name": user.name,
        "groups": user.groups,
        "is_disabled": user.is_disabled,
        "paused_because": Some(&user.paused_because).filter(|reason| !reason.is_empty()),
        "signed_in_at_unix_ms": user.signed_in_at_unix_ms,
        "sessions": user.sessions,
        "tokens": tokens::documents(&user.tokens),
    })
}

fn print_users(output: Output, users: &[User], note: &str) -> Result<(), CliError> {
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
    let mut text = format!("{table}\n");
    let disabled = users.iter().filter(|user| user.is_disabled);
    let disabled = Vec::from_iter(disabled.map(|user| user.name.as_str()));
    if !disabled.is_empty() {
        text += &format!("Disabled: {}\n", disabled.join(", "));
    }
    let paused = users.iter().filter(|user| !user.paused_because.is_empty());
    let paused = Vec::from_iter(paused.map(|user| user.name.as_str()));
    if !paused.is_empty() {
        text += &format!("Paused: {}\n", paused.join(", "));
    }
    text += note;
    print_either(output, &json!({ "users": documents }), &text)
}

fn print_user(output: Output, user: &User) -> Result<(), CliError> {
    let mut facts = Table::of_fields();
    facts.field("name", &user.name);
    facts.field("groups", user.groups.join(", "));
    if !user.named_in.is_empty() {
        facts.field("named in", &user.named_in);
    }
    if user.is_disabled {
        facts.field("state", "disabled");
    }
    if !user.paused_because.is_empty() {
        facts.field("state", format!("paused, because {}", user.paused_because));
    }
    facts.field("last sign-in", time(user.signed_in_at_unix_ms));
    facts.field("sessions", user.sessions.to_string());
    let tokens = tokens::table(&user.tokens);
    print_either(output, &document(user), &format!("{facts}\n\n{tokens}"))
}
