//! `roadstead cluster`: shows cluster status and manages members, backups and certificates.

mod backup;
pub(crate) mod certs;
mod marker;
mod restore;
mod review;
mod secret;
pub(crate) mod status;
mod stop;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use roadstead_base::conditions::members::name_of;
use roadstead_base::conditions::tolerance::objection;
use roadstead_cluster::conditions::node_name;
use roadstead_proto::rpc::admin::{
    AddNodeRequest, ClusterStatus, DrainNodeRequest, HashStateRequest, PromoteNodeRequest,
    RaiseFeatureLevelRequest, RemoveNodeRequest, SetLogLevelRequest, TakeSnapshotRequest,
    TransferLeadershipRequest,
};
use roadstead_proto::rpc::peer::InviteRequest;
use roadstead_proto::rpc::peer::peer_client::PeerClient;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::connection::remote;
use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, Output, print_either};
use crate::limits::{DRAIN_FAILED_POLLS, DRAIN_POLL_INTERVAL, DRAIN_TIMEOUT};
use crate::terminal::{progress, prompt};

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
    #[command(flatten)]
    Online(Online),
    /// Check that the cluster keeps its quorum if a node stops.
    #[command(after_help = stop::HELP)]
    OkToStop(stop::Arguments),
    /// Restore the metadata from a backup file or the object store (offline).
    Restore(restore::Arguments),
    /// Write the object store's marker again after it was lost or corrupted (offline).
    RepairMarker(marker::Arguments),
    /// Generate a CA and certificates for nodes and operators (offline).
    Certs(certs::Arguments),
    /// Store a peer certificate, scanner secret or password in a Kubernetes Secret unless it exists (runs in a pod).
    CreateSecret(secret::Arguments),
}

/// Commands that contact a running node.
#[derive(Debug, Subcommand)]
enum Online {
    /// Show the members, the leader and replication lag.
    #[command(after_help = EXIT_CODES)]
    Status {
        /// Refresh at this interval until interrupted.
        #[arg(
            long,
            value_name = "SECONDS",
            num_args = 0..=1,
            default_missing_value = "2",
            value_parser = clap::value_parser!(u64).range(1..=3_600)
        )]
        watch: Option<u64>,
    },
    /// Add a new node that is waiting for a cluster.
    #[command(after_help = EXIT_CODES)]
    Add {
        /// The new node's `cluster.advertise` address.
        #[arg(value_name = "HOST:PORT")]
        node: String,
    },
    /// Tell the new node whose peer address is --address to join a cluster.
    #[command(after_help = EXIT_CODES)]
    Join {
        /// The `cluster.advertise` address of an existing member.
        node: String,
    },
    /// Remove a running or failed node permanently.
    #[command(after_help = EXIT_CODES)]
    Remove {
        /// Node ID or address.
        node: String,
        /// Do not ask for confirmation on a terminal.
        #[arg(long)]
        yes: bool,
    },
    /// Promote a caught-up learner to voter. Joining nodes are promoted automatically.
    #[command(after_help = EXIT_CODES)]
    Promote {
        /// Node ID or address.
        node: String,
    },
    /// Transfer leadership to another node.
    #[command(after_help = EXIT_CODES)]
    Transfer {
        /// Node ID or address. Defaults to the most up-to-date voter.
        node: Option<String>,
    },
    /// Stop a node gracefully and wait for it to exit.
    #[command(after_help = EXIT_CODES)]
    Drain {
        /// Node ID or address.
        node: String,
        /// Return without waiting for the node to stop.
        #[arg(long)]
        no_wait: bool,
        /// Do not ask for confirmation on a terminal if the cluster would lose its quorum.
        #[arg(long)]
        yes: bool,
    },
    /// Take a Raft snapshot on the node and compact its log.
    #[command(after_help = EXIT_CODES)]
    Snapshot,
    /// Raise the feature level after upgrading every node. This cannot be undone.
    #[command(after_help = EXIT_CODES)]
    RaiseFeatureLevel {
        /// New feature level.
        level: u64,
    },
    /// Change the node's log filter until it restarts.
    #[command(after_help = EXIT_CODES)]
    LogLevel {
        /// Filter in RUST_LOG syntax, such as `debug` or `info,roadstead_cluster=debug`.
        filter: String,
    },
    /// Back up the metadata to a file. The layers stay in the store.
    #[command(after_help = EXIT_CODES)]
    Backup {
        /// Output file. An earlier backup of that name is replaced atomically.
        file: PathBuf,
        /// Read the data directory of the stopped node with this configuration file. Use this after
        /// losing quorum.
        #[arg(long)]
        config: Option<PathBuf>,
    },
    /// List the access and the images that a restore has brought back and withholds.
    #[command(after_help = EXIT_CODES)]
    ReviewRestore {
        /// Put everything on the list into effect, unless it has been changed since.
        #[arg(long)]
        accept: bool,
    },
    /// Print a hash of the node's applied metadata, to compare replicas.
    #[command(after_help = EXIT_CODES)]
    Hash,
}

