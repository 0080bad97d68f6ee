//! `roadstead vulnerabilities`: searches the verdicts of scans, shows their status and requests them.

mod overview;

use clap::{Args, Subcommand};
use roadstead_cluster::scans::{Query, SCANNERS};
use roadstead_gate::vulnerabilities::Counts;
use roadstead_images::browse::{Coverage, present, short_digest};
use roadstead_proto::rpc::scans::vulnerabilities_client::VulnerabilitiesClient;
use roadstead_proto::rpc::scans::{
    AffectedImage, AffectedPage, GetScanStatusRequest, ImageName, ImageScan, ImageScans,
    ListAffectedImagesRequest, RetireScannerRequest, ScanAllImagesRequest, ScanStatus,
};
use serde_json::{Value, json};
use tonic::Status;

use crate::connection::remote::{Channel, CliError, EXIT_CODES, Options, print, print_either};
use crate::content::browse::page_limit;
use crate::format::time;
use crate::limits::SCAN_POLL_INTERVAL;
use crate::operations::audit::or_dash;
use crate::terminal::table::{Table, left, right};

const NO_IMAGES: &str =
    "no image matches; to select a whole project, use --repository 'PROJECT/**'";

const NONE_AFFECTED: &str =
    "no scanned image is affected, unless the advisory is newer than the database";

const NONE_IN_USE: &str = "no image in use matches; see `roadstead in-use list`";

/// Nicknames, product names and most advisories are in no verdict.
const NO_NAME: &str = "no finding has this ID or package name; to be sure, search for the CVE";

type Client = VulnerabilitiesClient<Channel>;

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
    /// Show the most widespread findings, the worst repositories and what is not scanned.
    Overview(overview::Arguments),
    /// List the scanned images that have a vulnerability, and where they run.
    Search {
        /// ID of a vulnerability or an advisory, such as CVE-2021-44228, or part of the name of a
        /// package or its source package.
        id: String,
        /// Search only this project, or repositories that match this name or pattern.
        #[arg(long, visible_alias = "project", value_name = "PATTERN")]
        repository: Option<String>,
        /// List only images in use.
        #[arg(long)]
        in_use: bool,
        /// Maximum number of images to list.
        #[arg(long, value_name = "COUNT", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
        /// Print all affected images in CSV format.
        #[arg(long, conflicts_with = "limit")]
        csv: bool,
    },
    /// Show the queue, the scanners and failed scans, or the scan of one image.
    Status {
        /// REPOSITORY:TAG or REPOSITORY@DIGEST.
        image: Option<String>,
    },
    /// Scan the layers of an image ahead of all routine scans, or queue every image.
    Scan {
        /// REPOSITORY:TAG or REPOSITORY@DIGEST.
        #[arg(required_unless_present = "all")]
        image: Option<String>,
        /// Queue every image. Unlike a new vulnerability database, this downloads all layers again.
        #[arg(long, conflicts_with_all = ["image", "wait"])]
        all: bool,
        /// Wait for the result. Exits with status 1 if the scan fails.
        #[arg(long)]
        wait: bool,
    },
    /// Stop counting the findings of a scanner that has been replaced. Stop its workers first.
    Retire {
        /// The scanner.
        #[arg(value_parser = SCANNERS)]
        scanner: String,
    },
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let node = options.connect().await?;
    let mut client = Client::new(node.channel.clone()).max_decoding_message_size(usize::MAX);
    let failed = |status: Status| node.failed(&status);
    let mut has_failed = false;
    let (document, text) = match command {
        Command::Overview(arguments) => {
            return overview::run(&node, options.output, arguments).await;
        }
        Command::Retire { scanner } => {
            let text = format!("{scanner} is retired, until one of its workers connects again");
            let retired = client
                .retire_scanner(RetireScannerRequest { scanner })
                .await;
            retired.map_err(failed)?;
            (json!({}), text)
        }
        Command::Search {
            id,
            repository,
            in_use,
            limit,
            csv,
        } => {
            let is_cve = Query::new(id.trim()).is_cve();
            let filter = Filter::new(repository.as_deref(), in_use);
            let request = ListAffectedImagesRequest {
                id,
                repository: repository.unwrap_or_default(),
                only_in_use: in_use,
                as_csv: csv,
                ..ListAffectedImagesRequest::default()
            };
            let page = search(&mut client, request, limit).await.map_err(failed)?;
            if csv {
                return print_csv(&page, is_cve, filter);
            }
            show_affected(&page, is_cve, filter)
        }
        Command::Status { image: None } => {
            let status = client.get_scan_status(GetScanStatusRequest {}).await;
            show_status(status.map_err(failed)?.get_ref())
        }
        Command::Status { image: Some(image) } => {
            let found = client.get_image_scans(ImageName { image }).await;
            show_scans(&found.map_err(failed)?.into_inner().scans)
        }
        Command::Scan { image: None, .. } => {
            let queued = client.scan_all_images(ScanAllImagesRequest {}).await;
            queued.map_err(failed)?;
            (json!({}), "every image will be scanned again".to_owned())
        }
        Command::Scan {
            image: Some(image),
            wait,
            ..
        } => {
            let scans = scan(&mut client, image, wait).await.map_err(failed)?;
            has_failed = wait && scans.iter().any(|it| !it.error.is_empty());
            show_scans(&scans)
        }
    };
    print_either(options.output, &document, &text)?;
    if has_failed {
        return Err(CliError::general("the scan failed"));
    }
    Ok(())
}

