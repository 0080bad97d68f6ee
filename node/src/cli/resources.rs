//! `roadstead apply`, `get` and `delete`: manage replicated resources with YAML documents.

pub(super) mod files;
mod listing;

use std::path::PathBuf;

use clap::Args;
use prost::Message;
use roadstead_cluster::resources::kind_name;
use roadstead_proto::rpc::resources::resource_result::Effect;
use roadstead_proto::rpc::resources::resources_client::ResourcesClient;
use roadstead_proto::rpc::resources::{
    ApplyResourcesRequest, DeleteResourceRequest, Kind, ResourceResult, ResourceResults,
};
use serde_json::json;
use tonic::{Code, Status};

pub(super) use self::listing::{Get, get};
use super::print_warning;
use super::remote::{Channel, CliError, EXIT_CODES, Node, Options, Output, print, print_json};
use crate::config::resources::{kind_names, parse_kind};
use crate::manage::resources::limits::REQUEST_BYTES_MAX;

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(super) struct Apply {
    #[command(flatten)]
    options: Options,
    /// YAML or JSON file, a directory of them, or - for standard input. Repeatable.
    #[arg(short, long = "file", value_name = "PATH", required = true)]
    files: Vec<PathBuf>,
    /// Report what would change without changing it.
    #[arg(long)]
    dry_run: bool,
    /// Delete resources that are not in the files, of the kinds that are. Never deletes images.
    #[arg(long)]
    prune: bool,
    /// Like --prune, and also prune this kind if the files have none of it. Repeatable.
    #[arg(long = "prune-kind", value_name = "KIND", value_parser = kind)]
    prune_kinds: Vec<Kind>,
}

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(super) struct Delete {
    #[command(flatten)]
    options: Options,
    /// Kind of resource, such as project or user.
    #[arg(value_parser = kind)]
    kind: Kind,
    /// Name of the resource.
    name: String,
    /// Fail unless the resource has this version.
    #[arg(long, value_name = "VERSION")]
    if_version: Option<u64>,
    /// Report what would change without changing it.
    #[arg(long)]
    dry_run: bool,
}

fn kind(text: &str) -> Result<Kind, String> {
    parse_kind(text).ok_or_else(|| format!("expected one of {}", kind_names()))
}

pub(super) fn client(node: &Node) -> ResourcesClient<Channel> {
    // A response repeats the summaries of the command, and adds the unchanged names.
    ResourcesClient::new(node.channel.clone()).max_decoding_message_size(2 * REQUEST_BYTES_MAX)
}

fn failed(node: &Node, status: &Status) -> CliError {
    match status.code() {
        Code::Aborted | Code::AlreadyExists => CliError::refused(status.message()),
        Code::InvalidArgument => CliError::config(status.message()),
        _ => node.failed(status),
    }
}

pub(super) async fn apply(arguments: Apply) -> Result<(), CliError> {
    let request = ApplyResourcesRequest {
        documents: files::load(&arguments.files)?,
        dry_run: arguments.dry_run,
        prune: arguments.prune,
        prune_kinds: arguments.prune_kinds.into_iter().map(Into::into).collect(),
    };
    if request.documents.is_empty() && request.prune_kinds.is_empty() {
        return Err(CliError::config("the files contain no resources"));
    }
    if request.encoded_len() > REQUEST_BYTES_MAX {
        return Err(CliError::config(format!(
            "at most {REQUEST_BYTES_MAX} bytes of resources can be applied together"
        )));
    }
    let node = Node::connect(&arguments.options).await?;
    let applied = client(&node).apply_resources(request).await;
    let results = applied.map_err(|status| failed(&node, &status))?;
    report(
        arguments.options.output,
        results.get_ref(),
        arguments.dry_run,
    )
}

pub(super) async fn delete(arguments: Delete) -> Result<(), CliError> {
    let request = DeleteResourceRequest {
        kind: arguments.kind.into(),
        name: arguments.name,
        version: arguments.if_version,
        dry_run: arguments.dry_run,
    };
    let node = Node::connect(&arguments.options).await?;
    let deleted = client(&node).delete_resource(request).await;
    let results = deleted.map_err(|status| failed(&node, &status))?;
    report(
        arguments.options.output,
        results.get_ref(),
        arguments.dry_run,
    )
}

fn report(output: Output, results: &ResourceResults, is_dry_run: bool) -> Result<(), CliError> {
    let ResourceResults { results, warnings } = results;
    let effect = |result: &ResourceResult| result.effect().as_str_name().to_lowercase();
    if output == Output::Json {
        let results = results.iter().map(|result| {
            json!({
                "kind": kind_name(result.kind()),
                "name": result.name,
                "effect": effect(result),
                "summary": result.summary,
                "version": result.version,
            })
        });
        let results = Vec::from_iter(results);
        return print_json(
            &json!({ "results": results, "warnings": warnings, "is_dry_run": is_dry_run }),
        );
    }
    let mut text = String::new();
    for result in results.iter().filter(|it| it.effect() != Effect::Unchanged) {
        text += &format!(
            "{} {} {}\n",
            kind_name(result.kind()),
            result.name,
            effect(result)
        );
        if result.effect() == Effect::Updated {
            text += &format!("  {}\n", result.summary);
        }
    }
    let counts = [
        Effect::Created,
        Effect::Updated,
        Effect::Deleted,
        Effect::Unchanged,
    ]
    .map(|effect| {
        let count = results.iter().filter(|it| it.effect() == effect).count();
        format!("{count} {}", effect.as_str_name().to_lowercase())
    });
    text += &counts.join(", ");
    if is_dry_run {
        text += " (dry run; nothing was changed)";
    }
    for warning in warnings {
        print_warning(warning);
    }
    print(&text)
}
