//! The output of `roadstead bundle`.

use roadstead_base::format::{count, size, time};
use roadstead_bundle::{Created, Imported, Inspection, Row, Signature, Status};
use serde_json::{Value, json};

use crate::limits::EXPIRED_ROWS_MAX;
use crate::terminal::table::{Table, left};

pub(super) struct Report {
    pub(super) document: Value,
    pub(super) text: String,
    pub(super) warnings: Vec<String>,
    pub(super) has_failures: bool,
}

fn number(rows: &[Row], status: Status) -> u64 {
    rows.iter().filter(|it| it.status == status).count() as u64
}

fn outcome(row: &Row, is_dry_run: bool) -> String {
    let status = match row.status {
        Status::Included => "included".to_owned(),
        Status::Imported if is_dry_run => "would be imported".to_owned(),
        Status::Imported => "imported".to_owned(),
        Status::Unchanged => "unchanged".to_owned(),
        Status::Kept => match &row.reason {
            Some(why) => {
                format!("kept: the registry's tag is newer; this image is not stored: {why}")
            }
            None => "kept: the registry's tag is newer, or may be; --force --only replaces it"
                .to_owned(),
        },
        Status::Expired => "expired: the receiver's retention does not keep it".to_owned(),
        Status::Failed => format!("failed: {}", row.reason.as_deref().unwrap_or_default()),
    };
    let status = match (row.status, &row.reason) {
        (Status::Included | Status::Imported | Status::Unchanged, Some(doubt)) => {
            format!("{status}, but {doubt}")
        }
        (Status::Expired, Some(doubt)) => format!("expired: {doubt}"),
        _ => status,
    };
    match &row.pull {
        Some(pull) => format!("{status}; pull {pull}"),
        None => status,
    }
}

/// Counts the expired images that the receiver may never have had, because a long table omits them.
fn guesses(rows: &[Row]) -> String {
    let is_guess = |row: &&Row| row.status == Status::Expired && row.reason.is_some();
    match rows.iter().filter(is_guess).count() as u64 {
        0 => String::new(),
        images => format!(
            "\nthe receiver may never have had {}; a bundle without --since and --without brings them",
            count(images, "expired image")
        ),
    }
}

fn short_digest(row: &Row) -> String {
    let digest = row.digest.as_ref();
    digest.map_or("-".to_owned(), |it| format!("{:.19}", it.as_str()))
}

/// Lists the images that need attention or have changed.
fn table(rows: &[Row], is_dry_run: bool) -> String {
    let lists_expired = number(rows, Status::Expired) <= EXPIRED_ROWS_MAX;
    let rows = Vec::from_iter(rows.iter().filter(|it| match it.status {
        Status::Unchanged => it.pull.is_some() || it.reason.is_some(),
        Status::Expired => lists_expired,
        _ => true,
    }));
    if rows.is_empty() {
        return String::new();
    }
    let mut table = Table::new(&["IMAGE", "DIGEST", "STATUS"].map(left));
    for row in rows {
        table.row([
            row.name.clone(),
            short_digest(row),
            outcome(row, is_dry_run),
        ]);
    }
    format!("{table}\n")
}

fn signature(signature: Signature) -> &'static str {
    match signature {
        Signature::Verified => "signature: verified",
        Signature::Unchecked => "signature: not checked; pass --verify to check it",
        Signature::None => "signature: none",
    }
}

