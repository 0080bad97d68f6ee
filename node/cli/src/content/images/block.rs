//! `roadstead image block` and `unblock`: withdraw an image at this site, or undo that.

use clap::Args;
use roadstead_proto::rpc::admin::images_client::ImagesClient;
use roadstead_proto::rpc::admin::{BlockImageRequest, UnblockImageRequest};
use serde_json::json;

use crate::connection::remote::{CliError, Node, Output, print_either};
use crate::print_warning;
use crate::terminal::table::Table;

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// REPOSITORY:TAG or REPOSITORY@DIGEST.
    image: String,
    /// Why the image is blocked. Clients that pull it see this text.
    #[arg(long)]
    reason: String,
    /// Show what would be blocked, and where it runs, without blocking it.
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn block(
    node: &Node,
    output: Output,
    arguments: Arguments,
) -> Result<(), CliError> {
    let Arguments {
        image,
        reason,
        dry_run,
    } = arguments;
    let request = BlockImageRequest {
        image,
        reason,
        dry_run,
    };
    let blocked = ImagesClient::new(node.channel.clone())
        .block_image(request)
        .await;
    let blocked = node.reply(blocked)?;
    let outcome = match (blocked.is_changed, dry_run) {
        (true, true) => "would block",
        (true, false) => "blocked",
        (false, _) => "already blocked",
    };
    let mut table = Table::of_fields();
    for (position, digest) in blocked.digests.iter().enumerate() {
        table.field(
            if position == 0 { outcome } else { "platform" },
            digest.as_str(),
        );
    }
    for user in &blocked.used_by {
        table.field(
            "in use by",
            format!("{}  {}", user.source, user.workloads.join(", ")),
        );
    }
    let users = blocked
        .used_by
        .iter()
        .map(|it| json!({ "source": it.source, "workloads": it.workloads }));
    let document = json!({
        "digests": blocked.digests,
        "is_changed": blocked.is_changed,
        "is_dry_run": dry_run,
        "is_stored": blocked.is_stored,
        "used_by": Vec::from_iter(users),
    });
    print_either(output, &document, &table.to_string())?;
    if !blocked.is_stored {
        print_warning(
            "the repository does not have this digest; if it is an index, block its platforms too",
        );
    }
    if !blocked.used_by.is_empty() {
        print_warning("these workloads keep running, but cannot pull the image again");
    }
    Ok(())
}

pub(super) async fn unblock(node: &Node, output: Output, image: String) -> Result<(), CliError> {
    let mut client = ImagesClient::new(node.channel.clone());
    let unblocked = node.reply(client.unblock_image(UnblockImageRequest { image }).await)?;
    let mut table = Table::of_fields();
    for digest in &unblocked.digests {
        table.field("unblocked", digest.as_str());
    }
    let document =
        json!({ "digests": unblocked.digests, "still_blocked": unblocked.still_blocked });
    print_either(output, &document, &table.to_string())?;
    for digest in &unblocked.still_blocked {
        print_warning(&format!(
            "another entry of a block list still names {digest}"
        ));
    }
    Ok(())
}
