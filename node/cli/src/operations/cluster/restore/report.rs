//! The output of `roadstead cluster restore`.

use roadstead_base::integrity::ownership;
use roadstead_cluster::{milliseconds, unix_ms};
use roadstead_config::NodeConfig;
use roadstead_maintenance::archive::{Position, Span, timestamp};
use roadstead_restore::explicit::Outcome;
use roadstead_restore::is_too_old;
use roadstead_restore::preview::{Preview, Tags};
use serde_json::{Value, json};

use crate::connection::remote::{CliError, Output, print, print_either, print_json};
use crate::format::{age, count};
use crate::limits::MISSING_SHOWN;
use crate::operations::cluster::backup::{RETENTION_SOURCE, facts};
use crate::terminal::table::Table;

pub(super) fn points(output: Output, spans: &[Span]) -> Result<(), CliError> {
    let table = Table::of(spans)
        .left("FROM", |it| timestamp(it.first.unix_ms))
        .left("TO", |it| timestamp(it.last.unix_ms))
        .right("INCARNATION", |it| it.first.incarnation)
        .right("FIRST INDEX", |it| it.first.index)
        .right("LAST INDEX", |it| it.last.index);
    let document = |it: &Span| json!({ "from": position(it.first), "to": position(it.last) });
    let documents = Value::from_iter(spans.iter().map(document));
    let text = if spans.is_empty() {
        "the archive has no restore points".to_owned()
    } else {
        format!(
            "{}\nTo see which tags a point would lose, run `roadstead cluster restore --from-store \
             --at TIME --dry-run --config FILE`.",
            table.to_string().trim_end()
        )
    };
    print_either(output, &json!({ "restore_points": documents }), &text)
}

fn position(position: Position) -> Value {
    json!({
        "incarnation": position.incarnation,
        "index": position.index,
        "unix_ms": position.unix_ms,
        "at": timestamp(position.unix_ms),
    })
}

/// Returns a warning that states both positions and both choices, if the archive is newer.
pub(super) fn newer_archive(preview: &Preview) -> Option<String> {
    let newer = preview.newer?;
    let settings = match preview.reversal.reverted.len() as u64 {
        0 => String::new(),
        changed => format!(", and takes back {}", count(changed, "setting")),
    };
    let describe = |it: Position| {
        let (index, time) = (it.index, timestamp(it.unix_ms));
        format!("index {index} of incarnation {} ({time})", it.incarnation)
    };
    Some(format!(
        "the archive is newer: it reaches {}, and this restore only {}. The restore drops {} and \
         rewinds {}{settings}. To get the newer state, now or later, run `roadstead cluster restore \
         --from-store --at {} --config FILE`. It stays restorable until {RETENTION_SOURCE} has passed after \
         `roadstead verify`; `roadstead gc pause` keeps it longer.",
        describe(newer),
        describe(preview.position),
        amount(&preview.lost_tags),
        amount(&preview.rewound_tags),
        timestamp(newer.unix_ms),
    ))
}

fn amount(tags: &Tags) -> String {
    let prefix = if tags.is_truncated { "more than " } else { "" };
    format!("{prefix}{}", count(tags.names.len() as u64, "tag"))
}

fn tag_lists(preview: &Preview) -> [(&'static str, &Tags); 3] {
    [
        ("lost", &preview.lost_tags),
        ("rewound", &preview.rewound_tags),
        ("incomplete", &preview.blobs.incomplete_tags),
    ]
}

/// Returns one line for each affected tag, up to `limit` of each kind.
pub(super) fn tag_lines(preview: &Preview, limit: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for (kind, tags) in tag_lists(preview) {
        let names = tags.names.iter().take(limit);
        lines.extend(names.map(|name| format!("{kind} tag: {name}")));
        if tags.is_truncated || tags.names.len() > limit {
            lines.push(format!("{kind} tags in total: {}", amount(tags)));
        }
    }
    lines
}

/// Returns one line for everything besides tags that is carried forward or goes back.
pub(super) fn setting_lines(preview: &Preview) -> Vec<String> {
    let lists = [
        ("carried forward", &preview.carried),
        ("goes back", &preview.reversal.reverted),
        ("widens access", &preview.reversal.widened),
    ];
    let lines = lists
        .into_iter()
        .flat_map(|(kind, items)| items.iter().map(move |it| format!("{kind}: {it}")));
    lines.collect()
}

/// How the state was selected, which decides the warnings that apply.
pub(super) struct Context<'a> {
    pub(super) config: &'a NodeConfig,
    pub(super) is_file: bool,
    pub(super) is_rehearsal: bool,
}

