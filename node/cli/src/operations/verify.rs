//! `roadstead verify`: checks that the object store matches the metadata.

use clap::Args;
use roadstead_proto::rpc::admin::verify_event::Event;
use roadstead_proto::rpc::admin::{Finding, VerifyReport, VerifyRequest, finding};
use serde_json::{Value, json};

use crate::connection::remote::{CliError, Options, Output, print, print_event};
use crate::format::{count, size};
use crate::terminal::progress;
use crate::terminal::table::Table;

/// The exit code summary in the command's help.
const EXIT_CODES: &str = "\
Exit codes: 0 no problems found; 1 failure; 2 invalid usage; 6 node unreachable; 7 refused;
8 problems found, including the harmless orphans that a restore can leave.
Incomplete images count as problems only with --require-complete.";

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: Options,
    /// Read every object and check its digest, not only its size.
    #[arg(long)]
    hash: bool,
    /// Read rate limit for --hash; 0 uses the node's default.
    #[arg(long, default_value_t = 0)]
    bytes_per_second: u64,
    /// Exit with code 8 if a tagged image names absent content, even if it is sparse on purpose.
    #[arg(long)]
    require_complete: bool,
    /// After a rollback, give up the newer blobs, which garbage collection then deletes.
    #[arg(long)]
    discard_unknown: bool,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let output = arguments.options.output;
    let mut node = arguments.options.connect().await?;
    let request = VerifyRequest {
        hash: arguments.hash,
        bytes_per_second: arguments.bytes_per_second,
        discard_unknown: arguments.discard_unknown,
    };
    let response = node.client.verify(request).await;
    let mut events = node.reply(response)?;
    let spinner = progress::spinner(output);
    let mut report = None;
    let ended = loop {
        match events.message().await {
            Ok(Some(event)) => match event.event {
                Some(Event::Progress(at)) => {
                    let seen = format!("{}, {}", count(at.blobs, "blob"), size(at.bytes));
                    let objects = count(at.objects, "object");
                    spinner.set_message(format!("{}: {seen}, {objects}", at.phase));
                }
                Some(Event::Finding(finding)) => {
                    spinner.suspend(|| print_finding(output, &finding))?;
                }
                Some(Event::Report(found)) => report = Some(found),
                None => {}
            },
            Ok(None) => break Ok(()),
            Err(error) => break Err(node.failed(&error)),
        }
    };
    spinner.finish_and_clear();
    ended?;
    let early = || CliError::general("verification ended early; try again");
    let report = report.ok_or_else(early)?;
    match output {
        Output::Json => print_event(&report_json(&report))?,
        Output::Table => print(&report_table(&report, arguments.hash))?,
    }
    if is_clean(&report) && !(arguments.require_complete && report.incomplete + report.sparse > 0) {
        Ok(())
    } else {
        Err(CliError::found())
    }
}

fn is_clean(report: &VerifyReport) -> bool {
    is_intact(report) && report.orphans == 0
}

fn is_intact(report: &VerifyReport) -> bool {
    let damage = report.missing + report.wrong_size + report.wrong_hash + report.marked_before;
    damage + report.unreadable == 0 && !report.is_archive_damaged
}

fn kind_name(kind: finding::Kind) -> &'static str {
    match kind {
        finding::Kind::Unspecified => "unknown",
        finding::Kind::Missing => "missing",
        finding::Kind::WrongSize => "wrong_size",
        finding::Kind::WrongHash => "wrong_hash",
        finding::Kind::Unreadable => "unreadable",
        finding::Kind::Orphan => "orphan",
        finding::Kind::Marked => "marked",
        finding::Kind::Archive => "archive",
        finding::Kind::Incomplete => "incomplete",
    }
}

fn print_finding(output: Output, finding: &Finding) -> Result<(), CliError> {
    match output {
        Output::Json => print_event(&json!({
            "finding": kind_name(finding.kind()),
            "digest": (!finding.digest.is_empty()).then_some(&finding.digest),
            "object_key": finding.object_key,
            "detail": finding.detail,
            "repositories": finding.repositories,
            "tag": (!finding.tag.is_empty()).then_some(&finding.tag),
        })),
        Output::Table => print(&finding_text(finding)),
    }
}