pub(super) fn created(created: &Created) -> Report {
    let rows = &created.images;
    let content = format!(
        "{} and {} ({})",
        count(number(rows, Status::Included), "image"),
        count(created.blobs, "blob"),
        size(created.bytes)
    );
    let mut text = table(rows, created.is_dry_run);
    text += &match &created.path {
        Some(path) => format!("wrote {content} to {path}"),
        None if created.is_dry_run => format!("dry run: would write {content}"),
        None => "no bundle was written".to_owned(),
    };
    if created.parts > 0 {
        text += &format!(", in {}", count(created.parts, "part"));
    }
    if created.path.is_some() {
        text += if created.is_signed {
            ", signed"
        } else {
            ", unsigned"
        };
    }
    if created.omitted_blobs > 0 {
        let (blobs, bytes) = (
            count(created.omitted_blobs, "blob"),
            size(created.omitted_bytes),
        );
        text += &format!("\nomitted {blobs} ({bytes}) that the receiver has");
    }
    let expired = number(rows, Status::Expired);
    if expired > 0 {
        let images = count(expired, "image");
        text += &format!(
            "\nleft out {images} that the receiver's retention would remove; name a tag to send it"
        );
    }
    text += &guesses(rows);
    if created.stale_tags() > 0 {
        let tags = count(created.stale_tags(), "tag");
        text += &format!("\n{tags} may be stale; run `roadstead doctor` to find the cause");
    }
    let failed = number(rows, Status::Failed);
    if failed > 0 {
        text += &format!("\n{} failed and left out", count(failed, "image"));
    }
    Report {
        document: json!(created),
        text,
        warnings: Vec::new(),
        has_failures: failed > 0,
    }
}

pub(super) fn imported(mut imported: Imported) -> Report {
    let is_refused = |row: &&Row| {
        row.pull
            .as_ref()
            .is_some_and(|it| it.starts_with("refused") && row.status != Status::Failed)
    };
    let refused = imported.images.iter().filter(is_refused).count() as u64;
    if refused > 0 {
        let images = count(refused, "image");
        let warning = format!(
            "the registry's pull gate refuses {images} of this import; with --require-pullable, no \
             tag moves to such an image"
        );
        imported.warnings.push(warning);
    }
    let (rows, totals) = (&imported.images, &imported.totals);
    let mut text = table(rows, imported.is_dry_run);
    let (import, upload) = match imported.is_dry_run {
        true => ("dry run: would import", "would upload"),
        false => ("imported", "uploaded"),
    };
    text += &format!(
        "{import} {}",
        count(number(rows, Status::Imported), "image")
    );
    for (status, name) in [
        (Status::Unchanged, "unchanged"),
        (Status::Kept, "kept"),
        (Status::Expired, "expired"),
        (Status::Failed, "failed"),
    ] {
        if number(rows, status) > 0 {
            text += &format!(", {} {name}", number(rows, status));
        }
    }
    text += &format!(
        "; {upload} {} ({})\n{}",
        count(totals.uploaded_blobs, "blob"),
        size(totals.uploaded_bytes),
        signature(imported.signature)
    );
    if number(rows, Status::Expired) > 0 {
        text += "\nto import an expired tag, pass --force --only REPOSITORY:TAG";
    }
    text += &guesses(rows);
    if imported.is_dry_run {
        text += "\na dry run cannot predict scans, and does not check read-only mode";
    }
    Report {
        document: json!(imported),
        text,
        has_failures: number(rows, Status::Failed) > 0,
        warnings: imported.warnings,
    }
}

pub(super) fn inspected(inspection: Inspection) -> Report {
    let table = Table::of(&inspection.images)
        .left("IMAGE", |it| &it.row.name)
        .left("DIGEST", |it| short_digest(&it.row))
        .left("PUSHED", |it| {
            it.push_time_unix_ms.map_or("-".to_owned(), time)
        })
        .right("ATTACHMENTS", |it| it.attachments)
        .left("STATUS", |it| outcome(&it.row, false));
    let mut text = format!(
        "{table}\n{} and {} ({})",
        count(inspection.images.len() as u64, "image"),
        count(inspection.blobs, "intact blob"),
        size(inspection.bytes)
    );
    if inspection.parts > 0 {
        text += &format!(", in {}", count(inspection.parts, "part"));
    }
    if let Some(created) = inspection.created_at_unix_ms {
        text += &format!(", created {}", time(created));
    }
    if inspection.omitted_blobs > 0 {
        let omitted = count(inspection.omitted_blobs, "blob");
        text += &format!("\nan increment: the receiver must have {omitted} more");
    }
    let mut images = inspection.images.iter();
    Report {
        document: json!(inspection),
        text: format!("{text}\n{}", signature(inspection.signature)),
        has_failures: images.any(|it| it.row.status == Status::Failed),
        warnings: inspection.warnings,
    }
}
