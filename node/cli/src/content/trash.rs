//! `roadstead trash`: lists, restores and purges deleted content.

use clap::{Args, Subcommand};
use roadstead_images::browse::{present, short_digest};
use roadstead_proto::rpc::admin::restore_from_trash_request::Selection;
use roadstead_proto::rpc::admin::trash_client::TrashClient;
use roadstead_proto::rpc::admin::{
    ListTrashRequest, PurgeFromTrashRequest, RestoreFromTrashRequest, TrashProgress,
};
use serde_json::json;
use tonic::{Response, Status, Streaming};

use super::browse::{self, Limit, page_limit};
use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, Output, print_either};
use crate::format::{age, count, size, time};
use crate::operations::audit::or_dash;
use crate::print_note;
use crate::terminal::table::{Table, left, right};
use crate::terminal::{progress, prompt};

const HOLD_NOTE: &str = "note: retention skips restored images only for `gc.trash` (48 hours by \
                         default); `roadstead retention preview` shows whether a rule would then \
                         remove them";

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
    /// List what can be restored, most recently removed first.
    List {
        /// A project, a repository or a pattern. A name also lists the content of a deleted repository.
        repository: Option<String>,
        /// List only what this retention run or image deletion removed.
        #[arg(long, value_name = "ID")]
        run: Option<u64>,
        #[command(flatten)]
        limit: Limit,
    },
    /// Restore images with their tags, platforms and attachments. Exits with status 8 if some stay
    /// in the trash or are incomplete. Rules can remove them again after `gc.trash`.
    Restore {
        /// REPOSITORY, REPOSITORY:TAG or REPOSITORY@DIGEST.
        #[arg(required_unless_present = "run", conflicts_with = "run")]
        target: Option<String>,
        /// Undo a whole retention run or image deletion.
        #[arg(long, value_name = "ID")]
        run: Option<u64>,
    },
    /// Destroy content in the trash now, and report where copies survive.
    Purge {
        /// REPOSITORY, REPOSITORY:TAG or REPOSITORY@DIGEST.
        target: String,
        /// Report what would be destroyed without destroying it.
        #[arg(long)]
        dry_run: bool,
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let (node, output) = (options.connect().await?, options.output);
    match command {
        Command::List {
            repository,
            run,
            limit,
        } => {
            list(
                &node,
                output,
                repository.unwrap_or_default(),
                run.unwrap_or(0),
                &limit,
            )
            .await
        }
        Command::Restore { target, run } => {
            restore(
                &node,
                output,
                target.map(Selection::Target).or(run.map(Selection::Run)),
            )
            .await
        }
        Command::Purge {
            target,
            dry_run,
            yes,
        } => {
            if !yes && !dry_run {
                let estimate = purge(&node, output, &target, true).await?;
                print_note(&purge_text(&estimate, true));
                prompt::require(false, "This cannot be undone. Continue?")?;
            }
            let totals = purge(&node, output, &target, dry_run).await?;
            let document = json!({
                "tags": totals.tags,
                "manifests": totals.manifests,
                "survivors": totals.survivors,
                "is_dry_run": dry_run,
            });
            print_either(output, &document, &purge_text(&totals, dry_run))
        }
    }
}

