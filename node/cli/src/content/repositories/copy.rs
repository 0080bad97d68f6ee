//! `roadstead repository copy`: copies a repository or a prefix to another name.

use std::collections::BTreeMap;

use clap::Args;
use roadstead_base::format::count;
use roadstead_proto::rpc::admin::images_client::ImagesClient;
use roadstead_proto::rpc::admin::{CopyProgress, CopyRepositoriesRequest};
use serde_json::json;

use crate::connection::remote::{CliError, Node, Output, print, print_event};
use crate::terminal::progress;

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Repository or prefix, such as shop/web or shop.
    source: String,
    /// Name that replaces the source in the copies.
    target: String,
    /// Show what would change without changing it.
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(node: &Node, output: Output, arguments: Arguments) -> Result<(), CliError> {
    let Arguments {
        source,
        target,
        dry_run,
    } = arguments;
    let mut client = ImagesClient::new(node.channel.clone());
    let response = client
        .copy_repositories(CopyRepositoriesRequest {
            source,
            target,
            dry_run,
        })
        .await;
    let mut images = node.reply(response)?;
    let bar = progress::spinner(output);
    let mut totals = BTreeMap::<_, u64>::new();
    while let Some(image) = images
        .message()
        .await
        .map_err(|status| node.failed(&status))?
    {
        progress::show_percentage(&bar, image.repositories_done, image.repositories);
        bar.set_message(image.target.clone());
        if image.action != "unchanged" {
            bar.suspend(|| print_image(output, &image))?;
        }
        *totals.entry(image.action).or_default() += 1;
    }
    bar.finish_and_clear();
    let [copied, unchanged, kept, skipped, failed] = ["copy", "unchanged", "keep", "skip", "fail"]
        .map(|action| totals.remove(action).unwrap_or(0));
    let note = if dry_run {
        " (dry run; nothing was changed)"
    } else {
        ""
    };
    match output {
        Output::Table => print(&format!(
            "{copied} copied, {unchanged} unchanged, {kept} kept, {skipped} skipped, {failed} failed{note}"
        ))?,
        Output::Json => print_event(&json!({
            "copied": copied, "unchanged": unchanged, "kept": kept, "skipped": skipped, "failed": failed,
            "is_dry_run": dry_run, "is_finished": true,
        }))?,
    }
    if failed > 0 {
        return Err(CliError::general(format!(
            "{} cannot be copied; remove the causes, and repeat the command",
            count(failed, "image")
        )));
    }
    Ok(())
}

fn print_image(
    output: Output,
    CopyProgress {
        action,
        target,
        reason,
        ..
    }: &CopyProgress,
) -> Result<(), CliError> {
    match output {
        Output::Table if reason.is_empty() => print(&format!("{action} {target}")),
        Output::Table => print(&format!("{action} {target} ({reason})")),
        Output::Json => {
            print_event(&json!({ "action": action, "target": target, "reason": reason }))
        }
    }
}
