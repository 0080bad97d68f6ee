//! `roadstead robot`: manages robot accounts.

use std::time::Duration;

use clap::{Args, Subcommand};
use roadstead_auth::accounts::robots::parse_grant;
use roadstead_cluster::milliseconds;
use roadstead_config::ROBOT_PREFIX;
use roadstead_projects::accounts::expiry::overlap_warning;
use roadstead_projects::accounts::robots::account_name;
use roadstead_proto::rpc::admin::credentials_client::CredentialsClient;
use roadstead_proto::rpc::admin::robots_client::RobotsClient;
use roadstead_proto::rpc::admin::{
    CreateRobotRequest, ListRobotsRequest, OverlapRobotSecretRequest, RenewRequest, Renewal, Robot,
    RobotCredential, RobotGrant, RotateRobotRequest,
};
use serde_json::json;

use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, Output, print_either};
use crate::format::time;
use crate::operations::audit::or_dash;
use crate::print_warning;
use crate::terminal::prompt;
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
    /// Create a robot account and print its secret.
    Create {
        /// Account name. The user name is robot+NAME.
        name: String,
        /// Allow actions in repositories, as in 'team/**:pull,push'. Repeatable.
        #[arg(long = "grant", value_name = "PATTERN:ACTIONS", required = true, value_parser = grant)]
        grants: Vec<RobotGrant>,
        /// Lifetime, such as 12h or 30d, or `never` [default: 90d].
        #[arg(long, value_name = "DURATION", value_parser = lifetime_ms)]
        expires: Option<u64>,
        /// Purpose of the account.
        #[arg(long)]
        description: Option<String>,
    },
    /// List robot accounts.
    List,
    /// Show a robot's grants, expiry and last use.
    Show {
        /// Account name.
        name: String,
    },
    /// Replace a robot's secret and invalidate its tokens.
    Rotate {
        /// Account name.
        name: String,
        /// New lifetime from now, or `never`. By default the expiry time is unchanged.
        #[arg(long, value_name = "DURATION", value_parser = lifetime_ms)]
        expires: Option<u64>,
        /// Keep the previous secret valid for this long, such as 24h. `robot list` shows whether it is
        /// still used.
        #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
        overlap: Option<Duration>,
        /// Do not ask for confirmation on a terminal before ending the overlap of an earlier rotation.
        #[arg(long, short)]
        yes: bool,
    },
    /// Give a robot a new lifetime, and keep its secret.
    Renew {
        /// Account name.
        name: String,
        /// New lifetime from now, or `never` [default: 90d].
        #[arg(long, value_name = "DURATION", value_parser = lifetime_ms)]
        expires: Option<u64>,
    },
}

pub(crate) fn grant(text: &str) -> Result<RobotGrant, String> {
    let (repository, actions) = text
        .rsplit_once(':')
        .ok_or("expected PATTERN:ACTIONS, as in 'team/**:pull,push'")?;
    let actions: Vec<_> = actions.split(',').map(|it| it.trim().to_owned()).collect();
    parse_grant(repository, &actions)?;
    Ok(RobotGrant {
        repository: repository.to_owned(),
        actions,
    })
}

pub(crate) fn lifetime_ms(text: &str) -> Result<u64, &'static str> {
    match humantime::parse_duration(text).map(milliseconds) {
        Ok(lifetime @ 1..) => Ok(lifetime),
        _ if text == "never" => Ok(0),
        _ => Err("expected a positive duration such as 12h or 30d, or `never`"),
    }
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let node = options.connect().await?;
    let mut client = RobotsClient::new(node.channel.clone());
    match command {
        Command::Create {
            name,
            grants,
            expires,
            description,
        } => {
            let request = CreateRobotRequest {
                name,
                description: description.unwrap_or_default(),
                grants,
                lifetime_ms: expires,
            };
            let response = node.reply(client.create_robot(request).await)?;
            print_credential(options.output, &response)
        }
        Command::List => {
            let robots = list(&node).await?;
            print_either(
                options.output,
                &json!({ "robots": robots }),
                &render(&robots),
            )
        }
        Command::Show { name } => {
            let mut robots = list(&node).await?;
            let suffix = format!("+{name}");
            let similar = robots.iter().find(|robot| robot.name.ends_with(&suffix));
            let advice = similar.map_or("see `roadstead robot list`".to_owned(), |robot| {
                format!("did you mean {}?", robot.name)
            });
            robots.retain(|robot| robot.name == account_name(&name));
            let missing = format!("robot account {name} not found; {advice}");
            let robot = robots.first().ok_or_else(|| CliError::not_found(missing))?;
            print_either(options.output, &json!(robot), &render(&robots))
        }
        Command::Rotate {
            name,
            expires,
            overlap,
            yes,
        } => {
            warn_of_overlap(&node, &name, yes).await?;
            let rotation = RotateRobotRequest {
                name,
                lifetime_ms: expires,
            };
            let response = match overlap.map(milliseconds) {
                None => client.rotate_robot(rotation).await,
                Some(overlap_ms) => {
                    CredentialsClient::new(node.channel.clone())
                        .overlap_robot_secret(OverlapRobotSecretRequest {
                            rotation: Some(rotation),
                            overlap_ms,
                        })
                        .await
                }
            };
            print_credential(options.output, &node.reply(response)?)
        }
        Command::Renew { name, expires } => {
            print_renewal(options.output, renew(&node, name, expires).await?)
        }
    }
}

