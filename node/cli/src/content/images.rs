//! `roadstead image`: lists, shows, copies, blocks and deletes images.

mod block;
mod copy;

use clap::{Args, Subcommand};
use roadstead_images::browse::{present, short_digest};
use roadstead_proto::rpc::admin::browse_client::BrowseClient;
use roadstead_proto::rpc::admin::images_client::ImagesClient;
use roadstead_proto::rpc::admin::{
    DeleteImagesRequest, DeleteImagesResponse, GetImageRequest, ListImagesRequest,
};
use serde_json::{Value, json};
use tonic::Code;

use super::browse::{self, TagList};
use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, Output, print_either};
use crate::format::{count, size, time};
use crate::operations::audit::or_dash;
use crate::print_note;
use crate::terminal::prompt;
use crate::terminal::table::{Table, left, right};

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
    /// List the images of a repository with their tags, newest first.
    List {
        #[command(flatten)]
        list: TagList,
        /// List only images without a tag.
        #[arg(long)]
        untagged: bool,
    },
    /// Show the tags, platforms, layers and attachments of an image, and where it runs.
    Show {
        /// REPOSITORY:TAG or REPOSITORY@DIGEST, with or without the registry's host.
        image: String,
    },
    /// Copy an image with its platforms and signatures to another repository or tag.
    Copy(copy::Arguments),
    /// Refuse all pulls of an image and its platforms, from every repository of this registry.
    Block(block::Arguments),
    /// Allow pulls of an image that `image block` has blocked.
    Unblock {
        /// REPOSITORY:TAG, REPOSITORY@DIGEST or a digest.
        image: String,
    },
    /// Move images to the trash, each with all its tags, platforms and attachments.
    Delete {
        /// REPOSITORY:TAG or REPOSITORY@DIGEST, all in one repository.
        #[arg(required = true)]
        images: Vec<String>,
        /// Report what would be deleted without deleting it.
        #[arg(long)]
        dry_run: bool,
        /// Also delete images in use.
        #[arg(long)]
        force: bool,
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let (node, output) = (options.connect().await?, options.output);
    match command {
        Command::List {
            list: which,
            untagged,
        } => list(&node, output, &which, untagged).await,
        Command::Show { image } => inspect(&node, output, image).await,
        Command::Copy(arguments) => copy::run(&node, output, arguments).await,
        Command::Block(arguments) => block::block(&node, output, arguments).await,
        Command::Unblock { image } => block::unblock(&node, output, image).await,
        Command::Delete {
            images,
            dry_run,
            force,
            yes,
        } => {
            delete(
                &node,
                output,
                DeleteImagesRequest {
                    images,
                    dry_run,
                    force,
                },
                yes,
            )
            .await
        }
    }
}

fn tag_list(tags: &[String], total: u64) -> String {
    match total.saturating_sub(tags.len() as u64) {
        0 => or_dash(&tags.join(",")),
        more => format!("{} (+{more})", tags.join(",")),
    }
}

