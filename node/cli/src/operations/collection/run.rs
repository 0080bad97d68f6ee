//! `roadstead gc run`: runs one regular or forced GC cycle and reports the remaining garbage.

use std::time::Duration;

use clap::Args;
use roadstead_cluster::milliseconds;
use roadstead_maintenance::space;
use roadstead_maintenance::space::Space;
use roadstead_proto::rpc::admin::space_client::SpaceClient;
use roadstead_proto::rpc::admin::{
    CollectionProgress, FreeSpaceRequest, GetPendingGarbageRequest, Pending, PendingGarbage,
    RunCollectionRequest,
};
use serde_json::{Value, json};
use tonic::{Response, Status, Streaming};

use super::{collected_text, progress_json, run_table};
use crate::connection::remote::{CliError, Node, Output, print, print_event};
use crate::content::in_use;
use crate::format::{age, count, size};
use crate::print_note;
use crate::terminal::progress;

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Report what would be collected without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Also sweep the store for orphaned objects.
    #[arg(long, conflicts_with = "older_than")]
    sweep: bool,
    /// Delete what has been unreferenced for this long (such as `1h` or `0s`), overriding holds and
    /// the deletion delay. Requires `--yes` or `--dry-run`.
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    older_than: Option<Duration>,
    /// Also delete manifests that no tag, index or subject has held for that long.
    #[arg(long, requires = "older_than")]
    delete_untagged: bool,
    /// Accept the effects of `--older-than` on pulls, pushes and restore points.
    #[arg(long, requires = "older_than")]
    yes: bool,
}

pub(super) async fn run(
    mut node: Node,
    output: Output,
    arguments: Arguments,
) -> Result<(), CliError> {
    let Arguments {
        dry_run,
        sweep,
        older_than,
        delete_untagged,
        yes,
    } = arguments;
    let Some(older_than) = older_than else {
        let started = node
            .client
            .run_collection(RunCollectionRequest { dry_run, sweep })
            .await;
        return follow(&node, started, Some(output), dry_run, false).await;
    };
    let request = FreeSpaceRequest {
        older_than_ms: milliseconds(older_than),
        dry_run,
        delete_untagged,
        ..FreeSpaceRequest::default()
    };
    print_note(&consequences(request));
    if !yes && !dry_run {
        return Err(CliError::usage(
            "nothing was deleted; pass `--yes` to continue or `--dry-run` for an estimate",
        ));
    }
    force(&node, request, Some(output)).await
}

/// Returns a warning that lists the side effects of a forced run.
pub(crate) fn consequences(request: FreeSpaceRequest) -> String {
    let limit = age(request.older_than_ms);
    let effects = space::consequences(request).join("\n  - ");
    format!(
        "Deleting content that has been unreferenced for {limit} or longer has these effects:\n  \
         - {effects}\n"
    )
}

/// Runs a forced collection. Prints nothing without an `output`.
pub(crate) async fn force(
    node: &Node,
    request: FreeSpaceRequest,
    output: Option<Output>,
) -> Result<(), CliError> {
    let started = SpaceClient::new(node.channel.clone())
        .free_space(request)
        .await;
    follow(
        node,
        started,
        output,
        request.dry_run,
        request.older_than_ms == 0,
    )
    .await
}

async fn follow(
    node: &Node,
    started: Result<Response<Streaming<CollectionProgress>>, Status>,
    output: Option<Output>,
    is_dry: bool,
    frees_all: bool,
) -> Result<(), CliError> {
    let mut events = node.reply(started)?;
    let spinner = output.map_or_else(indicatif::ProgressBar::hidden, progress::spinner);
    let ended = loop {
        match events.message().await {
            Ok(Some(event)) if event.is_finished => break Ok(event),
            Ok(Some(event)) => {
                let collected = collected_text(&event.collected.unwrap_or_default());
                spinner.set_message(format!("{}: {collected}", event.phase));
                if output == Some(Output::Json) {
                    print_event(&progress_json(&event))?;
                }
            }
            Ok(None) => break Err(CliError::general("the run ended early; try again")),
            Err(error) => break Err(node.failed(&error)),
        }
    };
    spinner.finish_and_clear();
    let last = ended?;
    if let Some(output) = output {
        report(node, &last, output, is_dry, frees_all).await?;
    }
    match last.collected.unwrap_or_default().failures {
        0 => Ok(()),
        _ => Err(CliError::general(
            "the store refused deletes; they will be retried. See the node's log for the cause",
        )),
    }
}

pub(super) async fn pending(node: &Node) -> Result<PendingGarbage, Status> {
    let mut client = SpaceClient::new(node.channel.clone());
    let response = client.get_pending_garbage(GetPendingGarbageRequest::default());
    response.await.map(Response::into_inner)
}

async fn report(
    node: &Node,
    last: &CollectionProgress,
    output: Output,
    is_dry: bool,
    frees_all: bool,
) -> Result<(), CliError> {
    // The run has succeeded even if this fails.
    let pending = pending(node).await;
    let is_awaiting = in_use::warn_of_awaited(node).await;
    if output == Output::Json {
        let mut event = progress_json(last);
        event["waiting"] = pending.as_ref().map_or(Value::Null, pending_json);
        return print_event(&event);
    }
    let waiting = match pending {
        Ok(pending) => pending_text(&pending, !frees_all && !last.keeps_versions, is_awaiting),
        Err(status) => format!("Cannot measure the remaining garbage: {}", status.code()),
    };
    print(&format!("{}\n{waiting}", run_table(last, is_dry)))
}

fn pending_json(pending: &PendingGarbage) -> Value {
    let group = |group: Option<Pending>| {
        let group = group.unwrap_or_default();
        json!({ "objects": group.objects, "bytes": group.bytes, "due_in_ms": group.due_in_ms })
    };
    json!({
        "held": group(pending.held),
        "delayed": group(pending.delayed),
        "uploads": group(pending.uploads),
        "trash": group(pending.trash),
        "untagged_manifests": pending.untagged_manifests,
    })
}

fn pending_text(pending: &PendingGarbage, can_free_more: bool, is_awaiting: bool) -> String {
    let space = Space::of(pending);
    let total = size(space.waiting_bytes());
    let mut lines = vec![format!("Waiting to be freed: {total}")];
    for category in &space.waiting {
        let bytes = size(category.sum.bytes);
        let contents = category.contents();
        lines.push(format!("  {bytes} in {contents}, {}", category.end()));
    }
    if pending.untagged_manifests > 0 {
        let manifests = count(pending.untagged_manifests, "untagged manifest");
        let hint = match is_awaiting {
            true => "",
            false => " (gc.untagged, `--delete-untagged`)",
        };
        lines.push(format!("  not counted: the blobs of {manifests}{hint}"));
    }
    let forced = [pending.held, pending.delayed, pending.trash];
    if can_free_more && forced.iter().flatten().any(|sum| sum.objects > 0) {
        lines.push(
            "To free space in the store now, run `roadstead gc run --older-than 0s`. It destroys \
             the trash and the blobs that older backups need."
                .to_owned(),
        );
    }
    lines.join("\n")
}
