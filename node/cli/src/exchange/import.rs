//! `roadstead import`: adopts the data of CNCF Distribution in place.

use clap::{Args, Subcommand};
use indicatif::ProgressFinish;
use roadstead_distribution::import::LIVE_DATA_WARNING;
use roadstead_proto::rpc::admin::import_event::Event;
use roadstead_proto::rpc::admin::migration_client::MigrationClient;
use roadstead_proto::rpc::admin::{
    FinalizeImportRequest, GetImportStatusRequest, ImportEvent, ImportFinding, ImportReport,
    RunImportRequest,
};
use serde_json::json;
use tonic::{Response, Status, Streaming};

use crate::connection::remote::{
    CliError, Node, Options, Output, print, print_either, print_event,
};
use crate::format::{count, size};
use crate::terminal::progress;
use crate::terminal::prompt::Confirmation;
use crate::terminal::table::Table;

const EXIT_CODES: &str = "\
Exit codes: 0 success; 1 failure; 2 invalid usage; 5 no Distribution data; 6 node unreachable;
7 refused; 8 complete, but entries were skipped.";

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: Options,
    /// Report what would be imported without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the phase of the import.
    Status,
    /// Let garbage collection delete Distribution's unused blobs. This cannot be undone.
    Finalize {
        /// Finalize even if entries were skipped, and delete their blobs.
        #[arg(long)]
        discard_skipped: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Take over the settings and images of a running Harbor, which is only read.
    Harbor(Box<super::harbor::Arguments>),
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let Arguments {
        options,
        dry_run,
        command,
    } = arguments;
    if dry_run && command.is_some() {
        return Err(CliError::usage(
            "--dry-run cannot be used with a subcommand",
        ));
    }
    let output = options.output;
    let connect = async || {
        let node = options.connect().await?;
        Ok::<_, CliError>((MigrationClient::new(node.channel.clone()), node))
    };
    match command {
        Some(Command::Harbor(arguments)) => {
            Box::pin(super::harbor::run(&options, *arguments)).await
        }
        None => {
            let (mut client, node) = connect().await?;
            let events = client.run_import(RunImportRequest { dry_run }).await;
            let report = follow(&node, output, events).await?;
            print_report(output, &report, dry_run)?;
            if report.skipped > 0 {
                Err(CliError::found())
            } else {
                Ok(())
            }
        }
        Some(Command::Finalize {
            discard_skipped,
            confirmation,
        }) => {
            let (mut client, node) = connect().await?;
            let question = "Let garbage collection delete Distribution's unused blobs?";
            confirmation.ask(question).await?;
            let events = client
                .finalize_import(FinalizeImportRequest { discard_skipped })
                .await;
            let report = follow(&node, output, events).await?;
            let (files, bytes) = (report.released_files, report.released_bytes);
            match output {
                Output::Json => print_event(
                    &json!({ "report": { "released_files": files, "released_bytes": bytes } }),
                ),
                Output::Table => print(&format!(
                    "import finalized; garbage collection will delete {} ({})\n\
                     docker/registry/v2/blobs still holds live data: do not delete it",
                    count(files, "unused file"),
                    size(bytes)
                )),
            }
        }
        Some(Command::Status) => {
            let (mut client, node) = connect().await?;
            let status = client.get_import_status(GetImportStatusRequest {}).await;
            let phase = node.reply(status)?.phase;
            let text = match phase.as_str() {
                "none" => "nothing was imported",
                "images" => "unfinished: importing manifests and tags",
                "links" => "unfinished: all images are available; importing unreferenced blobs",
                "imported" => {
                    "imported; Distribution's files are kept until `import finalize`\n\
                     damaged entries are not imported: run `roadstead import --dry-run` to check for any"
                }
                other => other,
            };
            print_either(output, &json!({ "phase": phase }), text)
        }
    }
}

/// Shows progress and findings, and returns the final report.
async fn follow(
    node: &Node,
    output: Output,
    events: Result<Response<Streaming<ImportEvent>>, Status>,
) -> Result<ImportReport, CliError> {
    let mut events = node.reply(events)?;
    let bar = progress::bar(output, 1).with_finish(ProgressFinish::AndClear);
    while let Some(event) = events
        .message()
        .await
        .map_err(|error| node.failed(&error))?
    {
        match event.event {
            Some(Event::Progress(at)) => {
                bar.set_length(at.scans.max(1));
                bar.set_position(at.scans_done);
                bar.set_message(format!(
                    "{}, {}, {}",
                    count(at.manifests, "manifest"),
                    count(at.tags, "tag"),
                    count(at.links, "blob link")
                ));
            }
            Some(Event::Finding(finding)) => bar.suspend(|| print_finding(output, &finding))?,
            Some(Event::Report(report)) => return Ok(report),
            None => {}
        }
    }
    Err(CliError::general(
        "the import ended early; run it again to resume",
    ))
}

pub(crate) fn print_finding(output: Output, finding: &ImportFinding) -> Result<(), CliError> {
    let ImportFinding {
        repository,
        entry,
        reason,
        is_conflict,
    } = finding;
    let kind = if *is_conflict { "conflict" } else { "skipped" };
    match output {
        Output::Json => print_event(&json!({
            "finding": kind, "repository": repository, "entry": entry, "reason": reason,
        })),
        // File names can contain terminal escape sequences.
        Output::Table => {
            print(&format!("{kind}: {repository} {entry}: {reason}").replace(char::is_control, "?"))
        }
    }
}

fn print_report(output: Output, report: &ImportReport, dry_run: bool) -> Result<(), CliError> {
    let note = if dry_run {
        "dry run: nothing was changed"
    } else {
        LIVE_DATA_WARNING
    };
    if output == Output::Json {
        return print_event(&json!({ "report": {
            "repositories": report.repositories,
            "manifests": report.manifests,
            "manifests_added": report.manifests_added,
            "tags": report.tags,
            "tags_updated": report.tags_updated,
            "tags_removed": report.tags_removed,
            "links": report.links,
            "stale_links": report.stale_links,
            "conflicts": report.conflicts,
            "skipped": report.skipped,
            "dry_run": dry_run,
            "note": note,
        }}));
    }
    let mut table = Table::of_fields();
    table.field("repositories", report.repositories.to_string());
    table.field(
        "manifests",
        format!("{} ({} new)", report.manifests, report.manifests_added),
    );
    table.field(
        "tags",
        format!(
            "{} ({} new or moved, {} removed)",
            report.tags, report.tags_updated, report.tags_removed
        ),
    );
    table.field(
        "blob links",
        format!("{} ({} stale ignored)", report.links, report.stale_links),
    );
    table.field("conflicts", report.conflicts.to_string());
    table.field("skipped", report.skipped.to_string());
    print(&format!("{table}\n{note}"))
}
