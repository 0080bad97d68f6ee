//! `roadstead store`: names the parts of the store to back up, and moves the registry to another.

mod report;

use std::collections::BTreeSet;
use std::time::Instant;

use clap::{Args, Subcommand};
use roadstead_config::parse_size;
use roadstead_proto::rpc::admin::move_status::Phase;
use roadstead_proto::rpc::admin::recovery_client::RecoveryClient;
use roadstead_proto::rpc::admin::store_moves_client::StoreMovesClient;
use roadstead_proto::rpc::admin::{
    AbortMoveRequest, FinishMoveRequest, GetMoveStatusRequest, ListBackupPrefixesRequest,
    MoveStatus, PauseMoveRequest, StartMoveRequest,
};
use serde_json::json;
use tonic::{Code, Response, Status};

use crate::connection::remote::{
    Channel, CliError, EXIT_CODES, Node, Options, Output, print_either,
};
use crate::limits::{MOVE_FAILURE_WAIT, MOVE_LEADER_WAIT, MOVE_POLL};
use crate::print_error;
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
    /// Move the registry to the store in `storage.next` while it serves.
    #[command(subcommand)]
    Move(Move),
    /// Print the prefixes that a backup of the blobs must include, one on each line.
    Prefixes,
}

#[derive(Debug, Subcommand)]
enum Move {
    /// Send new uploads to the new store, and copy the rest. Also resumes a move that is paused or aborting.
    Start {
        /// Show progress until everything is copied.
        #[arg(long)]
        wait: bool,
        /// Limit the copy to this many bytes per second, such as 50MiB. 0 removes the limit.
        #[arg(long, value_name = "SIZE", value_parser = bandwidth)]
        bandwidth: Option<u64>,
    },
    /// Show the phase, the progress and what prevents the move from ending.
    Status,
    /// Stop copying until the next `start`. New uploads still go to the new store.
    Pause,
    /// Return to the old store, and copy back what was pushed meanwhile.
    Abort {
        /// Show progress until the move has ended.
        #[arg(long)]
        wait: bool,
        /// Limit the copy to this many bytes per second, such as 50MiB.
        #[arg(long, value_name = "SIZE", value_parser = bandwidth)]
        bandwidth: Option<u64>,
        #[command(flatten)]
        ending: Ending,
    },
    /// Check that the new store has everything, and stop using the old one.
    Finish(Ending),
}

#[derive(Debug, Args)]
struct Ending {
    /// Cancel the uploads that are still open in the store that the registry is leaving.
    #[arg(long)]
    cancel_uploads: bool,
    /// Give up the blobs that cannot be copied. Exits with status 8 if images need them.
    #[arg(long)]
    allow_missing: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
}

fn bandwidth(text: &str) -> Result<u64, &'static str> {
    let size = text.strip_suffix("/s").unwrap_or(text);
    parse_size(size).ok_or("expected a size, for example 50MiB")
}

struct Session {
    node: Node,
    client: StoreMovesClient<Channel>,
    output: Output,
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let node = options.connect().await?;
    let command = match command {
        Command::Move(command) => command,
        Command::Prefixes => return prefixes(&node, options.output).await,
    };
    let mut session = Session {
        client: StoreMovesClient::new(node.channel.clone()),
        node,
        output: options.output,
    };
    let (response, waits) = match command {
        Move::Start { wait, bandwidth } => {
            let request = StartMoveRequest {
                bytes_per_second: bandwidth,
            };
            (session.client.start_move(request).await, wait)
        }
        Move::Status => (session.status().await, false),
        Move::Pause => (session.client.pause_move(PauseMoveRequest {}).await, false),
        Move::Abort {
            wait,
            bandwidth,
            ending,
        } => {
            let question = "Give up the blobs that cannot be copied back from the new store?";
            prompt::require(ending.yes || !ending.allow_missing, question)?;
            let request = AbortMoveRequest {
                bytes_per_second: bandwidth.unwrap_or_default(),
                cancel_uploads: ending.cancel_uploads,
                allow_missing: ending.allow_missing,
            };
            (session.client.abort_move(request).await, wait)
        }
        Move::Finish(ending) => return session.finish(&ending).await,
    };
    let status = session.node.reply(response)?;
    if !status.stranded_datadir.is_empty() {
        print_error(&format!(
            "warning: the data directory {} is on the same disk as the old store, and does not move. While that disk is full, pushes still fail; see docs/guides/storage/moving.md#relocate-the-data-directory",
            status.stranded_datadir
        ));
    }
    if waits {
        session.wait(status).await
    } else {
        report::print(session.output, &status)
    }
}

