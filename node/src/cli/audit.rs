//! `roadstead audit`: search the audit log.

use std::io;

use clap::{Args, Subcommand};
use roadstead_proto::rpc::events::events_client::EventsClient;
use roadstead_proto::rpc::events::{AuditEntry, AuditPage, ListAuditEntriesRequest};
use serde_json::{Value, json};
use tonic::{Response, Status};

use super::format::time;
use super::remote::{CliError, EXIT_CODES, Node, Options, Output, print_either};
use super::table::{Table, left};
use super::write_line;
use crate::base::format::parse_time;

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(super) struct Arguments {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List changes and administration calls, newest first.
    List {
        /// Show only this project, or repositories that match this name or glob.
        #[arg(long, value_name = "GLOB")]
        repository: Option<String>,
        /// Show only this user.
        #[arg(long)]
        user: Option<String>,
        /// Show only actions that contain this text, such as delete.
        #[arg(long, value_name = "TEXT")]
        action: Option<String>,
        /// Start at this time: an age such as 24h, a UTC date, or an RFC 3339 timestamp.
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        since: Option<u64>,
        /// End before this time.
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        until: Option<u64>,
        #[command(flatten)]
        paging: Paging,
    },
}

#[derive(Debug, Args)]
pub(super) struct Paging {
    /// Maximum number of entries; 0 lists all.
    #[arg(long, default_value_t = 100)]
    limit: usize,
    /// Continue with the entries before this sequence number.
    #[arg(long, value_name = "SEQUENCE")]
    before: Option<u64>,
}

impl Paging {
    /// Calls `fetch(before, limit)` until there are enough entries or no more pages.
    pub(super) async fn collect(
        self,
        mut fetch: impl AsyncFnMut(Option<u64>, u32) -> Result<Response<AuditPage>, Status>,
    ) -> Result<AuditPage, Status> {
        let wanted = super::browse::wanted(self.limit);
        let missing = |found: usize| u32::try_from(wanted - found).unwrap_or(u32::MAX);
        let mut all = fetch(self.before, missing(0)).await?.into_inner();
        while all.next.is_some() && all.entries.len() < wanted {
            let page = fetch(all.next, missing(all.entries.len()))
                .await?
                .into_inner();
            all.entries.extend(page.entries);
            all.next = page.next;
        }
        Ok(all)
    }
}

pub(super) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let Command::List {
        repository,
        user,
        action,
        since,
        until,
        paging,
    } = command;
    let node = Node::connect(&options).await?;
    let mut client = EventsClient::new(node.channel.clone());
    let page = paging.collect(async |before, limit| {
        let request = ListAuditEntriesRequest {
            repository: repository.clone().unwrap_or_default(),
            user: user.clone().unwrap_or_default(),
            action: action.clone().unwrap_or_default(),
            since_unix_ms: since.unwrap_or_default(),
            until_unix_ms: until,
            before,
            limit,
        };
        client.list_audit_entries(request).await
    });
    let page = page.await.map_err(|status| node.failed(&status))?;
    let mut table = Table::new(&["TIME", "USER", "ADDRESS", "ACTION", "TARGET"].map(left));
    for entry in &page.entries {
        table.row([
            time(entry.at_unix_ms),
            or_dash(&entry.user),
            or_dash(&entry.address),
            entry.action.clone(),
            target(entry),
        ]);
    }
    print_page(options.output, &page, &table)
}

pub(super) fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

fn target(entry: &AuditEntry) -> String {
    let mut text = entry.repository.clone();
    for (prefix, part) in [
        (":", &entry.tag),
        ("@", &entry.digest),
        (" ", &entry.detail),
        (" credential=", &entry.credential),
        (" failed: ", &entry.error),
    ] {
        if !part.is_empty() {
            text.extend([prefix, part]);
        }
    }
    text.trim_start().to_owned()
}

pub(super) fn print_page(output: Output, page: &AuditPage, table: &Table) -> Result<(), CliError> {
    let entries: Vec<_> = page.entries.iter().map(document).collect();
    let document = json!({ "entries": entries, "next": page.next });
    print_either(output, &document, &table.to_string())?;
    if let (Output::Table, Some(next)) = (output, page.next) {
        write_line(
            io::stderr(),
            &format!("for older entries, add --before {next}"),
        );
    }
    Ok(())
}

fn document(entry: &AuditEntry) -> Value {
    json!({
        "sequence": entry.sequence,
        "at_unix_ms": entry.at_unix_ms,
        "action": entry.action,
        "repository": entry.repository,
        "tag": entry.tag,
        "digest": entry.digest,
        "previous_digest": entry.previous_digest,
        "detail": entry.detail,
        "error": entry.error,
        "user": entry.user,
        "credential": entry.credential,
        "address": entry.address,
        "user_agent": entry.user_agent,
        "request_id": entry.request_id,
    })
}
