//! `roadstead vulnerabilities overview`.

use clap::Args;
use roadstead_images::browse::Overview;
use roadstead_images::browse::limits::OVERVIEW_MAX;
use roadstead_proto::rpc::scans::GetOverviewRequest;
use serde_json::json;

use super::{Client, Filter, trust};
use crate::connection::remote::{CliError, Node, Output, print, print_either};
use crate::format::count;
use crate::terminal::table::Table;

#[derive(Debug, Args)]
#[group(skip)]
pub(super) struct Arguments {
    /// Count only this project, or repositories that match this name or pattern.
    #[arg(long, visible_alias = "project", value_name = "PATTERN")]
    repository: Option<String>,
    /// Count only images in use.
    #[arg(long)]
    in_use: bool,
    /// Lowest severity of the listed findings.
    #[arg(long, value_parser = ["critical", "high", "medium", "low", "unknown"], ignore_case = true)]
    severity: Option<String>,
    /// Maximum number of findings and of repositories. The default is 20, or all with --csv.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=OVERVIEW_MAX as i64))]
    limit: Option<u32>,
    /// Print one table in CSV format.
    #[arg(long)]
    csv: bool,
}

pub(super) async fn run(node: &Node, output: Output, arguments: Arguments) -> Result<(), CliError> {
    let all = arguments.csv.then_some(OVERVIEW_MAX as u32);
    let filter = Filter::new(arguments.repository.as_deref(), arguments.in_use);
    let request = GetOverviewRequest {
        repository: arguments.repository.unwrap_or_default(),
        only_in_use: arguments.in_use,
        severity: arguments.severity.unwrap_or_default(),
        limit: arguments.limit.or(all).unwrap_or_default(),
    };
    let mut client = Client::new(node.channel.clone()).max_decoding_message_size(usize::MAX);
    let response = node.reply(client.get_overview(request).await)?;
    let overview: Overview = serde_json::from_str(&response.json)
        .map_err(|error| CliError::general(error.to_string()))?;
    if arguments.csv {
        return print(&overview.to_csv().replace("\r\n", "\n"));
    }
    print_either(output, &json!(overview), &show(&overview, filter))
}

fn show(overview: &Overview, filter: Filter) -> String {
    let (coverage, in_use) = (&overview.coverage, overview.in_use.images);
    let totals = format!("{}, {in_use} in use", count(coverage.images, "image"));
    let mut sections = vec![[totals, trust(coverage, overview.database_unix_ms)].join("\n")];
    let omitted = |listed: usize, total: u64| match total - listed as u64 {
        0 => String::new(),
        more => format!("{more} more; raise --limit to see them"),
    };

    let table = Table::of(&overview.findings)
        .left("FINDING", |it| it.id.as_str())
        .left("SEVERITY", |it| it.severity.as_str())
        .left("FIX", |it| match it.images_fixable {
            0 => "no",
            all if all == it.images => "yes",
            _ => "some",
        })
        .right("IN USE", |it| it.images_in_use)
        .right("IMAGES", |it| it.images);
    sections.push(match overview.findings.len() {
        0 if filter.selects_nothing(coverage) => filter.hint().to_owned(),
        0 if coverage.doubts().is_empty() => "no findings".to_owned(),
        0 => "none found so far".to_owned(),
        listed => table.to_string() + &omitted(listed, overview.total_findings),
    });

    let table = Table::of(&overview.repositories)
        .left("REPOSITORY", |it| &it.repository)
        .right("CRITICAL", |it| it.counts.critical)
        .right("HIGH", |it| it.counts.high)
        .right("IMAGES", |it| it.coverage.images)
        .right("IN USE", |it| it.images_in_use)
        .right("UNSCANNED", |it| it.coverage.unscanned)
        .right("OUTDATED", |it| it.coverage.outdated)
        .right("UNSUPPORTED", |it| it.coverage.unsupported);
    if let listed @ 1.. = overview.repositories.len() {
        sections.push(table.to_string() + &omitted(listed, overview.total_repositories));
    }
    Vec::from_iter(sections.iter().map(|it| it.trim_end())).join("\n\n")
}
