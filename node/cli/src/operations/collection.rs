//! `roadstead gc`: inspects and controls garbage collection.

pub(crate) mod run;

use clap::{Args, Subcommand};
use roadstead_maintenance::space::KEEPS_VERSIONS;
use roadstead_proto::rpc::admin::{
    Backlog, Collected, CollectionProgress, CollectionStatus, ExplainDigestRequest, Explanation,
    Kept, PauseCollectionRequest, ResumeCollectionRequest, Sweep,
};
use serde_json::{Value, json};

use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, Output, print_either};
use crate::format::{age, count, size, time};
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
    /// Show the collector's state, backlog and totals.
    #[command(after_help = EXIT_CODES)]
    Status,
    /// Run a collection cycle and wait for it to finish.
    #[command(after_help = EXIT_CODES)]
    Run(run::Arguments),
    /// Pause garbage collection cluster-wide. The pause survives restarts.
    #[command(after_help = EXIT_CODES)]
    Pause,
    /// Resume garbage collection.
    #[command(after_help = EXIT_CODES)]
    Resume,
    /// Show the references and holds that keep a digest from being collected.
    #[command(after_help = EXIT_CODES)]
    Explain {
        /// Blob or manifest digest, in full or as its first digits.
        digest: String,
    },
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let Arguments { options, command } = arguments;
    let node = options.connect().await?;
    match command {
        Command::Status => show_status(node, options.output).await,
        Command::Run(arguments) => run::run(node, options.output, arguments).await,
        Command::Pause => set_paused(node, options.output, true).await,
        Command::Resume => set_paused(node, options.output, false).await,
        Command::Explain { digest } => explain(node, options.output, digest).await,
    }
}

async fn show_status(node: Node, output: Output) -> Result<(), CliError> {
    let mut status = node.collection_status().await?;
    leave_out_attachments(&node, &mut status).await;
    crate::content::in_use::warn_of_awaited(&node).await;
    let (mut document, mut shown) = (json!(status), &status);
    if let Some(leader) = &status.leader {
        document["leader"] = json!(leader);
        // Only the leader collects, but an alarm on this node must not be hidden.
        if status.alarm.is_empty() {
            shown = leader;
        }
    }
    print_either(output, &document, &status_table(shown))
}

/// Counts untagged manifests as `gc run` does. The collector's queue also has attachments.
async fn leave_out_attachments(node: &Node, status: &mut CollectionStatus) {
    if status.backlog.is_some_and(|backlog| backlog.manifests > 0)
        && let Ok(pending) = run::pending(node).await
    {
        let leader = status
            .leader
            .iter_mut()
            .flat_map(|leader| &mut leader.backlog);
        for backlog in leader.chain(&mut status.backlog) {
            backlog.manifests = pending.untagged_manifests;
        }
    }
}

/// Describes the collector's state in one line.
fn state_of(status: &CollectionStatus) -> String {
    if !status.alarm.is_empty() {
        return format!("stopped: {}", status.alarm);
    }
    let state = if status.is_paused {
        "paused; run `roadstead gc resume` to continue"
    } else if status.is_read_only {
        "stopped: the registry is read-only (`storage.maintenance.readonly`)"
    } else if !status.is_leader {
        "runs on the leader, which is another node"
    } else {
        status.phase.as_str()
    };
    state.to_owned()
}

fn status_table(status: &CollectionStatus) -> String {
    let backlog = status.backlog.unwrap_or_default();
    let mut table = Table::of_fields();
    table.field("collection", state_of(status));
    table.field("rate", format!("up to {} items/s", status.rate));
    table.field("grace", age(status.grace_ms));
    table.field("reading delay", age(status.reading_delay_ms));
    table.field("uploads expire", expiry(status.upload_age_ms, &[]));
    let untagged_age_ms = status.untagged_age_ms.unwrap_or_default();
    let untagged = expiry(untagged_age_ms, &status.untagged_repositories);
    table.field("untagged expire", untagged);
    table.field("unreferenced links", links_waiting(&backlog));
    table.field("objects to delete", objects_waiting(&backlog));
    table.field("untagged manifests", up_to(backlog.manifests, &backlog));
    table.field("counted since", "node start");
    let collected = status.collected.unwrap_or_default();
    collected_facts(&mut table, &collected, status.keeps_versions);
    match &status.last_sweep {
        Some(sweep) => sweep_facts(&mut table, sweep),
        None => table.field("sweep", "none yet"),
    }
    table.to_string()
}