fn finding_text(finding: &Finding) -> String {
    let what = kind_name(finding.kind()).replace('_', " ");
    let repositories = finding.repositories.join(", ");
    match finding.kind() {
        finding::Kind::Archive => return format!("{what}: {}", finding.detail),
        finding::Kind::Incomplete => {
            return format!(
                "{what}: {repositories}:{} ({})",
                finding.tag, finding.detail
            );
        }
        _ => {}
    }
    if finding.digest.is_empty() {
        return format!("{what}: {} ({})", finding.object_key, finding.detail);
    }
    // Only the trash keeps a blob that no repository links.
    let repositories = if repositories.is_empty() {
        "the trash"
    } else {
        &repositories
    };
    format!(
        "{what}: {} in {repositories} ({}; object {})",
        finding.digest, finding.detail, finding.object_key
    )
}

fn report_json(report: &VerifyReport) -> Value {
    let mut document = json!(report);
    document["is_intact"] = is_intact(report).into();
    document["is_clean"] = is_clean(report).into();
    json!({ "report": document })
}

fn report_table(report: &VerifyReport, is_hashed: bool) -> String {
    let mut table = Table::of_fields();
    let how = if is_hashed {
        "read and hashed"
    } else {
        "checked by size"
    };
    table.field(
        "blobs",
        format!("{} ({}), {how}", report.blobs, size(report.bytes)),
    );
    table.field("objects", format!("{} in the store", report.objects));
    for (name, found) in [
        ("missing", report.missing),
        ("wrong size", report.wrong_size),
        ("wrong hash", report.wrong_hash),
        ("unreadable", report.unreadable),
        ("already marked", report.marked_before),
        ("orphans", report.orphans),
        ("incomplete images", report.incomplete),
    ] {
        table.field(name, found.to_string());
    }
    if report.sparse > 0 {
        table.field("sparse copies", report.sparse.to_string());
    }
    if report.is_archive_damaged {
        table.field("archive", "damaged or unreadable");
    }
    if report.marked_now > 0 {
        let marked = count(report.marked_now, "blob");
        table.field(
            "marked",
            format!("{marked} as damaged; push again to repair"),
        );
    }
    if report.has_completed_restore {
        table.field("restore", restore_summary(report));
    }
    if report.orphans > 0 {
        table.field(
            "next",
            "after a restore or rollback, orphans may be layers of newer images that the archive \
             can still restore; otherwise `roadstead gc run --sweep` deletes them",
        );
    }
    table.to_string()
}

fn restore_summary(report: &VerifyReport) -> &'static str {
    if !is_intact(report) {
        "background work has resumed, but the damage above needs repair"
    } else if report.orphans > 0 {
        "complete; the orphans are harmless, and exit code 8 is expected"
    } else {
        "complete"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_shows_its_kind_object_and_repositories() {
        let finding = Finding {
            kind: finding::Kind::WrongHash.into(),
            digest: "sha256:ab".to_owned(),
            object_key: "roadstead/v1/objects/cd/cd".to_owned(),
            detail: "hashes to sha256:ef".to_owned(),
            repositories: vec!["a".to_owned(), "b/c".to_owned()],
            tag: String::new(),
        };
        assert_eq!(
            finding_text(&finding),
            "wrong hash: sha256:ab in a, b/c (hashes to sha256:ef; object \
             roadstead/v1/objects/cd/cd)"
        );
        let orphan = Finding {
            kind: finding::Kind::Orphan.into(),
            digest: String::new(),
            detail: "7 bytes".to_owned(),
            ..finding
        };
        assert_eq!(
            finding_text(&orphan),
            "orphan: roadstead/v1/objects/cd/cd (7 bytes)"
        );
    }

    #[test]
    fn only_a_store_without_findings_is_clean() {
        let clean = VerifyReport {
            blobs: 5,
            ..VerifyReport::default()
        };
        assert!(is_clean(&clean));
        for spoil in [
            |report: &mut VerifyReport| report.missing = 1,
            |report: &mut VerifyReport| report.wrong_size = 1,
            |report: &mut VerifyReport| report.wrong_hash = 1,
            |report: &mut VerifyReport| report.unreadable = 1,
            |report: &mut VerifyReport| report.marked_before = 1,
            |report: &mut VerifyReport| report.orphans = 1,
            |report: &mut VerifyReport| report.is_archive_damaged = true,
        ] {
            let mut report = clean;
            spoil(&mut report);
            assert!(!is_clean(&report), "{report:?}");
            let is_complete = restore_summary(&report).starts_with("complete");
            assert_eq!(is_complete, report.orphans > 0, "{report:?}");
        }
    }
}