async fn search(
    client: &mut Client,
    mut request: ListAffectedImagesRequest,
    limit: u32,
) -> Result<AffectedPage, Status> {
    let mut images = Vec::new();
    loop {
        request.bulk_limit = limit - images.len() as u32;
        request.limit = page_limit(request.bulk_limit);
        let page = client.list_affected_images(request.clone()).await?;
        let mut page = page.into_inner();
        images.append(&mut page.images);
        match page.next.take() {
            Some(next) if images.len() < limit as usize => request.cursor = next,
            _ => return Ok(AffectedPage { images, ..page }),
        }
    }
}

async fn scan(client: &mut Client, image: String, wait: bool) -> Result<Vec<ImageScan>, Status> {
    let ImageScans { digest, mut scans } =
        client.scan_image(ImageName { image }).await?.into_inner();
    let mut announced = None;
    while wait && let Some(pending) = scans.iter().find(|it| it.is_pending) {
        let awaited = pending.awaited_scanners.join(" or ");
        if announced.as_ref() != Some(&awaited) {
            crate::print_note(&match awaited.as_str() {
                "" => "waiting for a scanner to connect; start `roadstead scanner`".to_owned(),
                names => format!("waiting for {names}"),
            });
            announced = Some(awaited);
        }
        // The tag may move meanwhile.
        let image = format!("{}@{digest}", pending.repository);
        tokio::time::sleep(SCAN_POLL_INTERVAL).await;
        let found = client.get_image_scans(ImageName { image }).await?;
        scans = found.into_inner().scans;
    }
    Ok(scans)
}

fn affected_json(image: &AffectedImage) -> Value {
    let used_by = image.used_by.iter();
    let used_by = used_by.map(|it| json!({ "source": it.source, "workloads": it.workloads }));
    json!({
        "repository": image.repository,
        "digest": image.digest,
        "platform": image.platform,
        "tags": image.tags,
        "severity": image.severity,
        "is_fixable": image.is_fixable,
        "packages": image.packages,
        "scanned_at_unix_ms": image.scanned_at_unix_ms,
        "used_by": Vec::from_iter(used_by),
    })
}

/// How a request narrows the images.
#[derive(Clone, Copy)]
struct Filter {
    names_one_repository: bool,
    only_in_use: bool,
}

impl Filter {
    fn new(pattern: Option<&str>, only_in_use: bool) -> Self {
        Self {
            names_one_repository: pattern.is_some_and(|pattern| !pattern.contains('*')),
            only_in_use,
        }
    }