impl Online {
    fn needs_quorum(&self) -> bool {
        matches!(
            self,
            Self::Add { .. }
                | Self::Remove { .. }
                | Self::Promote { .. }
                | Self::Transfer { .. }
                | Self::RaiseFeatureLevel { .. }
                | Self::Backup { .. }
        )
    }
}

/// Runs an offline command locally, or sends the command to a node.
pub(crate) fn run(arguments: Arguments) -> ExitCode {
    let Arguments { options, command } = arguments;
    match command {
        Command::OkToStop(arguments) => remote::run(stop::run(options, arguments)),
        Command::Certs(arguments) => remote::exit_code(certs::run(&arguments)),
        Command::CreateSecret(arguments) => remote::run(secret::run(options.output, arguments)),
        Command::Restore(arguments) => remote::exit_code(restore::run(options.output, &arguments)),
        Command::RepairMarker(arguments) => {
            remote::exit_code(marker::run(options.output, &arguments))
        }
        Command::Online(Online::Backup {
            file,
            config: Some(config),
        }) => remote::exit_code(backup::salvage(options.output, &file, config)),
        Command::Online(command) => remote::run(run_online(options, command)),
    }
}

async fn run_online(options: Options, command: Online) -> Result<(), CliError> {
    let mut node = options.connect().await?;
    let output = options.output;
    if command.needs_quorum() {
        status::require_quorum(&node.cluster_status().await?)?;
    }
    match command {
        Online::Backup { file, .. } => backup::back_up(node, output, &file).await,
        Online::ReviewRestore { accept } => review::run(&node, output, accept).await,
        Online::Status { watch: None } => status::show(&node.cluster_status().await?, output),
        Online::Status {
            watch: Some(seconds),
        } => watch(node, output, Duration::from_secs(seconds)).await,
        Online::Add { node: address } => {
            let request = AddNodeRequest {
                address: address.clone(),
            };
            let response = node.client.add_node(request).await;
            let id = node.reply(response)?.node;
            let text = format!("{} joined as a voter", node_name(id, &address));
            print_either(output, &json!({ "added": id }), &text)
        }
        Online::Join { node: join } => {
            let text =
                format!("the node is joining the cluster at {join}; see its log for progress");
            let document = json!({ "joins": join });
            let mut fresh = PeerClient::new(node.channel.clone());
            node.reply(fresh.invite(InviteRequest { join }).await)?;
            print_either(output, &document, &text)
        }
        Online::Remove { node: name, yes } => {
            let status = node.cluster_status().await?;
            let id = find(&status, &name)?;
            if let Some(member) = describe(&status, id) {
                let question = format!("Remove {member} permanently? It can only rejoin empty.");
                confirm(yes, &question)?;
            }
            let request = RemoveNodeRequest { node: id };
            let spinner = progress::spinner(output);
            spinner.set_message(format!("moving clients away from {}", name_of(&status, id)));
            let response = node.client.remove_node(request).await;
            spinner.finish_and_clear();
            node.reply(response)?;
            let text = format!(
                "{} removed; its address can be reused",
                name_of(&status, id)
            );
            print_either(output, &json!({ "removed": id }), &text)
        }
        Online::Promote { node: name } => {
            let status = node.cluster_status().await?;
            let id = find(&status, &name)?;
            let request = PromoteNodeRequest { node: id };
            let response = node.client.promote_node(request).await;
            node.reply(response)?;
            print_either(
                output,
                &json!({ "voter": id }),
                &format!("{} promoted to voter", name_of(&status, id)),
            )
        }
        Online::Transfer { node: name } => transfer(node, output, name).await,
        Online::Drain {
            node: name,
            no_wait,
            yes,
        } => drain(node, output, &name, no_wait, yes).await,
        Online::Snapshot => {
            let response = node.client.take_snapshot(TakeSnapshotRequest {}).await;
            let index = node.reply(response)?.index;
            let text = format!("snapshot saved at index {index}");
            print_either(output, &json!({ "index": index }), &text)
        }
        Online::RaiseFeatureLevel { level } => {
            let request = RaiseFeatureLevelRequest { level };
            let response = node.client.raise_feature_level(request).await;
            node.reply(response)?;
            let text = format!("the feature level is {level}");
            print_either(output, &json!({ "feature_level": level }), &text)
        }
        Online::LogLevel { filter } => {
            let text = format!("log filter set to {filter} until the node restarts");
            let document = json!({ "filter": filter });
            let request = SetLogLevelRequest { filter };
            let response = node.client.set_log_level(request).await;
            node.reply(response)?;
            print_either(output, &document, &text)
        }
        Online::Hash => {
            let response = node.client.hash_state(HashStateRequest {}).await;
            let found = node.reply(response)?;
            let text = format!("{} at index {}", found.hash, found.index);
            let document = json!({ "index": found.index, "hash": found.hash });
            print_either(output, &document, &text)
        }
    }
}