async fn prefixes(node: &Node, output: Output) -> Result<(), CliError> {
    let response = RecoveryClient::new(node.channel.clone())
        .list_backup_prefixes(ListBackupPrefixesRequest {})
        .await;
    let stores = node.reply(response)?.stores;
    if let [old, new] = &stores[..] {
        print_error(&format!(
            "warning: a move is in progress; back up both {} and {}",
            old.location, new.location
        ));
    }
    let lines = Vec::from_iter(BTreeSet::from_iter(
        stores.iter().flat_map(|it| it.prefixes.clone()),
    ));
    print_either(output, &json!({ "stores": stores }), &lines.join("\n"))
}

impl Session {
    async fn status(&mut self) -> Result<Response<MoveStatus>, Status> {
        self.client.get_move_status(GetMoveStatusRequest {}).await
    }

    /// Follows the move across leader changes, until it needs the operator.
    async fn wait(&mut self, mut status: MoveStatus) -> Result<(), CliError> {
        let (bar, was_aborting) = (progress::spinner(self.output), is_aborted(&status));
        let (mut seen_at, mut furthest) = (Instant::now(), 0);
        let mut stuck_since: Option<Instant> = None;
        let ended = loop {
            report::show_progress(&bar, &status);
            let is_blocked = status.phase() == Phase::Aborting
                && status.copied_objects + status.damaged >= status.objects
                && status.uploads + status.damaged > 0;
            // Each retry hides the error for a while, so only progress shows that it is over.
            if status.copied_bytes > furthest {
                (furthest, stuck_since) = (status.copied_bytes, None);
            }
            let is_stuck = (is_blocked || !status.error.is_empty())
                && stuck_since.get_or_insert_with(Instant::now).elapsed() >= MOVE_FAILURE_WAIT;
            let failure = match status.phase() {
                _ if is_aborted(&status) != was_aborting => {
                    Some("the move has changed its direction")
                }
                Phase::Copied if status.damaged > 0 => Some("some blobs are missing or damaged"),
                Phase::Copied | Phase::Finished | Phase::Aborted | Phase::None => {
                    break check_complete(&status);
                }
                _ if status.is_paused => Some("the move is paused"),
                _ if !is_stuck => None,
                _ if is_blocked => Some("open uploads or damaged blobs keep the move from ending"),
                _ => Some(status.error.as_str()),
            };
            if let Some(failure) = failure {
                break Err(CliError::general(failure));
            }
            tokio::time::sleep(MOVE_POLL).await;
            match self.status().await {
                Ok(response) => (status, seen_at) = (response.into_inner(), Instant::now()),
                Err(error) if is_passing(&error) && seen_at.elapsed() < MOVE_LEADER_WAIT => {}
                Err(error) => break Err(self.node.failed(&error)),
            }
        };
        bar.finish_and_clear();
        report::print(self.output, &status)?;
        ended
    }

    async fn finish(&mut self, ending: &Ending) -> Result<(), CliError> {
        let response = self.status().await;
        let mut status = self.node.reply(response)?;
        // In the other phases, the node refuses or has nothing left to decide.
        let may_switch = match status.phase() {
            Phase::Copied => true,
            Phase::Copying => ending.allow_missing,
            _ => false,
        };
        let loss = if ending.allow_missing {
            ", and give up the blobs that cannot be copied"
        } else {
            ""
        };
        let question = format!(
            "Stop using {}{loss}? This finalizes an open import, and cannot be undone.",
            status.source
        );
        prompt::require(ending.yes || !may_switch, &question)?;
        let request = FinishMoveRequest {
            cancel_uploads: ending.cancel_uploads,
            allow_missing: ending.allow_missing,
        };
        let response = self.client.finish_move(request).await;
        let mut events = self.node.reply(response)?;
        let spinner = progress::spinner(self.output);
        let ended = loop {
            match events.message().await {
                Ok(Some(latest)) => status = latest,
                ended => break ended,
            }
            let checked = crate::format::count(status.checked_objects, "object");
            spinner.set_message(format!("checking the new store: {checked}"));
        };
        spinner.finish_and_clear();
        ended.map_err(|status| self.node.failed(&status))?;
        report::print(self.output, &status)?;
        check_complete(&status)
    }
}

fn check_complete(status: &MoveStatus) -> Result<(), CliError> {
    match status.damaged {
        0 => Ok(()),
        _ => Err(CliError::found()),
    }
}

fn is_aborted(status: &MoveStatus) -> bool {
    matches!(status.phase(), Phase::Aborting | Phase::Aborted)
}

/// Returns whether an election or a restart explains the failure.
fn is_passing(status: &Status) -> bool {
    !matches!(
        status.code(),
        Code::Unauthenticated | Code::PermissionDenied | Code::Unimplemented
    )
}
