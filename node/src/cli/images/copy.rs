//! `roadstead image copy`: copies an image to another repository or tag.

use roadstead_proto::rpc::admin::CopyImageRequest;
use roadstead_proto::rpc::admin::images_client::ImagesClient;
use serde_json::Value;

use crate::cli::remote::{CliError, Node, Output, print_either};
use crate::cli::table::Table;

pub(super) async fn run(
    node: &Node,
    output: Output,
    request: CopyImageRequest,
) -> Result<(), CliError> {
    let mut client = ImagesClient::new(node.channel.clone());
    let response = client.copy_image(request).await;
    let response = response.map_err(|status| node.failed(&status))?;
    let document: Value = serde_json::from_str(&response.get_ref().json)
        .map_err(|error| CliError::general(error.to_string()))?;

    let text = |name: &str| document[name].as_str().unwrap_or_default();
    let mut table = Table::of_fields();
    table.field(
        if document["is_changed"] == true {
            "copied to"
        } else {
            "unchanged"
        },
        format!("{}:{}", text("repository"), text("tag")),
    );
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
    print_either(output, &document, &table.to_string())
}
