//! `roadstead audit`: search the audit log.

use clap::{Args, Subcommand};
use roadstead_base::format::parse_time;
use roadstead_proto::rpc::events::events_client::EventsClient;
use roadstead_proto::rpc::events::{AuditEntry, AuditPage, ListAuditEntriesRequest};
use roadstead_registry::audit::{Row, Rows, Search, Sentence, is_scanner};
use serde_json::json;
use tonic::{Response, Status};

use crate::connection::remote::{CliError, EXIT_CODES, Options, Output, print_either};
use crate::format::time;
use crate::print_note;
use crate::terminal::table::{Table, left};

/// Entries that the table requests at a time.
const ENTRIES_PER_CALL: u32 = 500;

/// Characters of long notes that a row shows, and of any cell.
const CUT_NOTES_CHARS: usize = 200;
const CELL_CHARS_MAX: usize = 4_000;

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
    /// List changes and administration calls, newest first.
    ///
    /// The table has one row for each action, and leaves out the scanner and the uploads of layers.
    /// JSON output includes them. Pulls are only in each node's access log.
    List {
        /// Show only this project, or repositories that match this name or glob.
        #[arg(long, visible_alias = "project", value_name = "GLOB")]
        repository: Option<String>,
        /// Show only this user.
        #[arg(long)]
        user: Option<String>,
        /// Show only actions that contain this text, such as delete, restore or access.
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
pub(crate) struct Paging {
    /// Maximum number of entries; 0 lists all.
    #[arg(long, default_value_t = 100)]
    limit: usize,
    /// Continue with the entries before this sequence number.
    #[arg(long, value_name = "SEQUENCE")]
    before: Option<u64>,
}

impl Paging {
    /// Calls `fetch(before, limit)` until there are enough entries or no more pages.
    pub(crate) async fn collect(
        self,
        mut fetch: impl AsyncFnMut(Option<u64>, u32) -> Result<Response<AuditPage>, Status>,
    ) -> Result<AuditPage, Status> {
        let wanted = crate::content::browse::wanted(self.limit);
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

    /// Like [`Self::collect`], but the limit counts rows. The returned page has no entries.
    async fn collect_rows(
        self,
        action: &str,
        mut fetch: impl AsyncFnMut(Option<u64>, u32) -> Result<Response<AuditPage>, Status>,
    ) -> Result<(AuditPage, Vec<Row>), Status> {
        let mut rows = Rows::new(self.before, crate::content::browse::wanted(self.limit));
        loop {
            let mut page = fetch(rows.next, ENTRIES_PER_CALL).await?.into_inner();
            let mut entries = std::mem::take(&mut page.entries);
            // After a full page, the next one may have more entries of the last row.
            let is_short = entries.len() < ENTRIES_PER_CALL as usize;
            entries.retain(|entry| is_shown(entry, action));
            rows.extend(entries, page.next);
            if !rows.is_open() || rows.is_full() && is_short {
                page.next = rows.next;
                return Ok((page, rows.rows));
            }
        }
    }
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let Command::List {
        repository,
        user,
        action,
        since,
        until,
        paging,
    } = command;
    let node = options.connect().await?;
    let is_table = matches!(options.output, Output::Table);
    let action = action.unwrap_or_default().to_lowercase();
    let mut client = EventsClient::new(node.channel.clone());
    let fetch = async |before: Option<u64>, limit: u32| {
        let request = ListAuditEntriesRequest {
            repository: repository.clone().unwrap_or_default(),
            user: user.clone().unwrap_or_default(),
            action: action.clone(),
            matches_wording: is_table,
            since_unix_ms: since.unwrap_or_default(),
            until_unix_ms: until,
            before,
            limit,
        };
        client.list_audit_entries(request).await
    };
    let (page, table, is_empty) = if is_table {
        let found = paging.collect_rows(&action, fetch).await;
        let (page, rows) = found.map_err(|status| node.failed(&status))?;
        (page, table(&rows, !action.is_empty()), rows.is_empty())
    } else {
        let found = paging.collect(fetch).await;
        let page = found.map_err(|status| node.failed(&status))?;
        (page, Table::of_fields(), false)
    };
    print_page(options.output, &page, &table)?;
    let search = Search {
        action: &action,
        names_repository: repository.is_some(),
        since_unix_ms: since,
        until_unix_ms: until,
    };
    for note in search.notes(page.begins_at_unix_ms, is_empty) {
        print_note(&format!("note: {note}"));
    }
    Ok(())
}

/// Like the page, the table leaves out the scanner and the uploads of layers, unless the search is
/// for them.
fn is_shown(entry: &AuditEntry, action: &str) -> bool {
    let is_layer = matches!(entry.action.as_str(), "blob.push" | "blob.mount");
    let asks_for_layers = ["blob", "mount", "upload"]
        .iter()
        .any(|it| action.contains(it));
    (!is_layer || asks_for_layers || !entry.cause.is_empty())
        && (!is_scanner(&entry.action, &entry.credential) || action.starts_with("scan"))
}

/// Long notes get lines of their own if `is_complete`, and are cut off otherwise.
fn table(rows: &[Row], is_complete: bool) -> Table {
    let mut table = Table::new(&["TIME", "ADDRESS", "ACTION", "DESCRIPTION"].map(left));
    for row in rows {
        let (entry, mut sentence) = (&row.newest, Sentence::of(row));
        let is_short = sentence.is_short();
        if !entry.credential.is_empty() {
            (sentence.notes).push(format!("credential: {}", entry.credential));
        }
        let (text, notes) = (
            clip(&sentence.text, CELL_CHARS_MAX),
            sentence.notes.join("; "),
        );
        let (text, lines) = match notes.as_str() {
            "" => (text, Vec::new()),
            notes if is_short => (format!("{text} ({notes})"), Vec::new()),
            _ if is_complete => (text, sentence.notes),
            notes => (
                format!("{text} ({})", clip(notes, CUT_NOTES_CHARS)),
                Vec::new(),
            ),
        };
        let address = or_dash(&entry.address);
        table.row([time(entry.at_unix_ms), address, sentence.action, text]);
        for line in lines {
            let line = format!("  {}", clip(&line, CELL_CHARS_MAX));
            table.row([String::new(), String::new(), String::new(), line]);
        }
    }
    table
}

fn clip(text: &str, characters: usize) -> String {
    match text.char_indices().nth(characters) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

pub(crate) fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

pub(crate) fn print_page(output: Output, page: &AuditPage, table: &Table) -> Result<(), CliError> {
    let document = json!({ "entries": page.entries, "next": page.next });
    print_either(output, &document, &table.to_string())?;
    if let Some(next) = page.next {
        print_note(&format!(
            "for older entries, add --before {next}; --limit 0 lists all"
        ));
    }
    Ok(())
}