async fn list(
    node: &Node,
    output: Output,
    which: &TagList,
    only_untagged: bool,
) -> Result<(), CliError> {
    let mut client = BrowseClient::new(node.channel.clone()).max_decoding_message_size(usize::MAX);
    let found = which.limit.collect(async |cursor, missing| {
        let listing = Some(which.request(cursor, missing));
        let page = client
            .list_images(ListImagesRequest {
                listing,
                only_untagged,
            })
            .await?
            .into_inner();
        Ok((page.images, page.total, page.next))
    });
    let (images, total) = found.await.map_err(|status| node.failed(&status))?;
    let mut table = Table::new(&[
        left("DIGEST"),
        left("TAGS"),
        left("PLATFORMS"),
        right("SIZE"),
        left("PUSHED"),
        left("LAST PULLED"),
        left("STATUS"),
    ]);
    let mut items = Vec::new();
    for image in images {
        let summary = image.summary.unwrap_or_default();
        let mut status = browse::status(&summary);
        status.extend(image.is_in_use.then(|| "in-use".to_owned()));
        table.row([
            short_digest(&summary.digest).to_owned(),
            tag_list(&image.tags, image.tag_count),
            or_dash(&summary.platforms.join(",")),
            or_dash(&summary.size.map(size).unwrap_or_default()),
            time(summary.pushed_at_unix_ms),
            time(summary.pulled_at_unix_ms()),
            status.join(","),
        ]);
        items.push(json!({
            "digest": summary.digest,
            "tags": image.tags,
            "tag_count": image.tag_count,
            "kind": summary.kind,
            "platforms": summary.platforms,
            "size": summary.size,
            "pushed_at_unix_ms": summary.pushed_at_unix_ms,
            "pulled_at_unix_ms": summary.pulled_at_unix_ms,
            "signature": summary.signature,
            "pull": present(summary.pull.as_str()),
            "pull_platforms": summary.pull_platforms,
            "is_in_use": image.is_in_use,
        }));
    }
    browse::print(output, "images", &items, total, &table)
}

/// Describes a decision of the pull gate.
fn pull_fields(pull: &Value) -> Vec<(&'static str, String)> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut fields = vec![("pull", text(&pull["result"]))];
    for platform in pull["missing_platforms"].as_array().into_iter().flatten() {
        fields.push(("not stored", text(platform)));
    }
    for violation in pull["violations"].as_array().into_iter().flatten() {
        let [result, check, reason] = ["result", "check", "reason"].map(|it| text(&violation[it]));
        fields.push(("rule", format!("{check} ({result}): the manifest {reason}")));
        fields.push(("what to do", text(&violation["remedy"])));
    }
    for rule in pull["rules"].as_array().into_iter().flatten() {
        fields.push(("policy", text(rule)));
    }
    fields
}

async fn inspect(node: &Node, output: Output, image: String) -> Result<(), CliError> {
    let mut client = BrowseClient::new(node.channel.clone()).max_decoding_message_size(usize::MAX);
    let first = image.split_once('/');
    let without_host = first.filter(|(host, _)| host.contains(['.', ':']) || *host == "localhost");
    let without_host = without_host.map(|(_, rest)| rest.to_owned());
    let mut details = client.get_image(GetImageRequest { image }).await;
    // A repository's name may begin like a host, as in a cache of `docker.io`, so it is tried first.
    if let (Err(status), Some(image)) = (&details, without_host)
        && matches!(status.code(), Code::NotFound | Code::InvalidArgument)
    {
        details = client.get_image(GetImageRequest { image }).await;
    }
    let details = details.map_err(|status| node.failed(&status))?.into_inner();
    let document: Value = serde_json::from_str(&details.json)
        .map_err(|error| CliError::general(error.to_string()))?;

    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let all = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let joined = |value: &Value| Vec::from_iter(all(value).iter().map(text)).join(", ");
    let bytes = |value: &Value| value.as_u64().map(size).unwrap_or_default();
    let short = |item: &Value| short_digest(&text(&item["digest"])).to_owned();
    let summary = &document["summary"];
    let mut fields = vec![
        ("repository", text(&document["repository"])),
        ("digest", text(&summary["digest"])),
        ("tags", or_dash(&joined(&document["tags"]))),
        ("type", text(&summary["media_type"])),
        ("platforms", joined(&summary["platforms"])),
        ("not copied", joined(&summary["omitted_platforms"])),
        ("size", bytes(&summary["size"])),
        (
            "pushed",
            time(summary["pushed_at_unix_ms"].as_u64().unwrap_or(0)),
        ),
        (
            "last pulled",
            time(summary["pulled_at_unix_ms"].as_u64().unwrap_or(0)),
        ),
        ("signature", text(&summary["signature"])),
        ("part of", joined(&document["indexes"])),
        ("attached to", text(&document["subject"])),
        ("unsupported", text(&summary["scan"]["unsupported_os"])),
    ];
    fields.extend(pull_fields(&summary["pull"]));
    fields.extend(all(&document["used_by"]).iter().map(|it| {
        (
            "in use by",
            format!("{}  {}", text(&it["source"]), joined(&it["workloads"])),
        )
    }));
    fields.extend(all(&document["manifests"]).iter().map(|it| {
        (
            "manifest",
            format!(
                "{}  {}  {}",
                short(it),
                text(&it["platform"]),
                bytes(&it["size"])
            ),
        )
    }));
    let layers = all(&document["layers"]);
    fields.extend(
        layers
            .iter()
            .filter(|it| it["digest"].is_string())
            .map(|it| ("layer", format!("{}  {}", short(it), bytes(&it["size"])))),
    );
    fields.extend(all(&document["attachments"]).iter().map(|it| {
        (
            "attachment",
            format!("{}  {}", short(it), text(&it["artifact_type"])),
        )
    }));
    fields.extend(
        all(&document["notices"])
            .iter()
            .map(|it| ("note", text(it))),
    );
    let mut table = Table::of_fields();
    for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_empty()) {
        table.field(name, value);
    }
    print_either(output, &document, &table.to_string())
}

