//! The deletions that have no row, because they happened below feature level 7.
//!
//! The end of the audit log is converted to rows when the level is raised. The tag history and the
//! trash can be of any size, so they are read in place until they expire.

use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{Counter, Deleted, Event};

use super::{insert, is_recorded};
use crate::metadata::limits::EVENTS_SEEDED_MAX;
use crate::metadata::recovery::{carry, trash};
use crate::metadata::state::keys as all;
use crate::metadata::state::keys::deleted as keys;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::{Transaction, events};
use crate::retention;

/// The origin of a deletion that an import has repeated, so that rules pass it on.
pub const IMPORT_ORIGIN: &str = "import";

/// Returns `None` unless the event is a deletion.
fn of_event<V: View + ?Sized>(view: &V, event: &Event) -> Result<Option<Deleted>, Fault> {
    let agent = |event: &Event| event.caller.clone().unwrap_or_default().user_agent;
    let (digest, was_copy) = match event.kind() {
        Kind::ManifestDelete => (&event.digest, false),
        Kind::TagDelete => {
            let push = events::tag_history(view, &event.repository, &event.tag, event.sequence, 1)?;
            let is_own = |it: &Event| !agent(it).starts_with("roadstead-");
            (&event.previous_digest, !push.iter().any(is_own))
        }
        _ => return Ok(None),
    };
    let (cause, origin) = match agent(event) {
        _ if event.caller.is_none() => (Cause::UntaggedExpiry, ""),
        _ if retention::caused(event) => (Cause::Retention, ""),
        agent if agent == "roadstead-cache" => return Ok(None),
        agent if agent.starts_with("roadstead-replication-import") => {
            (Cause::Replication, IMPORT_ORIGIN)
        }
        agent if agent.starts_with("roadstead-replication") => (Cause::Replication, ""),
        _ => (Cause::Request, ""),
    };
    Ok(Some(Deleted {
        digest: digest.clone(),
        cause: cause.into(),
        at_ms: event.at_ms,
        at_unix_ms: event.at_unix_ms,
        sequence: event.sequence,
        dated_unix_ms: event.at_unix_ms,
        origin: origin.to_owned(),
        was_copy,
        is_from_restore: carry::is_from_restore(event),
        ..Deleted::default()
    }))
}

/// Writes rows for the deletions at the end of the audit log.
fn seed<V: View + ?Sized>(transaction: &mut Transaction<'_, V>) -> Result<(), Fault> {
    let last = events::bounds(transaction)?.last;
    for event in events::between(transaction, last.saturating_sub(EVENTS_SEEDED_MAX), last)? {
        if let Some(mut deleted) = of_event(transaction, &event)? {
            let name = if event.tag.is_empty() {
                &event.digest
            } else {
                &event.tag
            };
            let trashed = trash::removed_manifest(transaction, &event.repository, name)?;
            deleted.subject = trashed.unwrap_or_default().0.subject;
            insert(transaction, &event.repository, name, deleted)?;
        }
    }
    Ok(())
}

/// Begins to record deletions.
pub(in crate::metadata) fn raised<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
) -> Result<(), Fault> {
    let value = events::bounds(transaction)?.last;
    if value > 0 {
        transaction.put(&keys::seeded_at(), &Counter { value });
    }
    seed(transaction)
}

pub(super) fn remembered(
    view: &dyn View,
    repository: &str,
    name: &str,
) -> Result<Option<Deleted>, Fault> {
    if !name.contains(':') {
        let last = match has_history(view)? {
            true => events::tag_history(view, repository, name, u64::MAX, 1)?.pop(),
            false => None,
        };
        return last.map_or(Ok(None), |event| of_event(view, &event));
    }
    let Some(record) = trash::removal_of(view, repository, name)? else {
        return Ok(None);
    };
    let (manifest, _) = trash::removed_manifest(view, repository, name)?.unwrap_or_default();
    let is_deletion = record.cause() != Cause::CacheEviction;
    Ok(is_deletion.then(|| Deleted {
        digest: name.to_owned(),
        subject: manifest.subject,
        cause: record.cause,
        at_ms: record.at_ms,
        at_unix_ms: record.at_unix_ms,
        dated_unix_ms: record.at_unix_ms,
        ..Deleted::default()
    }))
}

/// Returns whether the tag history has changes from before the rows.
fn has_history(view: &dyn View) -> Result<bool, Fault> {
    Ok(match view.row(&keys::seeded_at())? {
        Some(seeded) => events::bounds(view)?.trimmed < seeded.value,
        None => !is_recorded(view)?,
    })
}

pub(super) fn changed_tags(
    view: &dyn View,
    repository: &str,
    last: &str,
    limit: usize,
) -> Result<Vec<String>, Fault> {
    let (changes, mut tags) = (
        all::repository_tag_changes(repository),
        Vec::<String>::new(),
    );
    let limit = if has_history(view)? { limit } else { 0 };
    while tags.len() < limit {
        let last = tags.last().map_or(last, String::as_str);
        let from = all::after(all::tag_change(repository, last, 0).bytes());
        let Some(key) = view.keys(&changes, &from, 1)?.pop() else {
            break;
        };
        tags.push(all::changed_tag(&key));
    }
    Ok(tags)
}