async fn list(
    node: &Node,
    output: Output,
    repository: String,
    run: u64,
    limit: &Limit,
) -> Result<(), CliError> {
    let mut client = TrashClient::new(node.channel.clone());
    let mut is_partial = false;
    let found = limit.collect(async |cursor, missing| {
        let repository = repository.clone();
        let page = client
            .list_trash(ListTrashRequest {
                repository,
                run,
                cursor,
                limit: page_limit(missing),
            })
            .await?
            .into_inner();
        is_partial = page.is_partial && page.next.is_some();
        Ok((page.items, page.total, page.next))
    });
    let (found, total) = found.await.map_err(|status| node.failed(&status))?;
    let mut table = Table::new(&[
        left("KIND"),
        left("NAME"),
        left("DIGEST"),
        right("SIZE"),
        left("REMOVED"),
        left("BY"),
        left("RUN"),
        left("EXPIRES IN"),
    ]);
    let mut items = Vec::new();
    for item in found {
        let tag = present(item.tag.as_str());
        let user = present(item.user.as_str()).filter(|user| !user.starts_with("system:"));
        table.row([
            item.kind.clone(),
            tag.map_or_else(
                || item.repository.clone(),
                |tag| format!("{}:{tag}", item.repository),
            ),
            or_dash(short_digest(&item.digest)),
            or_dash(&present(item.size).map(size).unwrap_or_default()),
            time(item.removed_at_unix_ms),
            user.map_or_else(
                || item.cause.clone(),
                |user| format!("{user} ({})", item.cause),
            ),
            or_dash(
                &present(item.run)
                    .map(|run| run.to_string())
                    .unwrap_or_default(),
            ),
            if item.is_in_use {
                "in use".to_owned()
            } else {
                age(item.expires_in_ms)
            },
        ]);
        items.push(json!({
            "kind": item.kind,
            "repository": item.repository,
            "tag": tag,
            "digest": present(item.digest.as_str()),
            "size": item.size,
            "removed_at_unix_ms": item.removed_at_unix_ms,
            "cause": item.cause,
            "user": present(item.user.as_str()),
            "run": present(item.run),
            "expires_in_ms": item.expires_in_ms,
            "in_use": item.is_in_use,
        }));
    }
    let count = items.len() as u64;
    let total = total.max(count + u64::from(is_partial));
    if !is_partial {
        return browse::print(output, "items", &items, total, &table);
    }
    print_either(
        output,
        &json!({ "items": items, "total": total, "is_partial": true }),
        &format!("{table}\nshowing {count} of at least {total} items; use --limit 0 for all"),
    )
}

fn totals_text(totals: &TrashProgress) -> String {
    format!(
        "{} and {}",
        count(totals.tags, "tag"),
        count(totals.manifests, "manifest")
    )
}

/// Shows running totals, and returns the last message.
async fn follow(
    node: &Node,
    output: Output,
    started: Result<Response<Streaming<TrashProgress>>, Status>,
) -> Result<TrashProgress, CliError> {
    let mut events = started.map_err(|status| node.failed(&status))?.into_inner();
    let spinner = progress::spinner(output);
    let last = loop {
        match events.message().await {
            Ok(Some(totals)) if totals.is_finished => break Ok(totals),
            Ok(Some(totals)) => spinner.set_message(totals_text(&totals)),
            Ok(None) => {
                break Err(CliError::general(
                    "the response ended early; run the command again to continue",
                ));
            }
            Err(status) => break Err(node.failed(&status)),
        }
    };
    spinner.finish_and_clear();
    last
}

async fn restore(
    node: &Node,
    output: Output,
    selection: Option<Selection>,
) -> Result<(), CliError> {
    let started = TrashClient::new(node.channel.clone())
        .restore_from_trash(RestoreFromTrashRequest { selection })
        .await;
    let totals = follow(node, output, started).await?;
    let mut lines = vec![format!("restored {}", totals_text(&totals))];
    lines.extend(
        totals
            .problems
            .iter()
            .map(|problem| format!("not restored: {problem}")),
    );
    if totals.problem_count > totals.problems.len() as u64 {
        lines.push(format!(
            "{} items were not restored in total",
            totals.problem_count
        ));
    }
    let document = json!({
        "tags": totals.tags,
        "manifests": totals.manifests,
        "problems": totals.problems,
        "problem_count": totals.problem_count,
        "warnings": totals.warnings,
    });
    print_either(output, &document, &lines.join("\n"))?;
    for warning in &totals.warnings {
        crate::print_warning(warning);
    }
    if output == Output::Table && totals.tags + totals.manifests > 0 {
        print_note(HOLD_NOTE);
    }
    match totals.problem_count {
        0 => Ok(()),
        _ => Err(CliError::found()),
    }
}

pub(crate) async fn purge(
    node: &Node,
    output: Output,
    target: &str,
    dry_run: bool,
) -> Result<TrashProgress, CliError> {
    let target = target.to_owned();
    let started = TrashClient::new(node.channel.clone())
        .purge_from_trash(PurgeFromTrashRequest { target, dry_run })
        .await;
    follow(node, output, started).await
}

pub(crate) fn purge_text(totals: &TrashProgress, is_dry: bool) -> String {
    let verb = if is_dry { "would destroy" } else { "destroyed" };
    let mut text = format!("{verb} {}", totals_text(totals));
    if !totals.survivors.is_empty() {
        text += &format!("\nwhat survives:\n  - {}", totals.survivors.join("\n  - "));
    }
    text
}
