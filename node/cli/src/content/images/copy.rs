//! `roadstead image copy`: copies an image to another repository or tag.

use clap::Args;
use roadstead_proto::digest_tag::lists_signatures;
use roadstead_proto::rpc::admin::images_client::ImagesClient;
use roadstead_proto::rpc::admin::{CheckedTarget, CopyImageRequest};
use serde_json::Value;

use crate::connection::remote::{CliError, Node, Output, print_either};
use crate::print_warning;
use crate::terminal::table::Table;

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// REPOSITORY:TAG or REPOSITORY@DIGEST, with or without this registry's host.
    source: String,
    /// REPOSITORY or REPOSITORY:TAG. The tag defaults to that of the source.
    target: String,
    /// Leave the target unchanged, and fail, if its pull gate would refuse the image. Move a tag only
    /// after its new image is scanned.
    #[arg(long)]
    require_pullable: bool,
    /// Show what would change without changing it.
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(node: &Node, output: Output, copy: Arguments) -> Result<(), CliError> {
    let mut request = CopyImageRequest {
        source: copy.source.clone(),
        target: copy.target.clone(),
        checked: None,
    };
    if copy.dry_run || copy.require_pullable {
        request.checked = Some(CheckedTarget {
            target: std::mem::take(&mut request.target),
            dry_run: copy.dry_run,
            require_pullable: copy.require_pullable,
        });
    }
    let mut client = ImagesClient::new(node.channel.clone());
    let response = node.reply(client.copy_image(request).await)?;
    let document: Value = serde_json::from_str(&response.json)
        .map_err(|error| CliError::general(error.to_string()))?;

    let text = |name: &str| document[name].as_str().unwrap_or_default();
    let mut table = Table::of_fields();
    let outcome = match (document["is_changed"] == true, copy.dry_run) {
        (true, true) => "would copy to",
        (true, false) => "copied to",
        (false, _) => "unchanged",
    };
    table.field(outcome, format!("{}:{}", text("repository"), text("tag")));
    table.field("digest", text("digest"));
    if let Some(previous) = document["previous_digest"].as_str() {
        table.field("replaces", previous);
    }
    let (all, added) = (&document["manifests"], &document["added_manifests"]);
    table.field("manifests", format!("{all} ({added} new)"));
    for digest in document["missing_manifests"]
        .as_array()
        .into_iter()
        .flatten()
    {
        table.field("not in source", digest.as_str().unwrap_or_default());
    }

    for (name, value) in super::pull_fields(&document["pull"]) {
        table.field(name, value);
    }
    if !copy.source.starts_with(text("source")) && output == Output::Table {
        table.field("from", format!("{} in this registry", text("source")));
    }
    if document["pull"]["result"] == "refused" {
        print_warning(
            "the pull gate refuses this image; --require-pullable would leave the tag alone",
        );
    }
    let names = |field: &str| {
        document[field]
            .as_array()
            .into_iter()
            .flatten()
            .flat_map(Value::as_str)
    };
    for name in names("left_out") {
        print_warning(&format!(
            "{name} lacks what was deleted there, because a copy does not put that back"
        ));
    }
    for name in names("revoked_in_source") {
        // A list may also have valid signatures.
        let remedy = match name
            .rsplit_once(':')
            .is_some_and(|(_, tag)| lists_signatures(tag))
        {
            true => format!(
                "to withdraw the image, run `roadstead image block {}@{} --reason TEXT`",
                text("repository"),
                text("digest")
            ),
            false => format!("to delete it there too, run `roadstead image delete {name}`"),
        };
        print_warning(&format!(
            "{name} keeps a signature or attachment that was deleted in {}; {remedy}",
            text("source")
        ));
    }
    print_either(output, &document, &table.to_string())
}
