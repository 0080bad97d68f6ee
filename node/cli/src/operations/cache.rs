//! `roadstead cache`: warms and shows the blob cache of each node.

use clap::{Args, Subcommand};
use roadstead_images::browse::present;
use roadstead_proto::rpc::admin::cache_client::CacheClient;
use roadstead_proto::rpc::admin::{GetCacheStatusRequest, NodeCache, WarmCacheRequest};
use serde_json::json;

use super::audit::or_dash;
use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, Output, print_either};
use crate::format::{count, size};
use crate::terminal::table::Table;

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
    /// Load an image on all nodes before a rollout. Exits with status 1 if any node lacks part of it.
    Warm {
        /// REPOSITORY:TAG or REPOSITORY@DIGEST.
        image: String,
        /// Load only this platform of an index, such as linux/amd64. Can be repeated.
        #[arg(long, value_name = "OS/ARCH[/VARIANT]")]
        platform: Vec<String>,
    },
    /// Show the size and hit counts of each node's cache.
    Status,
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let node = options.connect().await?;
    match command {
        Command::Status => status(&node, options.output).await,
        Command::Warm { image, platform } => {
            let request = WarmCacheRequest {
                image,
                platforms: platform,
                local: false,
            };
            warm(&node, options.output, request).await
        }
    }
}

async fn status(node: &Node, output: Output) -> Result<(), CliError> {
    let mut client = CacheClient::new(node.channel.clone());
    let response = client
        .get_cache_status(GetCacheStatusRequest::default())
        .await;
    let nodes = node.reply(response)?.nodes;
    let known = |cache: &NodeCache, text: String| match cache.is_enabled {
        true => text,
        false => "-".to_owned(),
    };
    let table = Table::of(&nodes)
        .left("NODE", |it| it.node)
        .left("ADDRESS", |it| or_dash(&it.address))
        .right("BLOBS", |it| known(it, it.blobs.to_string()))
        .right("SIZE", |it| known(it, size(it.size)))
        .right("CAPACITY", |it| known(it, size(it.capacity)))
        .right("HITS", |it| known(it, it.hits.to_string()))
        .right("MISSES", |it| known(it, it.misses.to_string()))
        .right("ERRORS", |it| known(it, it.errors.to_string()))
        .left("STATE", |it| match it.failure.as_str() {
            "" if it.is_enabled => "enabled",
            "" => "disabled",
            failure => failure,
        });
    let document = json!({ "nodes": nodes });
    print_either(output, &document, &table.to_string())
}

async fn warm(node: &Node, output: Output, request: WarmCacheRequest) -> Result<(), CliError> {
    let mut client = CacheClient::new(node.channel.clone());
    let failed = |status| node.failed(&status);
    let mut events = node.reply(client.warm_cache(request).await)?;
    let mut nodes = Vec::new();
    while let Some(warmed) = events.message().await.map_err(failed)? {
        nodes.push(warmed);
    }
    nodes.sort_by_key(|warmed| warmed.node);
    let table = Table::of(&nodes)
        .left("NODE", |it| it.node)
        .left("ADDRESS", |it| or_dash(&it.address))
        .right("BLOBS", |it| it.blobs)
        .right("SIZE", |it| size(it.size))
        .right("DOWNLOADED", |it| size(it.downloaded))
        .left("STATE", |it| present(it.failure.as_str()).unwrap_or("warm"));
    let digest = nodes.first().map(|warmed| &warmed.digest);
    let document = json!({ "digest": digest, "nodes": nodes });
    print_either(output, &document, &table.to_string())?;
    match nodes
        .iter()
        .filter(|warmed| !warmed.failure.is_empty())
        .count()
    {
        0 => Ok(()),
        cold => Err(CliError::general(format!(
            "the image is not cached on {}",
            count(cold as u64, "node")
        ))),
    }
}