/// Describes when unreferenced content expires, and in which repositories.
fn expiry(age_ms: u64, repositories: &[String]) -> String {
    if age_ms == 0 {
        return "never".to_owned();
    }
    let after = format!("after {}", age(age_ms));
    if repositories.is_empty() {
        return after;
    }
    format!("{after}, in {}", repositories.join(" and "))
}

/// Formats a backlog count, adding "or more" if counting stopped at the limit.
fn up_to(number: u64, backlog: &Backlog) -> String {
    if number > 0 && number >= backlog.counted_up_to {
        format!("{number} or more")
    } else {
        number.to_string()
    }
}

fn links_waiting(backlog: &Backlog) -> String {
    let links = up_to(backlog.links, backlog);
    match backlog.oldest_link_overdue_ms {
        Some(overdue_ms) if overdue_ms > 0 => {
            format!("{links}, oldest overdue by {}", age(overdue_ms))
        }
        Some(_) => format!("{links}, all still held"),
        None => links,
    }
}

fn objects_waiting(backlog: &Backlog) -> String {
    let objects = up_to(backlog.objects, backlog);
    match backlog.oldest_object_age_ms {
        Some(age_ms) => format!("{objects}, oldest waiting {}", age(age_ms)),
        None => objects,
    }
}

/// Formats the objects and bytes freed, as shown in progress output.
fn collected_text(collected: &Collected) -> String {
    format!(
        "{} ({})",
        count(collected.objects, "object"),
        size(collected.bytes)
    )
}

/// Adds the collected totals of each kind to the table.
fn collected_facts(table: &mut Table, collected: &Collected, keeps_versions: bool) {
    if keeps_versions {
        table.field("deleted", collected_text(collected));
        table.field("freed", format!("nothing: {KEEPS_VERSIONS}"));
    } else {
        table.field("freed", collected_text(collected));
    }
    let removed = [
        count(collected.links, "link"),
        count(collected.manifests, "manifest"),
        count(collected.uploads, "upload"),
    ];
    table.field("removed", removed.join(", "));
    if collected.orphans > 0 {
        table.field("orphans", collected.orphans.to_string());
    }
    if collected.leftovers > 0 {
        table.field("leftovers", collected.leftovers.to_string());
    }
    if collected.failures > 0 {
        let failures = count(collected.failures, "delete");
        table.field("refused", format!("{failures} by the store; will retry"));
    }
}

fn sweep_facts(table: &mut Table, sweep: &Sweep) {
    let (begun, taken) = (time(sweep.started_at_unix_ms), age(sweep.duration_ms));
    table.field("sweep", format!("{begun}, took {taken}"));
    let mut swept = format!(
        "{}, {}",
        count(sweep.objects, "object"),
        count(sweep.orphans, "orphan")
    );
    if sweep.leftovers > 0 {
        swept.push_str(&format!(", {}", count(sweep.leftovers, "leftover")));
    }
    if sweep.foreign > 0 {
        swept.push_str(&format!(", {} with an unrecognized key", sweep.foreign));
    }
    table.field("swept", swept);
    if !sweep.error.is_empty() {
        table.field("sweep error", sweep.error.as_str());
    }
}

fn progress_json(event: &CollectionProgress) -> Value {
    json!({
        "phase": event.phase,
        "collected": event.collected.unwrap_or_default(),
        "is_finished": event.is_finished,
        "keeps_versions": event.keeps_versions,
        "trash": { "tags": event.trashed_tags, "manifests": event.trashed_manifests, "in_use": event.trashed_in_use },
        "sweep": event.sweep,
    })
}