pub(super) fn show(output: Output, context: &Context, outcome: &Outcome) -> Result<(), CliError> {
    let Outcome { head, preview, .. } = outcome;
    let blobs = &preview.blobs;
    let mut warnings = preview.warnings.clone();
    if let Some(kept) = is_too_old(head, unix_ms()).filter(|_| context.is_file) {
        warnings.push(format!(
            "The backup is older than the object retention of {} ({RETENTION_SOURCE}). Blobs \
             collected since then are missing until they are pushed again.",
            age(milliseconds(kept))
        ));
    }
    // The restore of a file prints this warning before it changes anything.
    let has_warned = context.is_file && outcome.incarnation.is_some();
    if output == Output::Json || !has_warned {
        warnings.extend(newer_archive(preview));
    }
    let is_rehearsal = context.is_rehearsal || ownership::is_rehearsal(head.incarnation);
    if output == Output::Json {
        return print_json(&document(outcome, &warnings, is_rehearsal));
    }
    let mut table = facts(head);
    if let Some(incarnation) = outcome.incarnation {
        table.field("incarnation", incarnation.to_string());
    }
    let (total, missing) = (blobs.total, blobs.missing);
    table.field("blobs", format!("{total}, of which {missing} are missing"));
    if blobs.unreadable > 0 {
        table.field("unreadable", count(blobs.unreadable, "blob"));
    }
    if blobs.unneeded > 0 {
        let unneeded = format!("{} of these; no image needs them", blobs.unneeded);
        table.field("garbage", unneeded);
    }
    print(&table.to_string())?;
    for (digest, repositories) in &blobs.first_missing {
        print(&format!("missing: {digest} in {}", repositories.join(", ")))?;
    }
    let limit = outcome.incarnation.map_or(usize::MAX, |_| MISSING_SHOWN);
    print(
        &[tag_lines(preview, limit), setting_lines(preview)]
            .concat()
            .join("\n"),
    )?;
    for warning in warnings {
        print(&format!("warning: {warning}"))?;
    }
    // A recent copy of the store cannot be told from the original.
    print(&format!(
        "Changes after {} are unknown. If the registry ran longer, for example because this store \
         is a copy, repeat the later revocations and blocks before you let clients connect.",
        timestamp(preview.newer.unwrap_or(preview.position).unix_ms)
    ))?;
    print(&next_steps(context.config, outcome, is_rehearsal).join("\n"))
}

fn document(outcome: &Outcome, warnings: &[String], is_rehearsal: bool) -> Value {
    let Outcome { head, preview, .. } = outcome;
    let blobs = &preview.blobs;
    let digests: Vec<_> = blobs.first_missing.iter().map(|it| &it.0).collect();
    json!({
        "cluster_id": head.cluster_id,
        "incarnation": outcome.incarnation,
        "index": head.index,
        "taken_at_unix_ms": head.taken_at_unix_ms,
        "blobs": blobs.total,
        "missing": blobs.missing,
        "unreadable": blobs.unreadable,
        "unneeded": blobs.unneeded,
        "first_missing": digests,
        "warnings": warnings,
        "dry_run": outcome.incarnation.is_none(),
        "rehearsal": is_rehearsal,
        "newer_archive": preview.newer.map(position),
        "lost_tags": preview.lost_tags.names,
        "rewound_tags": preview.rewound_tags.names,
        "incomplete_tags": blobs.incomplete_tags.names,
        "tags_truncated": tag_lists(preview).iter().any(|(_, tags)| tags.is_truncated),
        "collection_paused": preview.is_paused,
        "waiting_rules": outcome.held_rules,
        "carried": preview.carried,
        "reverted": preview.reversal.reverted,
        "widened": preview.reversal.widened,
        "awaits_review": preview.awaits_review,
    })
}

fn next_steps(config: &NodeConfig, outcome: &Outcome, is_rehearsal: bool) -> Vec<&'static str> {
    if outcome.incarnation.is_none() {
        return vec!["This was a dry run; nothing was restored."];
    } else if is_rehearsal {
        return vec![
            "This is a rehearsal: replication, webhooks, retention, cache eviction and garbage \
             collection are off permanently. Start the node.",
        ];
    }
    let mut steps = vec![if config.archive.is_only_copy {
        "The restored state is in the archive. Start the node."
    } else if config.cluster.group.is_none() {
        "Start the node. Garbage collection is suspended until you run `roadstead verify`, and so \
         are replication, webhooks and retention."
    } else {
        "Stop any nodes of the old cluster; they stop serving within five seconds. Start this \
         node, then join the others with empty data directories. Their `cluster.members` or \
         `cluster.join` must name this node. Garbage collection is suspended \
         until you run `roadstead verify`, and so are replication, webhooks and retention."
    }];
    if !outcome.held_rules.is_empty() {
        steps.push("Push rules send nothing until you run `roadstead replication resume`.");
    }
    if outcome.preview.awaits_review {
        steps.push(
            "The access and the images that `roadstead cluster review-restore` lists are withheld. \
             Withdraw what is unwanted, then run `roadstead cluster review-restore --accept`.",
        );
    }
    if outcome.preview.is_paused {
        steps.push("Garbage collection stays paused until you run `roadstead gc resume`.");
    }
    steps
}
