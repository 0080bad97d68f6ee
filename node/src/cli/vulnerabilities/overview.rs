//! `roadstead vulnerabilities overview`.

use clap::Args;
use roadstead_proto::rpc::scans::GetOverviewRequest;
use serde_json::json;

use super::{Client, Filter, trust};
use crate::cli::format::count;
use crate::cli::remote::{CliError, Node, Output, print, print_either};
use crate::cli::table::{Table, left, right};
use crate::manage::browse::Overview;
use crate::manage::browse::limits::OVERVIEW_MAX;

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
    let response = client.get_overview(request).await;
    let response = response.map_err(|status| node.failed(&status))?;
    let overview: Overview = serde_json::from_str(&response.get_ref().json)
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

    let columns = [
        left("FINDING"),
        left("SEVERITY"),
        left("FIX"),
        right("IN USE"),
        right("IMAGES"),
    ];
    let mut table = Table::new(&columns);
    for finding in &overview.findings {
        let fix = match finding.images_fixable {
            0 => "no",
            all if all == finding.images => "yes",
            _ => "some",
        };
        let names = [finding.id.as_str(), finding.severity.as_str(), fix].map(str::to_owned);
        let numbers = [finding.images_in_use, finding.images].map(|it| it.to_string());
        table.row(names.into_iter().chain(numbers));
    }
    sections.push(match overview.findings.len() {
        0 if filter.selects_nothing(coverage) => filter.hint().to_owned(),
        0 if coverage.doubts().is_empty() => "no findings".to_owned(),
        0 => "none found so far".to_owned(),
        listed => table.to_string() + &omitted(listed, overview.total_findings),
    });

    let mut columns = vec![left("REPOSITORY")];
    columns.extend(
        [
            "CRITICAL",
            "HIGH",
            "IMAGES",
            "IN USE",
            "UNSCANNED",
            "OUTDATED",
            "UNSUPPORTED",
        ]
        .map(right),
    );
    let mut table = Table::new(&columns);
    for risk in &overview.repositories {
        let (counts, all) = (&risk.counts, &risk.coverage);
        let numbers = [counts.critical, counts.high, all.images, risk.images_in_use];
        let numbers = numbers
            .into_iter()
            .chain([all.unscanned, all.outdated, all.unsupported]);
        table.row(
            [risk.repository.clone()]
                .into_iter()
                .chain(numbers.map(|it| it.to_string())),
        );
    }
    if let listed @ 1.. = overview.repositories.len() {
        sections.push(table.to_string() + &omitted(listed, overview.total_repositories));
    }
    Vec::from_iter(sections.iter().map(|it| it.trim_end())).join("\n\n")
}
