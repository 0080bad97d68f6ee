//! `roadstead usage --since`: shows pulls, traffic and storage over time.

use clap::Args;
use roadstead_base::format::{growth, parse_time, size};
use roadstead_images::browse::{Grouping, UsageReport, UsageRow};
use roadstead_proto::rpc::admin::GetUsageReportRequest;
use roadstead_proto::rpc::admin::browse_client::BrowseClient;
use serde_json::json;

use crate::connection::remote::{CliError, Node, Output, print, print_either};
use crate::terminal::table::{Table, left, right};

/// A column that is shown only if a row has a value for it.
type Optional = (&'static str, fn(&UsageRow) -> Option<String>);

const OPTIONAL: [Optional; 6] = [
    ("REDIRECTED (EST.)", |it| {
        any_bytes(it.estimated_redirected_bytes)
    }),
    ("SAVED", |it| any_bytes(it.saved_bytes)),
    ("BACKGROUND", |it| any_bytes(it.background_bytes)),
    ("STORED", |it| it.stored_bytes.map(size)),
    ("GROWTH", |it| it.growth_bytes.map(growth)),
    ("LAST USED", |it| it.last_used.clone()),
];

#[derive(Debug, Args)]
#[group(skip)]
pub(super) struct Arguments {
    /// Report pulls, traffic and storage since an age or date, such as 30d or 2026-01-31.
    #[arg(long, value_name = "TIME", value_parser = |it: &str| parse_time(it).map(|_| it.to_owned()))]
    since: Option<String>,
    /// Group that report by this [default: project].
    #[arg(long, value_parser = ["project", "repository", "account", "day"])]
    by: Option<String>,
    /// Print that report in CSV format.
    #[arg(long)]
    csv: bool,
}

impl Arguments {
    pub(super) fn are_given(&self) -> bool {
        self.since.is_some() || self.by.is_some() || self.csv
    }
}

pub(super) async fn run(
    node: &Node,
    output: Output,
    prefix: String,
    arguments: Arguments,
) -> Result<(), CliError> {
    let request = GetUsageReportRequest {
        prefix,
        since: arguments.since.unwrap_or_default(),
        by: arguments.by.unwrap_or_default(),
    };
    let mut client = BrowseClient::new(node.channel.clone()).max_decoding_message_size(usize::MAX);
    let response = node.reply(client.get_usage_report(request).await)?;
    let report: UsageReport = serde_json::from_str(&response.json)
        .map_err(|error| CliError::general(error.to_string()))?;
    if arguments.csv {
        return print(&report.to_csv().replace("\r\n", "\n"));
    }
    print_either(output, &json!(report), &show(&report))
}

fn any_bytes(bytes: u64) -> Option<String> {
    (bytes > 0).then(|| size(bytes))
}

fn show(report: &UsageReport) -> String {
    let rows = || report.rows.iter().chain([&report.total]);
    let optional = OPTIONAL.iter();
    let optional = Vec::from_iter(optional.filter(|it| rows().any(|row| it.1(row).is_some())));
    let title = match report.by {
        Grouping::Project => "PROJECT",
        Grouping::Repository => "REPOSITORY",
        Grouping::Account => "ACCOUNT",
        Grouping::Day => "DAY",
    };
    let mut columns = vec![left(title)];
    columns.extend(["PULLS", "CHECKS", "PUSHES", "SENT"].map(right));
    columns.extend(optional.iter().map(|it| right(it.0)));
    let mut table = Table::new(&columns);
    for row in rows() {
        let mut cells = vec![row.name.clone()];
        cells.extend([row.pulls, row.checks, row.pushes].map(|it| it.to_string()));
        cells.push(size(row.sent_bytes));
        let values = optional.iter().map(|it| it.1(row));
        cells.extend(values.map(|it| it.unwrap_or_else(|| "-".to_owned())));
        table.row(cells);
    }
    format!("{table}\nSince {} (UTC).", report.since)
}
