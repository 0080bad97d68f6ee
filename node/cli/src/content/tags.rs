//! `roadstead tag`: list and delete tags, show the history of one, and restore an earlier value.

use clap::{Args, Subcommand};
use roadstead_base::net::agent::COMMAND_AGENT;
use roadstead_proto::Reference;
use roadstead_proto::rpc::events::events_client::EventsClient;
use roadstead_proto::rpc::events::{ListTagHistoryRequest, RestoreTagRequest};
use roadstead_registry::manifests::image_deletion::ShortDigest;
use serde_json::json;

use super::browse::{TagList, list_tags};
use crate::connection::registry::Location;
use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, Output, print_either};
use crate::format::time;
use crate::operations::audit::{Paging, or_dash, print_page};
use crate::terminal::table::{Table, left};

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
    /// List the tags of a repository, newest first.
    List(TagList),
    /// Delete a tag, and keep its image and the image's other tags.
    Delete {
        /// The tag, such as team/app:latest.
        #[arg(value_name = "REPOSITORY:TAG", value_parser = parse_name)]
        name: Name,
        #[command(flatten)]
        registry: Location,
    },
    /// Show what a tag has pointed to, newest first.
    History {
        /// The tag, such as team/app:latest.
        #[arg(value_name = "REPOSITORY:TAG", value_parser = parse_name)]
        name: Name,
        #[command(flatten)]
        paging: Paging,
    },
    /// Point a tag back at an earlier manifest.
    Restore {
        /// The tag, such as team/app:latest.
        #[arg(value_name = "REPOSITORY:TAG", value_parser = parse_name)]
        name: Name,
        /// Manifest digest, in full or as its first digits. Defaults to the tag's previous value.
        digest: Option<ShortDigest>,
    },
}

/// A repository and a tag.
type Name = (String, String);

fn parse_name(text: &str) -> Result<Name, &'static str> {
    let (repository, tag) = text.split_once(':').ok_or("expected REPOSITORY:TAG")?;
    Ok((repository.to_owned(), tag.to_owned()))
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let (node, output) = (options.connect(), options.output);
    match command {
        Command::List(list) => list_tags(node.await?, output, list).await,
        Command::Delete { name, registry } => Box::pin(delete(&options, &registry, name)).await,
        Command::History { name, paging } => history(node.await?, output, name, paging).await,
        Command::Restore { name, digest } => restore(node.await?, output, name, digest).await,
    }
}

async fn delete(
    options: &Options,
    location: &Location,
    (repository, tag): Name,
) -> Result<(), CliError> {
    let (Ok(name), Ok(parsed)) = (repository.parse(), tag.parse()) else {
        return Err(CliError::usage("expected REPOSITORY:TAG, without a host"));
    };
    let client = location.connect(&options.target()?, COMMAND_AGENT).await?;
    let deleted = client.delete_existing(&name, &Reference::Tag(parsed)).await;
    deleted.map_err(|error| match error.is_not_found() {
        true => CliError::not_found(format!("tag {repository}:{tag} not found")),
        false if error.is_denied() => CliError::refused(
            error
                .to_string()
                .replace("the remote registry", "the registry"),
        ),
        false => CliError::of_registry(&error),
    })?;
    print_either(
        options.output,
        &json!({ "repository": repository, "tag": tag, "is_deleted": true }),
        &format!(
            "deleted the tag {repository}:{tag}\nto undo, run `roadstead trash restore {repository}:{tag}`"
        ),
    )
}

async fn history(node: Node, output: Output, name: Name, paging: Paging) -> Result<(), CliError> {
    let mut client = EventsClient::new(node.channel.clone());
    let page = paging.collect(async |before, limit| {
        let (repository, tag) = name.clone();
        client
            .list_tag_history(ListTagHistoryRequest {
                repository,
                tag,
                before,
                limit,
            })
            .await
    });
    let page = page.await.map_err(|status| node.failed(&status))?;
    let mut table = Table::new(&["TIME", "USER", "CHANGE", "DIGEST"].map(left));
    for entry in &page.entries {
        let (change, digest) = match (entry.previous_digest.as_str(), entry.digest.as_str()) {
            (previous, "") => ("deleted", previous),
            ("", digest) => ("created", digest),
            (_, digest) => ("moved", digest),
        };
        table.row([
            time(entry.at_unix_ms),
            or_dash(&entry.user),
            change.to_owned(),
            digest.to_owned(),
        ]);
    }
    print_page(output, &page, &table)
}

async fn restore(
    node: Node,
    output: Output,
    (repository, tag): Name,
    digest: Option<ShortDigest>,
) -> Result<(), CliError> {
    let request = RestoreTagRequest {
        repository: repository.clone(),
        tag: tag.clone(),
        digest: digest.map(|it| it.to_string()).unwrap_or_default(),
    };
    let response = EventsClient::new(node.channel.clone())
        .restore_tag(request)
        .await;
    let digest = node.reply(response)?.digest;
    let document = json!({ "repository": repository, "tag": tag, "digest": digest });
    print_either(
        output,
        &document,
        &format!("{repository}:{tag} now points to {digest}"),
    )
}