fn run_table(last: &CollectionProgress, is_dry: bool) -> String {
    let mut table = Table::of_fields();
    if is_dry {
        table.field(
            "dry run",
            "nothing was changed; a real run would do the following",
        );
    }
    collected_facts(
        &mut table,
        &last.collected.unwrap_or_default(),
        last.keeps_versions,
    );
    if last.trashed_tags + last.trashed_manifests > 0 {
        let (tags, manifests) = (
            count(last.trashed_tags, "tag"),
            count(last.trashed_manifests, "manifest"),
        );
        table.field("trash", format!("{tags} and {manifests} destroyed"));
    }
    if last.trashed_in_use > 0 {
        let kept = count(last.trashed_in_use, "item");
        table.field(
            "skipped",
            format!("{kept} of the trash, in use; `roadstead doctor` names the images"),
        );
    }
    if let Some(sweep) = &last.sweep {
        sweep_facts(&mut table, sweep);
    }
    table.to_string()
}

async fn set_paused(mut node: Node, output: Output, is_paused: bool) -> Result<(), CliError> {
    let client = &mut node.client;
    let text = if is_paused {
        let response = client.pause_collection(PauseCollectionRequest {}).await;
        node.reply(response)?;
        "garbage collection paused until `roadstead gc resume`, even across restarts"
    } else {
        let response = client.resume_collection(ResumeCollectionRequest {}).await;
        node.reply(response)?;
        "garbage collection resumed"
    };
    print_either(output, &json!({ "is_paused": is_paused }), text)
}

async fn explain(mut node: Node, output: Output, digest: String) -> Result<(), CliError> {
    let request = ExplainDigestRequest { digest };
    let response = node.client.explain_digest(request).await;
    let explanation = node.reply(response)?;
    let text = explanation_text(&explanation);
    print_either(output, &json!(explanation), &text)
}

fn explanation_text(explanation: &Explanation) -> String {
    let mut table = Table::of_fields();
    let kind = match (explanation.is_manifest, &explanation.blob) {
        (true, Some(_)) => "manifest and blob",
        (true, None) => "manifest",
        (false, _) => "blob",
    };
    table.field(kind, explanation.digest.as_str());
    if let Some(blob) = &explanation.blob {
        table.field("size", size(blob.size));
        table.field("stored", time(blob.committed_at_unix_ms));
        table.field("object", blob.object_key.as_str());
        if blob.is_damaged {
            table.field(
                "damaged",
                "data is missing or corrupt; push the blob again to repair it",
            );
        }
    }
    let mut text = table.to_string();
    for kept in &explanation.kept {
        text.push_str(&format!("\n{}\n", kept.repository));
        for reason in reasons(kept, explanation.is_manifest) {
            text.push_str(&format!("  {reason}\n"));
        }
    }
    if explanation.has_more {
        text.push_str("\nmore results omitted\n");
    }
    text
}

/// Returns one line for each reason why one repository keeps the digest.
fn reasons(kept: &Kept, is_manifest: bool) -> Vec<String> {
    if kept.is_deleting {
        return vec!["being deleted".to_owned()];
    }
    let mut reasons = Vec::new();
    for tag in &kept.tags {
        reasons.push(format!("tagged {tag}"));
    }
    for manifest in &kept.referenced_by {
        reasons.push(format!("referenced by the manifest {manifest}"));
    }
    for source in &kept.used_by {
        reasons.push(format!("in use by {source}"));
    }
    if kept.is_trashed {
        reasons.push("referenced by a manifest in the trash".to_owned());
    }
    if !kept.subject.is_empty() {
        reasons.push(format!("held by its subject {}", kept.subject));
    }
    match kept.hold_remaining_ms {
        Some(0) => reasons.push("unreferenced, hold expired; due for collection".to_owned()),
        Some(left_ms) => {
            reasons.push(format!("unreferenced, held for another {}", age(left_ms)));
        }
        None => {}
    }
    if let Some(unheld_ms) = kept.unheld_for_ms {
        let unheld = age(unheld_ms);
        let until = match kept.expires_in_ms {
            Some(0) => "due to expire".to_owned(),
            Some(left_ms) => format!("expires in {}", age(left_ms)),
            None => "kept by the `gc.untagged` policy".to_owned(),
        };
        reasons.push(format!("unreferenced for {unheld}: {until}"));
    }
    if reasons.is_empty() {
        let what = if is_manifest { "manifest" } else { "blob" };
        reasons.push(format!("a {what} of this repository"));
    }
    reasons
}

#[cfg(test)]
mod tests;