async fn delete(
    node: &Node,
    output: Output,
    mut request: DeleteImagesRequest,
    yes: bool,
) -> Result<(), CliError> {
    let call = async |request| {
        let response = ImagesClient::new(node.channel.clone())
            .delete_images(request)
            .await;
        response
            .map(tonic::Response::into_inner)
            .map_err(|status| node.failed(&status))
    };
    if !yes && !request.dry_run {
        let plan = call(DeleteImagesRequest {
            dry_run: true,
            ..request.clone()
        })
        .await?;
        print_note(&describe(&plan, true));
        prompt::require(false, "Delete these images?")?;
        // A tag may move while the operator reads the list.
        request.images = plan
            .images
            .iter()
            .map(|it| format!("{}@{}", plan.repository, it.digest))
            .collect();
    }
    let is_dry = request.dry_run;
    let response = call(request).await?;
    let images = response.images.iter().map(|image| {
        json!({
            "digest": image.digest,
            "tags": image.tags,
            "tag_count": image.tag_count,
            "manifests": image.manifests,
            "bytes": image.size,
            "used_by": image.used_by,
        })
    });
    let document = json!({
        "repository": response.repository,
        "images": Vec::from_iter(images),
        "is_dry_run": is_dry,
        "freed_in_ms": response.freed_in_ms,
        "run": (response.run > 0).then_some(response.run),
    });
    print_either(output, &document, &describe(&response, is_dry))
}

fn describe(response: &DeleteImagesResponse, is_dry: bool) -> String {
    let mut table = Table::new(&[
        left("DIGEST"),
        left("TAGS"),
        right("MANIFESTS"),
        right("SIZE"),
        left("IN USE BY"),
    ]);
    for image in &response.images {
        table.row([
            short_digest(&image.digest).to_owned(),
            tag_list(&image.tags, image.tag_count),
            image.manifests.to_string(),
            size(image.size),
            or_dash(&image.used_by.join(",")),
        ]);
    }
    let images = count(response.images.len() as u64, "image");
    let (name, bytes) = (
        &response.repository,
        size(response.images.iter().map(|it| it.size).sum()),
    );
    let mut lines = vec![match response.run {
        _ if is_dry => format!("{table}deleting {images} would remove {bytes} from {name}"),
        0 => format!("{table}deleted {images} ({bytes}) from {name}"),
        _ => format!("{table}moved {images} ({bytes}) from {name} to the trash"),
    }];
    lines.extend(present(response.space_note.clone()));
    if response.run > 0 {
        let run = response.run;
        lines.push(format!(
            "to undo, run `roadstead trash restore --run {run}`"
        ));
    }
    lines.join("\n")
}