    /// A project's name selects nothing, even if running images of unknown origin are in doubt.
    fn selects_nothing(self, coverage: &Coverage) -> bool {
        coverage.is_empty() || self.names_one_repository && coverage.images == 0
    }

    fn hint(self) -> &'static str {
        if self.only_in_use && !self.names_one_repository {
            NONE_IN_USE
        } else {
            NO_IMAGES
        }
    }
}

fn coverage_of(page: &AffectedPage) -> Coverage {
    Coverage {
        unscanned: page.unscanned,
        outdated: page.outdated,
        unsupported: page.unsupported,
        without_packages: page.without_packages,
        not_stored: page.not_stored,
        old_database: page.old_database,
        unsearchable: page.unsearchable,
        incomplete_sources: page.incomplete_sources,
        images: page.searched.unwrap_or_default(),
    }
}

/// Prints an export. What the rows cannot say, such as the images without a scan, goes to standard
/// error.
fn print_csv(page: &AffectedPage, is_cve: bool, filter: Filter) -> Result<(), CliError> {
    if page.csv.is_empty() {
        return Err(CliError::general(
            "the node does not support --csv; upgrade it",
        ));
    }
    crate::print_note(&match page.total {
        0 => show_affected(page, is_cve, filter).1,
        _ => trust(&coverage_of(page), page.database_unix_ms),
    });
    print(&page.csv.replace("\r\n", "\n"))
}

fn show_affected(page: &AffectedPage, is_cve: bool, filter: Filter) -> (Value, String) {
    let columns = ["IMAGE", "TAGS", "SEVERITY", "FIX", "IN USE", "PACKAGES"].map(left);
    let has_packages = page.images.iter().any(|it| !it.packages.is_empty());
    let width = columns.len() - usize::from(!has_packages);
    let mut table = Table::new(&columns[..width]);
    for image in &page.images {
        let users = image
            .used_by
            .iter()
            .map(|it| match it.workloads.join(", ") {
                workloads if workloads.is_empty() => it.source.clone(),
                workloads => format!("{} ({workloads})", it.source),
            });
        table.row(
            [
                format!("{}@{}", image.repository, short_digest(&image.digest)),
                or_dash(&image.tags.join(",")),
                image.severity.clone(),
                if image.is_fixable { "yes" } else { "no" }.to_owned(),
                or_dash(&Vec::from_iter(users).join(", ")),
                or_dash(&image.packages.join(",")),
            ]
            .into_iter()
            .take(width),
        );
    }
    let coverage = coverage_of(page);
    let mut text = match page.total {
        0 if page.searched.is_some() && filter.selects_nothing(&coverage) => {
            filter.hint().to_owned()
        }
        0 if !is_cve => NO_NAME.to_owned(),
        0 if coverage.doubts().is_empty() => NONE_AFFECTED.to_owned(),
        0 => "none found so far".to_owned(),
        _ => table.to_string().trim_end().to_owned(),
    };
    if page.total > page.images.len() as u64 {
        let (listed, total) = (page.images.len(), page.total);
        text += &format!("\n{listed} of {total} images are listed; raise --limit to see more");
    }
    text = [text, trust(&coverage, page.database_unix_ms)].join("\n");
    let document = json!({
        "images": Vec::from_iter(page.images.iter().map(affected_json)),
        "total": page.total,
        "searched": page.searched,
        "unscanned": page.unscanned,
        "outdated": page.outdated,
        "unsupported": page.unsupported,
        "without_packages": page.without_packages,
        "not_stored": page.not_stored,
        "old_database": page.old_database,
        "unsearchable": page.unsearchable,
        "incomplete_sources": page.incomplete_sources,
        "is_unknown_name": page.total == 0 && !is_cve,
        "database_unix_ms": page.database_unix_ms,
    });
    (document, text)
}

/// Says how far an answer can be trusted.
fn trust(coverage: &Coverage, database_unix_ms: Option<u64>) -> String {
    let mut lines = coverage.doubts();
    lines.extend(database_unix_ms.map(|it| format!("database built: {}", time(it))));
    lines.join("\n")
}

