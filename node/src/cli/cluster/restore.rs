//! `roadstead cluster restore`: rebuilds the metadata from a backup file or from the archive.

use std::path::{Path, PathBuf};

use clap::Args;
use indicatif::ProgressBar;
use roadstead_cluster::{milliseconds, unix_ms};
use serde_json::json;
use tokio::runtime::Builder;
use tokio::sync::mpsc;

use super::backup::{RETENTION_SOURCE, facts, unreadable};
use crate::admin::limits::EVENTS_WAITING;
use crate::archive::backup_file::Backup;
use crate::cli::format::age;
use crate::cli::limits::MISSING_SHOWN;
use crate::cli::remote::{Failure, Output, print, print_json};
use crate::cli::{audit, load, progress};
use crate::config::Config;
use crate::error::with_causes;
use crate::server::recovery::{self, Request, Restored};
use crate::server::restore::{self, BlobCheck};
use crate::verify::{Event, Finding, Kind, Report};

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Backup file.
    #[arg(required_unless_present_any = ["from_store", "at"], conflicts_with_all = ["from_store", "at", "allow_missing"])]
    file: Option<PathBuf>,
    /// Restore from the metadata archive in the object store.
    #[arg(long)]
    from_store: bool,
    /// Restore the state at this time, such as 2026-01-31T12:00:00Z, or this long ago, such as 15m.
    #[arg(long, value_name = "TIME", value_parser = parse_past, requires = "from_store")]
    at: Option<u64>,
    /// With --at, restore even if blobs have been deleted since then.
    #[arg(long, requires = "at")]
    allow_missing: bool,
    /// Configuration file of the node to restore.
    #[arg(long)]
    config: Option<PathBuf>,
    /// Restore even if nodes are still running. Pushes they accept in the next five seconds are
    /// lost; after that they refuse pushes.
    #[arg(long)]
    take_over: bool,
}

fn parse_past(text: &str) -> Result<u64, &'static str> {
    let time = audit::parse_time(text)?;
    if time > unix_ms() {
        return Err("the time is in the future; check its time zone");
    }
    Ok(time)
}

pub(super) fn run(output: Output, arguments: &Arguments) -> Result<(), Failure> {
    let loaded = load(arguments.config.clone());
    let config = &loaded
        .map_err(|error| Failure::config(error.to_string()))?
        .config;
    let runtime = Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::here(format!("cannot start: {error}")))?;
    let bar = &progress::spinner(output);
    bar.set_message("restoring the metadata");
    let (sender, events) = mpsc::channel(EVENTS_WAITING);
    let restoring = Box::pin(async move {
        match &arguments.file {
            Some(path) => from_file(config, path, arguments.take_over, &sender).await,
            None => from_store(config, arguments, &sender, bar).await,
        }
    });
    let (restored, (report, missing)) =
        runtime.block_on(async { tokio::join!(restoring, follow(events, bar)) });
    bar.finish_and_clear();
    show(output, config, &restored?, &report, &missing)
}

async fn from_file(
    config: &Config,
    path: &Path,
    takes_over: bool,
    events: &mpsc::Sender<Event>,
) -> Result<Restored, Failure> {
    let mut reader = Backup::open(path).map_err(|error| unreadable(path, &error))?;
    let head = reader.head().map_err(|error| unreadable(path, &error))?;
    let pieces = Box::pin(reader.pieces());
    let restored = restore::restore(config, &head, pieces, events, takes_over).await;
    let incarnation = restored.map_err(|error| Failure::here(restore::sentence(&error)))?;
    let too_old = restore::is_too_old(&head, unix_ms()).map(|kept| {
        format!(
            "The backup is older than the object retention of {} ({RETENTION_SOURCE}). Blobs \
             collected since then are missing until they are pushed again.",
            age(milliseconds(kept))
        )
    });
    Ok(Restored {
        head,
        incarnation,
        warnings: Vec::from_iter(too_old),
    })
}

async fn from_store(
    config: &Config,
    arguments: &Arguments,
    events: &mpsc::Sender<Event>,
    bar: &ProgressBar,
) -> Result<Restored, Failure> {
    let is_strict = arguments.at.is_some() && !arguments.allow_missing;
    let request = Request {
        config,
        at_unix_ms: arguments.at,
        takes_over: arguments.take_over,
        blobs: if is_strict {
            BlobCheck::Require
        } else {
            BlobCheck::Report
        },
        events,
        progress: &|done, total| {
            bar.set_message("replaying the archive");
            progress::show_share(bar, done, total);
        },
    };
    let restored = recovery::restore_from_store(request).await;
    restored.map_err(|error| Failure::here(with_causes(&error)))
}

/// Shows progress. Returns the final report and the first missing blobs.
async fn follow(mut events: mpsc::Receiver<Event>, bar: &ProgressBar) -> (Report, Vec<Finding>) {
    let (mut result, mut missing) = (Default::default(), Vec::new());
    while let Some(event) = events.recv().await {
        match event {
            Event::Finding(finding) => {
                if matches!(finding.kind, Kind::Missing | Kind::WrongSize)
                    && missing.len() < MISSING_SHOWN
                {
                    missing.push(finding);
                }
            }
            Event::Report(report) => result = (report, std::mem::take(&mut missing)),
            Event::Progress(phase, Report { blobs: 0, .. }) => {
                bar.set_message(format!("checking {phase}"))
            }
            Event::Progress(phase, Report { blobs, .. }) => {
                bar.set_message(format!("checking {phase} ({blobs} so far)"))
            }
        }
    }
    result
}

fn show(
    output: Output,
    config: &Config,
    restored: &Restored,
    report: &Report,
    missing: &[Finding],
) -> Result<(), Failure> {
    let Restored {
        head,
        incarnation,
        warnings,
    } = restored;
    let lost = report.missing + report.wrong_size;
    let digests: Vec<_> = missing.iter().map(|finding| &finding.digest).collect();
    if output == Output::Json {
        print_json(&json!({
            "cluster_id": head.cluster_id,
            "incarnation": incarnation,
            "index": head.index,
            "taken_at_unix_ms": head.taken_at_unix_ms,
            "blobs": report.blobs,
            "missing": lost,
            "unreadable": report.unreadable,
            "first_missing": digests,
            "warnings": warnings,
        }))?;
    } else {
        let mut table = facts(head);
        table.fact("incarnation", incarnation.to_string());
        table.fact(
            "blobs",
            format!("{}, of which {lost} are missing", report.blobs),
        );
        print(&table.to_string())?;
        for finding in missing {
            let repositories = finding.repositories.join(", ");
            print(&format!("missing: {} in {repositories}", finding.digest))?;
        }
        for warning in warnings {
            print(&format!("warning: {warning}"))?;
        }
        print(if config.archive.is_only_copy {
            "The restored state is in the archive. Start the node."
        } else {
            "Stop any nodes of the old cluster; they refuse pushes within five seconds. Start \
             this node, then join the others with empty data directories. Garbage collection is \
             suspended until you run `roadstead verify`."
        })?;
    }
    if lost + report.unreadable > 0 {
        // What was missing was named.
        return Err(Failure::found());
    }
    Ok(())
}
