//! Prints the status of a move.

use indicatif::ProgressBar;
use roadstead_proto::rpc::admin::MoveStatus;
use roadstead_proto::rpc::admin::move_status::Phase;
use serde_json::{Value, json};

use crate::connection::remote::{CliError, Output, print_either};
use crate::format::{age, count, size, time};
use crate::terminal::progress;
use crate::terminal::table::Table;

pub(super) fn print(output: Output, status: &MoveStatus) -> Result<(), CliError> {
    print_either(output, &document(status), &text(status))
}

pub(super) fn show_progress(bar: &ProgressBar, status: &MoveStatus) {
    if status.is_counted {
        progress::show_percentage(bar, status.copied_bytes, status.bytes);
    }
    bar.set_message(match status.error.as_str() {
        "" => copied(status),
        error => format!("retrying: {error}"),
    });
}

fn phase(status: &MoveStatus) -> String {
    status.phase().as_str_name().to_lowercase()
}

fn copied(status: &MoveStatus) -> String {
    if !status.is_counted {
        return "not counted yet".to_owned();
    }
    let done = format!(
        "{} of {}, {} of {}",
        status.copied_objects,
        count(status.objects, "object"),
        size(status.copied_bytes),
        size(status.bytes)
    );
    match status.remaining_ms {
        Some(left) if left > 0 => {
            let rate = size(status.bytes_per_second);
            format!("{done}, {rate}/s, about {} left", age(left))
        }
        _ => done,
    }
}

fn text(status: &MoveStatus) -> String {
    if status.phase() == Phase::None {
        return "No move was started. Set `storage.next` on every node, then run `roadstead store \
                move start`."
            .to_owned();
    }
    let mut table = Table::of_fields();
    let paused = if status.is_paused { " (paused)" } else { "" };
    table.field("Phase", phase(status) + paused);
    table.field("Old store", &status.source);
    table.field("New store", &status.target);
    table.field("Started", time(status.started_unix_ms));
    if matches!(status.phase(), Phase::Finished | Phase::Aborted) {
        table.field("Ended", time(status.ended_unix_ms));
    } else {
        table.field("Copied", copied(status));
        if status.bytes_per_second_max > 0 {
            table.field("Limit", size(status.bytes_per_second_max) + "/s");
        }
        if status.uploads > 0 {
            let ids = status.upload_ids.join(", ");
            table.field("Open uploads", format!("{} ({ids})", status.uploads));
        }
    }
    if status.damaged > 0 {
        table.field("Damaged blobs", status.damaged.to_string());
    }
    for blob in &status.damaged_blobs {
        let trash = blob.trash.iter().map(|it| format!("the trash of {it}"));
        let users: Vec<_> = blob.images.iter().cloned().chain(trash).collect();
        table.field("", format!("{}: {}", blob.digest, users.join(", ")));
    }
    if !status.error.is_empty() {
        table.field("Error", &status.error);
    }
    format!("{table}\n{}", advice(status))
}

fn advice(status: &MoveStatus) -> &'static str {
    match status.phase() {
        Phase::Aborting if status.is_paused => "Run `roadstead store move abort` to resume.",
        _ if status.is_paused => "Run `roadstead store move start` to resume.",
        Phase::Copied | Phase::Aborting if status.damaged > 0 => {
            "Push these images again, or delete them and purge them from the trash."
        }
        Phase::Copying | Phase::Copied if !status.error.is_empty() => {
            "The copy is retried. Fix the cause, or run `roadstead store move abort`."
        }
        Phase::Copying if status.is_counted && status.copied_objects == status.objects => {
            "The metadata archive and what its restore points need are being copied."
        }
        Phase::Aborting if status.uploads > 0 => {
            "The move ends after these uploads. `roadstead store move abort --cancel-uploads` \
             cancels them."
        }
        Phase::Aborting if !status.error.is_empty() => {
            "The copy is retried. If the new store is lost, run `roadstead store move abort \
             --allow-missing`."
        }
        Phase::Copied => "Run `roadstead store move finish` to stop using the old store.",
        Phase::Finished | Phase::Aborted if status.damaged > 0 => {
            "These blobs were given up. Push their images again."
        }
        Phase::Finished if status.serves_from_next => {
            "Make `storage.next` the main driver, one node at a time. The old store can be \
             switched off once downloads from it have ended; keep `cluster.datadir` if it is inside."
        }
        Phase::Aborted => {
            "The new store is no longer used. Run `roadstead verify --hash` before you empty it."
        }
        Phase::None | Phase::Copying | Phase::Finishing | Phase::Finished | Phase::Aborting => "",
    }
}

fn document(status: &MoveStatus) -> Value {
    let mut document = json!(status);
    document["phase"] = phase(status).into();
    document
}