/// Resolves a member's ID or address to its ID.
///
/// An ID that matches no member is accepted, because it may belong to a partially removed node. The
/// node that handles the change validates it.
fn find(status: &ClusterStatus, name: &str) -> Result<u64, CliError> {
    let mut members = status.members.iter();
    if let Some(member) = members.find(|member| member.address == name) {
        return Ok(member.node);
    }
    name.parse().map_err(|_| unknown_member(name))
}

fn unknown_member(name: &str) -> CliError {
    CliError::usage(format!(
        "no member has the ID or address {name:?}; see `roadstead cluster status`"
    ))
}

/// Names a member in a question. Returns `None` if there is no such member.
fn describe(status: &ClusterStatus, id: u64) -> Option<String> {
    let is_member = status.members.iter().any(|member| member.node == id);
    is_member.then(|| name_of(status, id))
}

/// Asks an operator at a terminal. Scripts continue without `--yes`.
fn confirm(yes: bool, question: &str) -> Result<(), CliError> {
    prompt::require(yes || !prompt::is_interactive(), question)
}

async fn watch(node: Node, output: Output, every: Duration) -> Result<(), CliError> {
    loop {
        let status = node.cluster_status().await?;
        status::show_again(&status, output)?;
        sleep(every).await;
    }
}

async fn transfer(mut node: Node, output: Output, name: Option<String>) -> Result<(), CliError> {
    let status = node.cluster_status().await?;
    let id = match name {
        Some(name) => find(&status, &name)?,
        None => 0,
    };
    let request = TransferLeadershipRequest { node: id };
    let response = node.client.transfer_leadership(request).await;
    let leader = node.reply(response)?.leader;
    let text = format!("{} is the leader", name_of(&status, leader));
    print_either(output, &json!({ "leader": leader }), &text)
}

async fn drain(
    mut node: Node,
    output: Output,
    name: &str,
    no_wait: bool,
    yes: bool,
) -> Result<(), CliError> {
    let status = stop::fresh_status(&mut node).await;
    let status = status.map_err(|error| node.failed(&error))?;
    let id = find(&status, name)?;
    if let Some((member, objection)) = describe(&status, id).zip(objection(&status, id)) {
        let question = format!(
            "Stopping {member} is not safe: {}. Drain it?",
            objection.reason
        );
        confirm(yes, &question)?;
    }
    let (is_connected_node, mut failed_polls) = (status.answered_by == id, 0);
    let request = DrainNodeRequest { node: id };
    let response = node.client.drain_node(request).await;
    node.reply(response)?;
    if no_wait {
        let text = format!("{} is draining and will then stop", name_of(&status, id));
        return print_either(output, &json!({ "draining": id }), &text);
    }
    let spinner = progress::spinner(output);
    spinner.set_message(format!("draining {}", name_of(&status, id)));
    let deadline = Instant::now() + DRAIN_TIMEOUT;
    let ended = loop {
        match node.cluster_status().await {
            // The CLI is connected to the draining node, so a failed call means that it has
            // stopped.
            Err(_) if is_connected_node => break Ok(()),
            Err(failure) => break Err(failure),
            Ok(status) => {
                let member = status.members.iter().find(|member| member.node == id);
                let is_unreachable = member.is_none_or(|member| member.status.is_none());
                failed_polls = if is_unreachable { failed_polls + 1 } else { 0 };
            }
        }
        // Require consecutive failed polls, because a single response may be lost.
        if failed_polls >= DRAIN_FAILED_POLLS {
            break Ok(());
        }
        if Instant::now() >= deadline {
            let waited = format!(
                "{} did not stop within {DRAIN_TIMEOUT:?}; check its log",
                name_of(&status, id)
            );
            break Err(CliError::general(waited));
        }
        sleep(DRAIN_POLL_INTERVAL).await;
    };
    spinner.finish_and_clear();
    ended?;
    let text = format!("{} has stopped", name_of(&status, id));
    print_either(output, &json!({ "stopped": id }), &text)
}
