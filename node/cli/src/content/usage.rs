//! `roadstead usage`: shows sizes by prefix and repository.

mod history;

use clap::Args;
use roadstead_policy::usage::used;
use roadstead_proto::rpc::policy::policies_client::PoliciesClient;
use roadstead_proto::rpc::policy::{ListUsageRequest, PrefixSize, UsagePage};
use serde_json::{Value, json};

use crate::connection::remote::{CliError, EXIT_CODES, Options, Output, print, print_json};
use crate::format::{size, time};
use crate::terminal::table::Table;

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: Options,
    /// Show only this repository and those below it, such as team-a.
    prefix: Option<String>,
    #[command(flatten)]
    history: history::Arguments,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let (options, prefix) = (arguments.options, arguments.prefix.unwrap_or_default());
    let node = options.connect().await?;
    if arguments.history.are_given() {
        return history::run(&node, options.output, prefix, arguments.history).await;
    }
    let mut client = PoliciesClient::new(node.channel.clone());
    let mut all = UsagePage {
        is_complete: true,
        ..UsagePage::default()
    };
    loop {
        let request = ListUsageRequest {
            prefix: prefix.clone(),
            last: all.next,
        };
        let page = node.reply(client.list_usage(request).await)?;
        all.prefixes.extend(page.prefixes);
        all.repositories.extend(page.repositories);
        all.is_complete &= page.is_complete;
        all.size = page.size;
        all.pending = page.pending;
        all.next = page.next;
        if all.next.is_empty() {
            break;
        }
    }
    all.prefixes.sort_by(|a, b| a.prefix.cmp(&b.prefix));
    all.prefixes.dedup_by(|a, b| a.prefix == b.prefix);
    match options.output {
        Output::Json => print_json(&document(&all)),
        Output::Table => print(&tables(&all)),
    }
}

pub(crate) fn prefix_json(row: &PrefixSize) -> Value {
    json!({
        "prefix": row.prefix,
        "bytes": row.size,
        "used_bytes": used(row),
        "limit_bytes": row.limit,
        "pending_bytes": row.pending,
        "manifest_bytes": row.manifest_bytes,
    })
}

fn document(usage: &UsagePage) -> Value {
    let repositories = usage.repositories.iter().map(|row| {
        json!({
            "name": row.name,
            "bytes": row.size,
            "tags": row.tags,
            "pushed_at_unix_ms": row.pushed_at_unix_ms,
        })
    });
    json!({
        "bytes": usage.size,
        "pending_bytes": usage.pending,
        "is_complete": usage.is_complete,
        "prefixes": Vec::from_iter(usage.prefixes.iter().map(prefix_json)),
        "repositories": Vec::from_iter(repositories),
    })
}

fn tables(usage: &UsagePage) -> String {
    let repositories = Table::of(&usage.repositories)
        .left("REPOSITORY", |it| &it.name)
        .right("SIZE", |it| size(it.size))
        .right("TAGS", |it| it.tags)
        .left("LAST PUSH", |it| time(it.pushed_at_unix_ms));
    let dash = || "-".to_owned();
    let total = PrefixSize {
        prefix: "(total)".to_owned(),
        size: usage.size,
        pending: usage.pending,
        ..PrefixSize::default()
    };
    let rows = Vec::from_iter(usage.prefixes.iter().chain([&total]));
    let prefixes = Table::of(&rows)
        .left("PREFIX", |it| &it.prefix)
        .right("SIZE", |it| size(used(it)))
        .right("QUOTA", |it| it.limit.map_or_else(dash, size))
        .right("USED", |it| {
            let percent = used(it).saturating_mul(100).checked_div(it.limit());
            percent.map_or_else(dash, |it| format!("{it}%"))
        })
        .right("PENDING", |it| size(it.pending))
        .right("MANIFESTS", |it| {
            it.limit.map_or_else(dash, |_| size(it.manifest_bytes))
        });
    let note = if usage.is_complete {
        ""
    } else {
        "Sizes are incomplete: older content is still being counted."
    };
    format!("{repositories}\n{prefixes}\n{note}")
}