pub(crate) async fn renew(
    node: &Node,
    name: String,
    lifetime_ms: Option<u64>,
) -> Result<Renewal, CliError> {
    let mut client = CredentialsClient::new(node.channel.clone());
    node.reply(client.renew_robot(RenewRequest { name, lifetime_ms }).await)
}

/// Warns before a rotation ends the overlap of an earlier one, and asks on a terminal.
async fn warn_of_overlap(node: &Node, name: &str, is_confirmed: bool) -> Result<(), CliError> {
    // The rotation itself explains why the caller cannot see a robot.
    let robots = list(node).await.unwrap_or_default();
    let robot = robots.iter().find(|robot| robot.name == account_name(name));
    let Some(warning) = robot.and_then(overlap_warning) else {
        return Ok(());
    };
    crate::print_warning(&warning);
    prompt::require(is_confirmed || !prompt::is_interactive(), "Rotate again?")
}

pub(crate) async fn list(node: &Node) -> Result<Vec<Robot>, CliError> {
    let mut client = RobotsClient::new(node.channel.clone());
    let mut robots: Vec<Robot> = Vec::new();
    loop {
        let last = robots
            .last()
            .map(|robot| robot.name.clone())
            .unwrap_or_default();
        let page = client
            .list_robots(ListRobotsRequest { last, limit: 0 })
            .await;
        let page = node.reply(page)?;
        robots.extend(page.robots);
        if !page.has_more {
            return Ok(robots);
        }
    }
}

pub(crate) fn expiry(unix_ms: u64) -> String {
    if unix_ms == 0 {
        "never".to_owned()
    } else {
        time(unix_ms)
    }
}

pub(crate) fn print_renewal(
    output: Output,
    Renewal { expires_at_unix_ms }: Renewal,
) -> Result<(), CliError> {
    print_either(
        output,
        &json!({ "expires_at_unix_ms": expires_at_unix_ms }),
        &format!(
            "renewed with the same secret; expires: {}",
            expiry(expires_at_unix_ms)
        ),
    )
}

fn print_credential(output: Output, credential: &RobotCredential) -> Result<(), CliError> {
    if !credential.warning.is_empty() {
        print_warning(&credential.warning);
    }
    let mut table = Table::of_fields();
    table.field("username", &credential.username);
    table.field("secret", &credential.secret);
    table.field("expires", expiry(credential.expires_at_unix_ms));
    let document = json!({
        "username": credential.username,
        "secret": credential.secret,
        "expires_at_unix_ms": credential.expires_at_unix_ms,
    });
    print_either(
        output,
        &document,
        &format!("{table}\nStore the secret now; it cannot be shown again."),
    )
}

/// Returns a table of the robots, and notes on their secrets.
fn render(robots: &[Robot]) -> String {
    let grant = |it: &RobotGrant| format!("{}:{}", it.repository, it.actions.join(","));
    let table = Table::of(robots)
        .left("NAME", |it| &it.name)
        .left("LOGS IN AS", |it| format!("{ROBOT_PREFIX}{}", it.name))
        .left("GRANTS", |it| {
            Vec::from_iter(it.grants.iter().map(grant)).join(" ")
        })
        .left("EXPIRES", expiry_with_notes)
        .left("LAST USED", |it| time(it.last_used_unix_ms))
        .left("CREATOR", |it| or_dash(&it.created_by))
        .left("DESCRIPTION", |it| &it.description);
    let mut notes = String::new();
    for robot in robots {
        if robot.previous_expires_at_unix_ms > 0 {
            let used = match robot.previous_last_used_unix_ms {
                0 => "has not been used since the rotation".to_owned(),
                at => format!("was last used at about {}", time(at)),
            };
            notes += &format!(
                "\nThe previous secret of {} works until {}, and {used}.",
                robot.name,
                time(robot.previous_expires_at_unix_ms)
            );
        }
        if !robot.login.is_empty() {
            notes += &format!("\n{} also logs in as {}.", robot.name, robot.login);
        }
    }
    format!("{table}{notes}")
}

fn expiry_with_notes(robot: &Robot) -> String {
    let note = match (robot.is_disabled, robot.is_expired) {
        (true, _) => " (disabled)",
        (false, true) => " (expired)",
        (false, false) => "",
    };
    let origin = match robot.is_imported {
        true => " (imported secret)",
        false => "",
    };
    expiry(robot.expires_at_unix_ms) + note + origin
}
