//! Reads the history of an attachment from the tag history and the record of deletions.

mod drops;
mod removals;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use roadstead_base::net::agent::Agent;
use roadstead_cluster::in_use::Awaited;
use roadstead_cluster::metadata::recovery::trash;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{activity, events, image, read, unix_ms};
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Event, Manifest};
use roadstead_proto::{Digest, Reference};
use roadstead_remote::image::attachments::keys_of;
use roadstead_remote::sites::history::{Attachment, History, Standing, Trace};

pub use self::removals::Removal;
use self::removals::{Actor, last_removal};
use crate::limits::{ATTACHMENT_HISTORY_MAX, COMPARED_LIST_BYTES_MAX};

/// Returns what this site remembers of an attachment.
pub fn history(
    view: &dyn View,
    repository: &str,
    attachment: &Attachment,
) -> Result<History, Fault> {
    let subject = attachment.subject.as_str();
    let mut history = History {
        is_complete: true,
        ..History::default()
    };
    match &attachment.reference {
        Reference::Digest(digest) if *digest == attachment.subject => {}
        Reference::Digest(digest) => match referrer(view, repository, subject, digest.as_str())? {
            Some(trace) => drop(history.traces.insert(digest.to_string(), trace)),
            None => return Ok(history),
        },
        Reference::Tag(tag) => {
            replay(view, repository, attachment, tag.as_str(), &mut history)?;
            if history.traces.is_empty() {
                return Ok(history);
            }
        }
    }
    let dropped = drops::since(view, repository, subject, &Removal::NOW)?;
    history.dropped_at = dropped.map(|it| it.at_unix_ms);
    history.is_dropped_by_client = dropped.is_some_and(|it| it.actor == Actor::Client);
    let may_be_used = Awaited::read(view, unix_ms())?.covers(repository);
    history.image = match (read::manifest(view, repository, subject)?, dropped) {
        (None, _) => Standing::Absent,
        (_, Some(_)) if !may_be_used && image::users(view, repository, subject)?.is_empty() => {
            Standing::Dropped
        }
        _ => Standing::Kept,
    };
    Ok(history)
}

/// Returns whether a deletion has dropped an image, and nothing has brought it back.
pub fn is_dropped(view: &dyn View, repository: &str, digest: &str) -> Result<bool, Fault> {
    Ok(drops::since(view, repository, digest, &Removal::NOW)?.is_some())
}

/// Returns what the removal of one of the attachments of `subject` means now.
pub fn trace(
    view: &dyn View,
    repository: &str,
    subject: &str,
    removal: &Removal,
) -> Result<Option<Trace>, Fault> {
    let dropped = drops::since(view, repository, subject, removal)?;
    Ok(removal.trace(dropped))
}

/// Returns a manifest with its body, also from the trash.
pub fn stored(
    view: &dyn View,
    repository: &str,
    digest: &str,
) -> Result<Option<(Manifest, Bytes)>, Fault> {
    if let Some(row) = read::manifest(view, repository, digest)? {
        return Ok(Some((row, read::manifest_body(view, repository, digest)?)));
    }
    let removed = trash::removed_manifest(view, repository, digest)?;
    Ok(removed.map(|(row, stored)| (row, stored.body)))
}

/// Returns the manifests that a tag has recently lost, newest first, other than in a cache.
pub fn former_values(
    view: &dyn View,
    repository: &str,
    tag: &str,
    limit: usize,
) -> Result<Vec<Digest>, Fault> {
    let history = events::tag_history(view, repository, tag, u64::MAX, limit)?;
    let losses = history.iter().filter(|it| Actor::of(it) != Actor::Cache);
    Ok(Vec::from_iter(
        losses.flat_map(|it| it.previous_digest.parse()),
    ))
}

fn referrer(
    view: &dyn View,
    repository: &str,
    subject: &str,
    digest: &str,
) -> Result<Option<Trace>, Fault> {
    let last_removal = || last_removal(view, repository, digest);
    let present = |row: &Manifest, is_first_copy: bool| {
        let is_restored = activity::of(view, repository, digest)?.restored_at_ms > 0;
        Ok::<_, Fault>(Trace::Present {
            since: Some(if is_first_copy {
                0
            } else {
                row.pushed_at_unix_ms
            }),
            is_copy: row.is_replica && !is_restored,
        })
    };
    if let Some(row) = read::manifest(view, repository, digest)? {
        // The row knows of an earlier deletion only if that was still in the trash.
        let is_first_copy = row.is_replica
            && row.is_first_copy
            && last_removal()?.is_none_or(|it| it.actor != Actor::Rule);
        return present(&row, is_first_copy).map(Some);
    }
    let Some(removal) = last_removal()? else {
        return Ok(None);
    };
    let (row, _) = stored(view, repository, digest)?.unwrap_or_default();
    let earlier = present(&row, row.is_replica && row.is_first_copy)?;
    Ok(trace(view, repository, subject, &removal)?.map(|it| it.after(earlier)))
}

/// One value of cosign's tag.
#[derive(Default)]
struct Value {
    keys: BTreeSet<String>,
    /// `None` once it has left the trash.
    row: Option<Manifest>,
}

/// What the earlier changes of a tag have shown about one key.
struct Past {
    is_first_pushed_here: bool,
    arrival: Trace,
    remover: Option<Actor>,
}

