//! `roadstead cluster`: shows cluster status and manages members, backups and certificates.

mod backup;
mod certs;
mod marker;
mod restore;
mod status;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use roadstead_proto::rpc::admin::{
    AddNodeRequest, ClusterStatus, DrainNodeRequest, GetClusterStatusRequest, HashStateRequest,
    PromoteNodeRequest, RaiseFeatureLevelRequest, RemoveNodeRequest, SetLogLevelRequest,
    TakeSnapshotRequest, TransferLeadershipRequest,
};
use roadstead_proto::rpc::peer::InviteRequest;
use roadstead_proto::rpc::peer::peer_client::PeerClient;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::limits::{DRAIN_WAITED, SILENT_LOOKS, STATUS_LOOK};
use super::progress;
use super::remote::{self, EXIT_CODES, Failure, Node, Options, Output, print_either};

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
    #[command(flatten)]
    Asking(Asking),
    /// Restore the metadata from a backup file or the object store (offline).
    Restore(restore::Arguments),
    /// Write the object store's marker again after it was lost or corrupted (offline).
    RepairMarker(marker::Arguments),
    /// Generate a CA and certificates for nodes and operators (offline).
    Certs(certs::Arguments),
}

/// Commands that contact a running node.
#[derive(Debug, Subcommand)]
enum Asking {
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
    /// Add a new node that was started without `cluster.members` or `cluster.join`.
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
    /// Back up the metadata to a file.
    #[command(after_help = EXIT_CODES)]
    Backup {
        /// Output file, written atomically.
        file: PathBuf,
        /// Read the data directory of the stopped node with this configuration file. Use this after
        /// losing quorum.
        #[arg(long)]
        config: Option<PathBuf>,
    },
    /// Print a hash of the node's applied metadata, to compare replicas.
    #[command(after_help = EXIT_CODES)]
    Hash,
}

