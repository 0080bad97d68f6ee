//! `roadstead get`: prints resources as a table, or as documents that `apply` reads.

use clap::{Args, ValueEnum};
use roadstead_cluster::resources::kind_name;
use roadstead_proto::rpc::resources::{Entry, GetResourceRequest, Kind};
use serde_json::Value;

use super::kind;
use crate::cli::print_warning;
use crate::cli::remote::{CliError, Connection, EXIT_CODES, Node, print, print_json};
use crate::cli::table::{Table, left, right};
use crate::config::resources::{fields, to_json, to_yaml};

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(in crate::cli) struct Get {
    #[command(flatten)]
    connection: Connection,
    /// Kind of resource, such as projects, users, groups or robots.
    #[arg(value_parser = kind)]
    kind: Kind,
    /// Name of one resource.
    name: Option<String>,
    /// List only what belongs to this project.
    #[arg(long, value_name = "NAME", conflicts_with = "name")]
    project: Option<String>,
    /// Output format. `apply` reads yaml and json.
    #[arg(short = 'o', long = "output", value_name = "OUTPUT", value_enum, default_value_t = Format::Table)]
    format: Format,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    Table,
    Yaml,
    Json,
}

pub(in crate::cli) async fn get(arguments: Get) -> Result<(), CliError> {
    let entries = fetch(&arguments).await?;
    let kind = kind_name(arguments.kind);
    for entry in entries
        .iter()
        .filter(|it| it.version > 0 && !it.source.is_empty())
    {
        print_warning(&format!(
            "{kind} {} is both a resource and in `{}` of the node's configuration, which applies; remove one of the two",
            entry.name(),
            entry.source
        ));
    }
    entries
        .iter()
        .flat_map(|it| &it.problems)
        .for_each(|it| print_warning(it));
    match arguments.format {
        Format::Table => print(&table(&entries).to_string()),
        Format::Yaml => print(&Vec::from_iter(entries.iter().map(yaml)).join("---\n")),
        Format::Json => {
            let stored = entries
                .iter()
                .filter(|it| it.source.is_empty() || arguments.name.is_some());
            let mut documents = stored.flat_map(|it| &it.resource).map(to_json);
            match arguments.name {
                Some(_) => print_json(&documents.next().unwrap_or_default()),
                None => print_json(&documents.collect()),
            }
        }
    }
}

async fn fetch(arguments: &Get) -> Result<Vec<Entry>, CliError> {
    let node = Node::open(&arguments.connection.target()?).await?;
    let (mut client, kind) = (node.resources(), arguments.kind.into());
    if let Some(name) = arguments.name.clone() {
        let entry = client.get_resource(GetResourceRequest { kind, name }).await;
        return Ok(vec![
            entry.map_err(|status| node.rejected(&status))?.into_inner(),
        ]);
    }
    let project = arguments.project.as_deref().unwrap_or_default();
    node.list_resources(arguments.kind, project).await
}

/// What the configuration defines becomes a comment, because applying it would be an error.
fn yaml(entry: &Entry) -> String {
    let document = entry.resource.as_ref().map(to_yaml).unwrap_or_default();
    if entry.source.is_empty() {
        return document;
    }
    let text = format!(
        "Read-only: defined by `{}` in the configuration.\n{document}",
        entry.source
    );
    text.lines().flat_map(|line| ["# ", line, "\n"]).collect()
}

fn table(entries: &[Entry]) -> Table {
    let mut table = Table::new(&[
        left("NAME"),
        right("VERSION"),
        left("SOURCE"),
        left("DETAILS"),
    ]);
    for entry in entries {
        let fields = entry.resource.as_ref().map(fields).unwrap_or_default();
        let details = fields
            .as_object()
            .into_iter()
            .flatten()
            .map(|(key, value)| match value {
                Value::Array(items) => format!("{key}={}", items.len()),
                Value::Object(sections) => format!(
                    "{key}={}",
                    Vec::from_iter(sections.keys().map(String::as_str)).join(",")
                ),
                Value::String(text) if !text.contains(' ') => format!("{key}={text}"),
                value => format!("{key}={value}"),
            });
        let (version, source) = match entry.source.as_str() {
            "" => (entry.version.to_string(), "resource".to_owned()),
            key => ("-".to_owned(), format!("{key} (read-only)")),
        };
        table.row([
            entry.name().to_owned(),
            version,
            source,
            Vec::from_iter(details).join(" "),
        ]);
    }
    table
}
