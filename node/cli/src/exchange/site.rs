//! `roadstead site`: a pair of sites.

mod check;
mod pair;

use clap::{Args, Subcommand};
use roadstead_cluster::unix_ms;
use roadstead_proto::rpc::sites::sites_client::SitesClient;
use roadstead_proto::rpc::sites::{
    GetSiteStatusRequest, PromoteSiteRequest, SiteStatus, UnpairSiteRequest,
};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tonic::Code;

use crate::connection::remote::{
    Channel, CliError, EXIT_CODES, Node, Options, Output, print_either,
};
use crate::format::age;
use crate::limits::{SITE_PATIENCE, SITE_POLL_INTERVAL};
use crate::terminal::prompt::Confirmation;
use crate::terminal::table::Table;
use crate::{print_note, print_warning};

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
    /// Pair this site with another, which takes its accounts. Images flow both ways.
    ///
    /// Needs an administrator's login at both sites. Run it again to replace the pair's secrets, or
    /// after the other site was rebuilt.
    Pair(Box<pair::Arguments>),
    /// Show which site is the primary, how current the other is, and what differs.
    Status {
        /// Prove that the follower can take over. Run it at the primary. Exits with status 8 if it
        /// cannot, and with 1 if something could not be examined.
        #[arg(long)]
        check: bool,
    },
    /// Make this site the primary, once both sites have each other's changes.
    Promote {
        /// Do not wait for the other site. Its last changes may be lost, except for revocations.
        #[arg(long)]
        force: bool,
    },
    /// End the pair, and delete its rules. Both sites keep their images and accounts.
    Unpair {
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let (node, output) = (options.connect().await?, options.output);
    match command {
        Command::Pair(arguments) => Box::pin(pair::run(node, &options, *arguments)).await,
        Command::Status { check: true } => Box::pin(check::run(&node, output)).await,
        Command::Status { check: false } => {
            let status = status(&node).await?;
            print_either(output, &document(&status), &describe(&status))
        }
        Command::Promote { force } => promote(&node, output, force).await,
        Command::Unpair { confirmation } => {
            confirmation.ask("End the pair?").await?;
            let ended = node.reply(client(&node).unpair_site(UnpairSiteRequest {}).await)?;
            let other = &ended.other_name;
            if !ended.error.is_empty() {
                let error = &ended.error;
                print_warning(&format!(
                    "{error}; run `roadstead site unpair` at {other} too"
                ));
            }
            let text = match other.as_str() {
                "" => "this site is not paired, and expects no exports".to_owned(),
                other => format!("ended the pair with {other}"),
            };
            print_either(
                output,
                &json!({ "other": other, "error": ended.error }),
                &text,
            )
        }
    }
}

fn client(node: &Node) -> SitesClient<Channel> {
    SitesClient::new(node.channel.clone())
}

async fn status(node: &Node) -> Result<SiteStatus, CliError> {
    node.reply(client(node).get_site_status(GetSiteStatusRequest {}).await)
}

/// Returns whether a node's site is paired.
pub(crate) async fn is_paired(node: &Node) -> Result<bool, CliError> {
    Ok(!status(node).await?.sites.is_empty())
}

/// Returns the status once the other site has the accounts up to a time, or has had its chance.
async fn settled(node: &Node, unix_ms: u64) -> Result<(SiteStatus, bool), CliError> {
    let deadline = Instant::now() + SITE_PATIENCE;
    loop {
        let status = status(node).await?;
        let other = status.sites.get(1);
        let is_current = other.is_some_and(|it| it.accounts_as_of_unix_ms >= unix_ms);
        if is_current || Instant::now() >= deadline {
            return Ok((status, is_current));
        }
        sleep(SITE_POLL_INTERVAL).await;
    }
}

/// An election at either site interrupts a promotion, so only an obstacle that lasts ends it.
async fn promote(node: &Node, output: Output, force: bool) -> Result<(), CliError> {
    let (mut comparison, mut deadline) = (0, None);
    loop {
        let request = PromoteSiteRequest { force, comparison };
        let error = match client(node).promote_site(request).await {
            Ok(response) if response.get_ref().term > 0 => {
                let response = response.into_inner();
                if !response.obstacle.is_empty() {
                    let obstacle = &response.obstacle;
                    print_warning(&format!("{obstacle}; this site may lack its last changes"));
                }
                let text = format!(
                    "this site is the primary, under term {}; point the registry's name at it",
                    response.term
                );
                let document = json!({ "term": response.term, "obstacle": response.obstacle });
                return print_either(output, &document, &text);
            }
            Ok(response) if response.get_ref().obstacle.is_empty() => {
                comparison = response.get_ref().comparison;
                print_note(&format!("waiting for {}", response.get_ref().waiting));
                continue;
            }
            Ok(response) => CliError::refused(format!(
                "{}; resolve that, or add --force to promote this site as it is",
                response.get_ref().obstacle
            )),
            Err(status) => match node.failed(&status) {
                error if error.is_unreachable() || status.code() == Code::Unavailable => error,
                error => return Err(error),
            },
        };
        if Instant::now() >= *deadline.get_or_insert(Instant::now() + SITE_PATIENCE) {
            return Err(error);
        }
        comparison = 0;
        sleep(SITE_POLL_INTERVAL).await;
    }
}

fn document(status: &SiteStatus) -> Value {
    json!({
        "sites": status.sites,
        "rule": status.rule,
        "heard_at_unix_ms": status.heard_at_unix_ms,
        "problems": status.problems,
        "notes": status.notes,
    })
}

fn describe(status: &SiteStatus) -> String {
    if status.sites.is_empty() {
        return "this site is not paired; see `roadstead site pair --help`".to_owned();
    }
    let as_of = |then: u64, otherwise: &str| match then {
        0 => otherwise.to_owned(),
        then => age(unix_ms().saturating_sub(then)),
    };
    let table = Table::of(&status.sites)
        .left("SITE", |it| &it.name)
        .left("ROLE", |it| &it.role)
        .right("TERM", |it| it.term)
        .left("IMAGES AS OF", |it| {
            as_of(it.images_as_of_unix_ms, "copying")
        })
        .left("ACCOUNTS AS OF", |it| {
            let otherwise = if it.role == "primary" { "-" } else { "unknown" };
            as_of(it.accounts_as_of_unix_ms, otherwise)
        });
    let mut text = table.to_string().trim_end().to_owned();
    for (label, lines) in [("problem", &status.problems), ("note", &status.notes)] {
        text.extend(lines.iter().map(|line| format!("\n{label}: {line}")));
    }
    text
}