impl Asking {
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
pub(super) fn run(arguments: Arguments) -> ExitCode {
    let Arguments { options, command } = arguments;
    match command {
        Command::Certs(arguments) => remote::ended(certs::run(&arguments)),
        Command::Restore(arguments) => remote::ended(restore::run(options.output, &arguments)),
        Command::RepairMarker(arguments) => remote::ended(marker::run(options.output, &arguments)),
        Command::Asking(Asking::Backup {
            file,
            config: Some(config),
        }) => remote::ended(backup::salvage(options.output, &file, config)),
        Command::Asking(asking) => remote::run(ask_node(options, asking)),
    }
}

async fn ask_node(options: Options, asking: Asking) -> Result<(), Failure> {
    let mut node = Node::connect(&options).await?;
    let output = options.output;
    if asking.needs_quorum() {
        status::require_quorum(&ask(&mut node).await?)?;
    }
    match asking {
        Asking::Backup { file, .. } => backup::back_up(node, output, &file).await,
        Asking::Status { watch: None } => status::show(&ask(&mut node).await?, output),
        Asking::Status {
            watch: Some(seconds),
        } => watch(node, output, Duration::from_secs(seconds)).await,
        Asking::Add { node: address } => {
            let answer = node.client.add_node(AddNodeRequest { address });
            let id = answer.await.map_err(|error| node.failed(&error))?;
            let id = id.into_inner().node;
            let words = format!("node {id} joined as a voter");
            print_either(output, &json!({ "added": id }), &words)
        }
        Asking::Join { node: join } => {
            let words =
                format!("the node is joining the cluster at {join}; see its log for progress");
            let document = json!({ "joins": join });
            let mut fresh = PeerClient::new(node.channel.clone());
            let answer = fresh.invite(InviteRequest { join }).await;
            answer.map_err(|error| node.failed(&error))?;
            print_either(output, &document, &words)
        }
        Asking::Remove { node: name } => {
            let id = find(&ask(&mut node).await?, &name)?;
            let request = RemoveNodeRequest { node: id };
            let answer = node.client.remove_node(request).await;
            answer.map_err(|error| node.failed(&error))?;
            let words = format!("node {id} removed; its address can be reused");
            print_either(output, &json!({ "removed": id }), &words)
        }
        Asking::Promote { node: name } => {
            let id = find(&ask(&mut node).await?, &name)?;
            let request = PromoteNodeRequest { node: id };
            let answer = node.client.promote_node(request).await;
            answer.map_err(|error| node.failed(&error))?;
            print_either(
                output,
                &json!({ "voter": id }),
                &format!("node {id} promoted to voter"),
            )
        }
        Asking::Transfer { node: name } => transfer(node, output, name).await,
        Asking::Drain {
            node: name,
            no_wait,
        } => drain(node, output, &name, no_wait).await,
        Asking::Snapshot => {
            let answer = node.client.take_snapshot(TakeSnapshotRequest {}).await;
            let index = answer.map_err(|error| node.failed(&error))?;
            let index = index.into_inner().index;
            let words = format!("snapshot saved at index {index}");
            print_either(output, &json!({ "index": index }), &words)
        }
        Asking::RaiseFeatureLevel { level } => {
            let request = RaiseFeatureLevelRequest { level };
            let answer = node.client.raise_feature_level(request).await;
            answer.map_err(|error| node.failed(&error))?;
            let words = format!("the feature level is {level}");
            print_either(output, &json!({ "feature_level": level }), &words)
        }
        Asking::LogLevel { filter } => {
            let words = format!("log filter set to {filter} until the node restarts");
            let document = json!({ "filter": filter });
            let answer = node.client.set_log_level(SetLogLevelRequest { filter });
            answer.await.map_err(|error| node.failed(&error))?;
            print_either(output, &document, &words)
        }
        Asking::Hash => {
            let answer = node.client.hash_state(HashStateRequest {}).await;
            let found = answer.map_err(|error| node.failed(&error))?.into_inner();
            let words = format!("{} at index {}", found.hash, found.index);
            let document = json!({ "index": found.index, "hash": found.hash });
            print_either(output, &document, &words)
        }
    }
}

async fn ask(node: &mut Node) -> Result<ClusterStatus, Failure> {
    let request = GetClusterStatusRequest {};
    let answer = node.client.get_cluster_status(request).await;
    let status = answer.map_err(|error| node.failed(&error))?;
    Ok(status.into_inner())
}

/// Resolves a member's ID or address to its ID.
///
/// An ID that matches no member is accepted, because it may belong to a partially removed node. The
/// node that handles the change validates it.
fn find(status: &ClusterStatus, name: &str) -> Result<u64, Failure> {
    let mut members = status.members.iter();
    if let Some(member) = members.find(|member| member.address == name) {
        return Ok(member.node);
    }
    name.parse().map_err(|_| {
        Failure::usage(format!(
            "no member has the ID or address {name:?}; see `roadstead cluster status`"
        ))
    })
}

async fn watch(mut node: Node, output: Output, every: Duration) -> Result<(), Failure> {
    loop {
        let status = ask(&mut node).await?;
        status::show_again(&status, output)?;
        sleep(every).await;
    }
}

async fn transfer(mut node: Node, output: Output, name: Option<String>) -> Result<(), Failure> {
    let id = match name {
        Some(name) => find(&ask(&mut node).await?, &name)?,
        None => 0,
    };
    let request = TransferLeadershipRequest { node: id };
    let answer = node.client.transfer_leadership(request).await;
    let leader = answer.map_err(|error| node.failed(&error))?;
    let leader = leader.into_inner().leader;
    let words = format!("node {leader} is the leader");
    print_either(output, &json!({ "leader": leader }), &words)
}

async fn drain(mut node: Node, output: Output, name: &str, no_wait: bool) -> Result<(), Failure> {
    let status = ask(&mut node).await?;
    let id = find(&status, name)?;
    let (is_itself, mut silent) = (status.answered_by == id, 0);
    let request = DrainNodeRequest { node: id };
    let answer = node.client.drain_node(request).await;
    answer.map_err(|error| node.failed(&error))?;
    if no_wait {
        let words = format!("node {id} is draining and will then stop");
        return print_either(output, &json!({ "draining": id }), &words);
    }
    let spinner = progress::spinner(output);
    spinner.set_message(format!("draining node {id}"));
    let deadline = Instant::now() + DRAIN_WAITED;
    let ended = loop {
        match ask(&mut node).await {
            // The CLI is connected to the draining node, so a failed call means that it has
            // stopped.
            Err(_) if is_itself => break Ok(()),
            Err(failure) => break Err(failure),
            Ok(status) => {
                let member = status.members.iter().find(|member| member.node == id);
                let is_silent = member.is_none_or(|member| member.status.is_none());
                silent = if is_silent { silent + 1 } else { 0 };
            }
        }
        // Require consecutive failed polls, because a single response may be lost.
        if silent >= SILENT_LOOKS {
            break Ok(());
        }
        if Instant::now() >= deadline {
            let waited = format!("node {id} did not stop within {DRAIN_WAITED:?}; check its log");
            break Err(Failure::here(waited));
        }
        sleep(STATUS_LOOK).await;
    };
    spinner.finish_and_clear();
    ended?;
    let words = format!("node {id} has stopped");
    print_either(output, &json!({ "stopped": id }), &words)
}
