//! `roadstead in-use`: manages the sources that report running images.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::milliseconds;
use roadstead_images::browse::present;
use roadstead_proto::rpc::admin::in_use_client::InUseClient;
use roadstead_proto::rpc::admin::{
    BindSourceRequest, ForgetSourceRequest, ListSourcesRequest, ReportInUseRequest, Source,
};
use roadstead_registry::in_use::report;
use serde_json::json;

use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, print_either};
use crate::format::{count, time};
use crate::operations::audit::or_dash;
use crate::print_note;
use crate::terminal::prompt::Confirmation;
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
    /// Create a source or change its settings. Omitted options keep their values.
    Bind {
        /// Name of the source, such as that of a cluster.
        name: String,
        /// The user or robot that may report over HTTP, as it signs in.
        #[arg(long, value_name = "NAME")]
        identity: Option<String>,
        #[command(flatten)]
        scope: crate::grammar::scope::Scope,
        /// Time without a report after which the source counts as silent. Initially 1h.
        #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
        silent_after: Option<Duration>,
    },
    /// Replace the images that a source protects. Exits with status 2 if the report is malformed.
    Report {
        /// Name of the source. An unknown one is created for all repositories.
        #[arg(long, value_name = "NAME")]
        source: String,
        /// A list of references or the JSON output of `kubectl get`, or - for standard input.
        file: PathBuf,
        /// Accept a report that names no image.
        #[arg(long)]
        allow_empty: bool,
    },
    /// List the sources and their last reports.
    List,
    /// Delete a source, which ends the protection of its images.
    Delete {
        /// Name of the source.
        name: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let node = options.connect().await?;
    let mut client = InUseClient::new(node.channel.clone());
    let (document, text) = match command {
        Command::Bind {
            name,
            identity,
            scope,
            silent_after,
        } => {
            let response = client.list_sources(ListSourcesRequest {}).await;
            let sources = node.reply(response)?.sources;
            let former = sources
                .into_iter()
                .find(|it| it.name == name)
                .unwrap_or_default();
            let request = BindSourceRequest {
                name,
                identity: identity.unwrap_or(former.identity),
                repositories: present(scope.patterns()).unwrap_or(former.repositories),
                silent_after_ms: silent_after.map_or(former.silent_after_ms, milliseconds),
            };
            let source = node.reply(client.bind_source(request).await)?;
            (json!(source), table(&[source]))
        }
        Command::Report {
            source,
            file,
            allow_empty,
        } => {
            // Reading a slow pipe must not block the connection's keepalive.
            let parsed = spawn_blocking(move || read(&file)).await;
            let request = ReportInUseRequest {
                source: source.clone(),
                allow_empty,
                ..parsed.map_err(|error| CliError::general(error.to_string()))??
            };
            let unread = request.unread.clone();
            let response = node.reply(client.report_in_use(request).await)?;
            let mut document = json!(response);
            document["unread"] = json!(unread);
            let (added, removed, unresolved) =
                (response.added, response.removed, response.unresolved);
            let mut text = format!(
                "{source} protects {} ({added} added, {removed} removed)",
                count(response.images, "digest")
            );
            for image in &response.restored {
                text += &format!("\nrestored from the trash: {image}");
            }
            for object in &unread {
                text += &format!("\nwarning: {object}");
            }
            for image in &response.trashed {
                text += &format!(
                    "\nwarning: {image} is in use but in the trash; see `roadstead trash restore`"
                );
            }
            if unresolved > 0 {
                text += &format!(
                    "\nnot found in its repositories: {}",
                    count(unresolved, "tag")
                );
            }
            (document, text)
        }
        Command::List => {
            let response = client.list_sources(ListSourcesRequest {}).await;
            let sources = node.reply(response)?.sources;
            (json!({ "sources": sources }), table(&sources))
        }
        Command::Delete { name, confirmation } => {
            let question = format!("Delete the source {name}, and stop protecting its images?");
            confirmation.ask(&question).await?;
            let request = ForgetSourceRequest { name: name.clone() };
            node.reply(client.forget_source(request).await)?;
            (
                json!({ "name": name }),
                format!("removed the source {name}"),
            )
        }
    };
    print_either(options.output, &document, &text)
}

fn read(file: &Path) -> Result<ReportInUseRequest, CliError> {
    let parsed = if file == Path::new("-") {
        report::parse(io::stdin().lock())
    } else {
        File::open(file)
            .map_err(|error| error.to_string())
            .and_then(report::parse)
    };
    parsed.map_err(|reason| {
        CliError::usage(format!("{}: {reason}; nothing was changed", file.display()))
    })
}

/// Returns the state of a source for which automatic removal waits.
fn fault(source: &Source) -> Option<&'static str> {
    if source.is_silent {
        Some("silent")
    } else if source.reported_at_unix_ms == 0 {
        Some("unreported")
    } else {
        (!source.unread.is_empty()).then_some("incomplete")
    }
}

/// Names the sources for which automatic removal waits, and returns whether there are any.
pub(crate) async fn warn_of_awaited(node: &Node) -> bool {
    let mut client = InUseClient::new(node.channel.clone());
    let listed = client.list_sources(ListSourcesRequest {}).await;
    let mut sources = listed.map(|it| it.into_inner().sources).unwrap_or_default();
    sources.retain(|it| fault(it).is_some());
    for Source { name, .. } in &sources {
        let warning = format!(
            "warning: until in-use source `{name}` sends a complete report, its repositories keep \
             their untagged images and what retention moved to the trash. To stop waiting, run \
             `roadstead in-use delete {name}`; its images then lose their protection"
        );
        print_note(&warning);
    }
    !sources.is_empty()
}

fn table(sources: &[Source]) -> String {
    Table::of(sources)
        .left("SOURCE", |it| &it.name)
        .left("IDENTITY", |it| or_dash(&it.identity))
        .left("REPOSITORIES", |it| it.repositories.join(","))
        .right("DIGESTS", |it| it.images)
        .left("LAST REPORT", |it| time(it.reported_at_unix_ms))
        .left("STATE", |it| fault(it).unwrap_or("ok"))
        .to_string()
}