fn scan_json(scan: &ImageScan) -> Value {
    let summary = scan.summary.as_ref();
    json!({
        "repository": scan.repository,
        "digest": scan.digest,
        "status": scan.status,
        "is_pending": scan.is_pending,
        "awaited_scanners": scan.awaited_scanners,
        "is_outdated": scan.is_outdated,
        "has_old_database": scan.has_old_database,
        "lacks_packages": summary.map(|it| it.lacks_packages),
        "unsupported_os": summary.and_then(|it| present(it.unsupported_os.as_str())),
        "error": present(scan.error.as_str()),
        "counts": summary.map(Counts::from),
        "fixable": summary.map(|it| it.fixable),
        "scanner": summary.map(|it| &it.scanner),
        "scanned_at_unix_ms": summary.map(|it| it.scanned_unix_ms),
        "database_unix_ms": summary.map(|it| it.database_unix_ms),
        "report": summary.and_then(|it| present(it.report.as_str())),
        "sbom": summary.and_then(|it| present(it.sbom.as_str())),
    })
}

fn show_scans(scans: &[ImageScan]) -> (Value, String) {
    let columns = ["IMAGE", "STATUS", "FINDINGS", "SCANNED", "LAST ERROR"].map(left);
    let mut table = Table::new(&columns);
    for scan in scans {
        let summary = scan.summary.as_ref();
        let findings = summary.map(|summary| {
            let counts = Counts::from(summary).by_severity().into_iter();
            let counts = counts.filter(|(_, count)| *count > 0);
            let counts = counts.map(|(severity, count)| format!("{count} {}", severity.as_str()));
            let system = present(summary.unsupported_os.as_str());
            let counts = counts.chain(system.map(|it| format!("unsupported system ({it})")));
            let counts = counts.chain(summary.lacks_packages.then(|| "unchecked packages".into()));
            present(Vec::from_iter(counts).join(", ")).unwrap_or_else(|| "none".to_owned())
        });
        let is_queued = scan.is_pending && scan.status != "waiting";
        table.row([
            format!("{}@{}", scan.repository, short_digest(&scan.digest)),
            scan.status.replace('_', " ")
                + if scan.is_outdated { ", outdated" } else { "" }
                + if scan.has_old_database {
                    ", old database"
                } else {
                    ""
                }
                + if is_queued { ", queued" } else { "" },
            or_dash(&findings.unwrap_or_default()),
            time(summary.map_or(0, |it| it.scanned_unix_ms)),
            or_dash(&scan.error),
        ]);
    }
    let document = json!({ "scans": Vec::from_iter(scans.iter().map(scan_json)) });
    (document, table.to_string())
}

fn show_status(status: &ScanStatus) -> (Value, String) {
    let mut totals = Table::new(&["WAITING", "RUNNING", "SCANNED", "FAILED"].map(right));
    totals.row(
        [
            status.waiting,
            status.running,
            status.scanned,
            status.failed,
        ]
        .map(|it| it.to_string()),
    );
    let mut table = Table::new(&["SCANNER", "DATABASE BUILT", "LAST SEEN"].map(left));
    let mut scanners = Vec::new();
    for (name, database) in &status.databases {
        let (built, seen) = (database.built_unix_ms, database.seen_unix_ms);
        table.row([name.clone(), time(built), time(seen)]);
        scanners.push(json!({ "name": name, "database_unix_ms": built, "seen_at_unix_ms": seen }));
    }
    let mut sections = vec![totals.to_string(), table.to_string()];
    if scanners.is_empty() {
        sections[1] =
            "no scanner has connected; start `roadstead scanner`, or read its log".to_owned();
    }
    let (failures, listed) = show_scans(&status.failures);
    sections.extend((!status.failures.is_empty()).then_some(listed));
    let document = json!({
        "waiting": status.waiting,
        "running": status.running,
        "scanned": status.scanned,
        "failed": status.failed,
        "scanners": scanners,
        "failures": failures["scans"],
    });
    let text = Vec::from_iter(sections.iter().map(|it| it.trim_end())).join("\n\n");
    (document, text)
}