/// Repeats the changes of a tag, to find the last change of each signature.
fn replay(
    view: &dyn View,
    repository: &str,
    attachment: &Attachment,
    tag: &str,
    history: &mut History,
) -> Result<(), Fault> {
    let current = read::tag(view, repository, tag)?.unwrap_or_default();
    let mut changes = events::tag_history(view, repository, tag, u64::MAX, ATTACHMENT_HISTORY_MAX)?;
    let (mut values, mut bytes) = (HashMap::from([(String::new(), Value::default())]), 0);
    let mut read_value = |digest: &String| {
        if !values.contains_key(digest) {
            let (row, body) = stored(view, repository, digest)?.unzip();
            let list = body.filter(|_| attachment.is_list()).unwrap_or_default();
            bytes += list.len();
            let keys = keys_of(digest, &list);
            values.insert(digest.clone(), Value { keys, row });
        }
        Ok::<_, Fault>(bytes)
    };
    read_value(&current.digest)?;
    for (position, change) in changes.iter().enumerate() {
        if read_value(&change.previous_digest)? > COMPARED_LIST_BYTES_MAX {
            changes.truncate(position + 1);
            break;
        }
    }
    // Eviction from a full log leaves gaps, so each change is compared with the value that follows.
    let later =
        std::iter::once(&current.digest).chain(changes.iter().map(|it| &it.previous_digest));
    let steps = Vec::from_iter(changes.iter().zip(later));
    let first = &values[changes
        .last()
        .map_or(&current.digest, |it| &it.previous_digest)];
    let mut pasts = HashMap::new();
    for key in &first.keys {
        let is_copy = first
            .row
            .as_ref()
            .is_none_or(|it| it.is_replica || it.is_cached);
        let arrival = Trace::Present {
            since: Some(0),
            is_copy,
        };
        history.traces.insert(key.clone(), arrival);
        let past = Past {
            is_first_pushed_here: !is_copy,
            arrival,
            remover: None,
        };
        pasts.insert(key, past);
    }
    let (subject, mut dropped) = (attachment.subject.as_str(), Some(Removal::NOW));
    for (change, later) in steps.into_iter().rev() {
        let (before, after) = (&values[&change.previous_digest], &values[later]);
        for key in after.keys.difference(&before.keys) {
            let arrival = arrival(change, history.traces.get(key), pasts.get(key));
            history.traces.insert(key.clone(), arrival);
            let past = Past {
                is_first_pushed_here: is_push(change),
                arrival,
                remover: None,
            };
            pasts.entry(key).or_insert(past).arrival = arrival;
        }
        if before.keys.is_subset(&after.keys) {
            continue;
        }
        let (removal, is_deletion) = (Removal::from(change), change.kind() == Kind::TagDelete);
        // An image that was kept since an earlier change was kept since this one.
        if dropped.is_some() {
            dropped = drops::since(view, repository, subject, &removal)?;
        }
        let mut trace = removal.trace(dropped);
        // Replacing an SBOM deletes nothing.
        trace = trace.filter(|_| is_deletion || attachment.is_list());
        match &mut trace {
            Some(Trace::Deleted { is_replaced, .. }) => *is_replaced = !is_deletion,
            // A signature that the image had lost earlier is no part of its clean-up.
            Some(Trace::Removed { is_clean_up, .. }) => {
                *is_clean_up &= is_deletion && changes.first() == Some(change);
            }
            _ => {}
        }
        let spares_copies = !is_deletion && removal.actor == Actor::Client;
        for key in before.keys.difference(&after.keys) {
            let Some(past) = pasts.get_mut(key) else {
                continue;
            };
            past.remover = Some(removal.actor);
            let is_spared = spares_copies && !past.is_first_pushed_here;
            match trace.map(|trace| {
                if is_spared {
                    Trace::Omitted
                } else {
                    trace.after(past.arrival)
                }
            }) {
                Some(trace) => history.traces.insert(key.clone(), trace),
                None => history.traces.remove(key),
            };
        }
        if is_deletion && attachment.is_list() && before.row.is_none() {
            history.unread = trace;
        }
    }
    Ok(())
}

fn is_copy(change: &Event) -> bool {
    let caller = change.caller.as_ref();
    caller.is_none_or(|it| Agent::parse(&it.user_agent).is_copier())
}

/// Returns whether a client has pushed a tag, unlike a copy, a promotion or a restore from the trash.
fn is_push(change: &Event) -> bool {
    !is_copy(change) && change.caller.as_ref().is_some_and(|it| it.method == "PUT")
}

fn arrival(change: &Event, last: Option<&Trace>, past: Option<&Past>) -> Trace {
    let (is_copy, was_deleted) = (is_copy(change), matches!(last, Some(Trace::Deleted { .. })));
    let is_new = is_push(change)
        || was_deleted
        || is_copy && past.is_some_and(|it| it.remover == Some(Actor::Rule));
    match past {
        _ if is_new => Trace::Present {
            since: Some(change.at_unix_ms),
            is_copy,
        },
        // It has returned from the trash with its image.
        Some(past) if !is_copy => past.arrival,
        _ => Trace::Present {
            since: Some(0),
            is_copy: true,
        },
    }
}
