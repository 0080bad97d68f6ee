//! `roadstead cluster restore`: rebuilds the metadata from a backup file or from the archive.

mod report;

use std::path::{Path, PathBuf};

use clap::Args;
use indicatif::ProgressBar;
use roadstead_base::error::with_causes;
use roadstead_base::format::{age, parse_time};
use roadstead_base::integrity::divergence;
use roadstead_base::net::admin_api::EVENTS_BUFFERED;
use roadstead_cluster::{milliseconds, unix_ms};
use roadstead_maintenance::archive::backup_file::Backup;
use roadstead_maintenance::archive::limits::owner_timeout;
use roadstead_maintenance::verify::{Event, Report};
use roadstead_restore::explicit;
use roadstead_restore::explicit::{Outcome, Request};
use roadstead_restore::preview::Preview;
use tokio::runtime::Builder;
use tokio::sync::mpsc;

use super::backup::file_error;
use crate::connection::remote::{CliError, Output};
use crate::limits::MISSING_SHOWN;
use crate::terminal::{progress, prompt};
use crate::{load, print_error, print_note};

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Backup file.
    #[arg(required_unless_present_any = ["from_store", "at", "list"], conflicts_with_all = ["from_store", "at", "allow_missing"])]
    file: Option<PathBuf>,
    /// Restore from the metadata archive in the object store.
    #[arg(long)]
    from_store: bool,
    /// Restore the state at this time, such as 2026-01-31T12:00:00Z, or this long ago, such as 15m.
    #[arg(long, value_name = "TIME", value_parser = parse_past, requires = "from_store")]
    at: Option<u64>,
    /// With --at, restore even if blobs that images need have been deleted since then.
    #[arg(long, requires = "at")]
    allow_missing: bool,
    /// Configuration file of the node to restore.
    #[arg(long)]
    config: Option<PathBuf>,
    /// Restore even if nodes are still running. Pushes they accept in the next five seconds are
    /// lost; after that they refuse all requests.
    #[arg(long)]
    take_over: bool,
    /// List the restore points in the archive, and restore nothing.
    #[arg(long, conflicts_with_all = ["file", "at", "take_over", "dry_run", "rehearsal"])]
    list: bool,
    /// Show which tags and settings would go back, without restoring them.
    #[arg(long)]
    dry_run: bool,
    /// Turn off replication, webhooks, retention, cache eviction and garbage collection
    /// permanently. Use this to test a restore on a copy of the store.
    #[arg(long)]
    rehearsal: bool,
    /// Also undo later revocations, password changes, block list entries, scan verdicts and in-use
    /// reports. Use this if an intruder made them.
    #[arg(long, conflicts_with = "list")]
    rewind_all: bool,
    /// Do not ask for confirmation if the archive is newer than the backup.
    #[arg(long, short)]
    yes: bool,
}

fn parse_past(text: &str) -> Result<u64, &'static str> {
    let time = parse_time(text)?;
    if time > unix_ms() {
        return Err("the time is in the future; check its time zone");
    }
    Ok(time)
}

pub(super) fn run(output: Output, arguments: &Arguments) -> Result<(), CliError> {
    let loaded = load(arguments.config.clone());
    let config = &loaded
        .map_err(|error| CliError::config(error.to_string()))?
        .config;
    let runtime = Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|error| CliError::general(format!("cannot start: {error}")))?;
    if arguments.list {
        let spans = runtime.block_on(Box::pin(explicit::list(config)));
        return report::points(output, &spans.map_err(failure)?);
    }
    let bar = &progress::spinner(output);
    bar.set_message("reading the metadata");
    let (sender, events) = mpsc::channel(EVENTS_BUFFERED);
    let restoring = Box::pin(async move {
        let request = Request {
            config,
            takes_over: arguments.take_over,
            is_rehearsal: arguments.rehearsal,
            is_dry_run: arguments.dry_run,
            rewinds_all: arguments.rewind_all,
            events: &sender,
            progress: &|done, total| {
                bar.set_message("replaying the archive");
                progress::show_percentage(bar, done, total);
            },
        };
        match &arguments.file {
            Some(path) => from_file(&request, path, arguments.yes, bar).await,
            None => explicit::from_archive(&request, arguments.at, arguments.allow_missing)
                .await
                .map_err(failure),
        }
    });
    let (outcome, ()) = runtime.block_on(async { tokio::join!(restoring, follow(events, bar)) });
    bar.finish_and_clear();
    let outcome = outcome?;
    let context = report::Context {
        config,
        is_file: arguments.file.is_some(),
        is_rehearsal: arguments.rehearsal,
    };
    report::show(output, &context, &outcome)?;
    let blobs = &outcome.preview.blobs;
    // An earlier state is expected to list garbage that has been collected since.
    let expected = arguments.at.map_or(0, |_| blobs.unneeded);
    if blobs.unavailable() > expected {
        return Err(CliError::found());
    }
    Ok(())
}

fn failure(error: impl std::error::Error) -> CliError {
    CliError::general(with_causes(&error))
}

async fn from_file(
    request: &Request<'_>,
    path: &Path,
    is_confirmed: bool,
    bar: &ProgressBar,
) -> Result<Outcome, CliError> {
    let mut reader = Backup::open(path).map_err(|error| file_error(path, &error))?;
    let head = reader.head().map_err(|error| file_error(path, &error))?;
    let pieces = Box::pin(reader.pieces());
    let confirm = |preview: &Preview| bar.suspend(|| confirm_older(preview, is_confirmed));
    let outcome = Box::pin(explicit::from_backup(request, &head, pieces, confirm)).await;
    let declined = || CliError::general("nothing was restored");
    outcome.map_err(failure)?.ok_or_else(declined)
}

/// Warns that the archive is newer. A script continues; an operator at a terminal decides.
fn confirm_older(preview: &Preview, is_confirmed: bool) -> bool {
    let warning = report::newer_archive(preview).unwrap_or_default();
    print_error(&format!("warning: {warning}"));
    if is_confirmed || !prompt::is_interactive() {
        return true;
    }
    let mut lines = report::tag_lines(preview, MISSING_SHOWN);
    lines.extend(report::setting_lines(preview));
    lines.push("Restore the older backup anyway?".to_owned());
    prompt::confirm(&lines.join("\n"))
}

fn waiting_notice() -> String {
    let longest = divergence::interval().mul_f64(1.2) + owner_timeout();
    format!(
        "Watching the store to make sure that no node still uses it. This takes up to {}.",
        age(milliseconds(longest))
    )
}

async fn follow(mut events: mpsc::Receiver<Event>, bar: &ProgressBar) {
    let mut has_announced = false;
    while let Some(event) = events.recv().await {
        if matches!(event, Event::Progress(explicit::WAITING, _)) && !has_announced {
            // The spinner is hidden in scripts, where the wait would look like a hang.
            bar.suspend(|| print_note(&waiting_notice()));
            has_announced = true;
        }
        match event {
            Event::Progress(phase, Report { blobs: 0, .. }) => {
                bar.set_message(format!("checking {phase}"));
            }
            Event::Progress(phase, Report { blobs, .. }) => {
                bar.set_message(format!("checking {phase} ({blobs} so far)"));
            }
            Event::Finding(_) | Event::Report(_) => {}
        }
    }
}
