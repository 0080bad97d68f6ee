//! The event log: one entry for each change, written in the same transaction as the change.
//!
//! Events are numbered from 1. Each consumer has a named cursor at the last event it has processed.
//! Trimming removes a prefix of the log, and passes a cursor only to enforce the size limit. From
//! feature level 3, eviction enforces that limit instead, and leaves gaps.

pub mod deliveries;
pub mod notices;
pub mod project_events;

use prost::Message;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{
    AdvanceCursor, EvictEvents, RecordComparison, Response, TrimEvents,
};
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{AdminCall, Caller, Counter, Cursor, Event, Presence};

use self::project_events::Indexer;
use super::level;
use super::limits::{CURSORS_MAX, EVENTS_PER_TRIM};
use super::recovery::deleted;
use super::state::keys::{Prefix, Table};
use super::state::moment::Moment;
use super::state::refusal::{done, refuse};
use super::state::transaction::Transaction;
use super::state::view::{Fault, View, ViewExt};
use super::state::{keys, read};

/// The log contains the events after `trimmed`, up to and including `last`, except evicted ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// The number of events that were removed from the start.
    pub trimmed: u64,
    /// The number of events ever recorded.
    pub last: u64,
}

/// Returns the range of events in the log.
pub fn bounds<V: View + ?Sized>(view: &V) -> Result<Bounds, Fault> {
    Ok(Bounds {
        trimmed: view.row(&keys::trimmed_events())?.unwrap_or_default().value,
        last: last(view)?,
    })
}

fn last<V: View + ?Sized>(view: &V) -> Result<u64, Fault> {
    Ok(view.row(&keys::last_event())?.unwrap_or_default().value)
}

fn gaps<V: View + ?Sized>(view: &V) -> Result<u64, Fault> {
    Ok(view.row(&keys::evicted_events())?.unwrap_or_default().value)
}

/// Returns the number of events in the log.
pub fn length<V: View + ?Sized>(view: &V) -> Result<u64, Fault> {
    let Bounds { trimmed, last } = bounds(view)?;
    Ok((last - trimmed).saturating_sub(gaps(view)?))
}

/// Returns the events after `start`, up to and including `end`, oldest first.
pub fn between<V: View + ?Sized>(view: &V, start: u64, end: u64) -> Result<Vec<Event>, Fault> {
    let [from, to] = [start, end].map(|it| keys::event(it.saturating_add(1)));
    let limit = usize::try_from(end.saturating_sub(start)).unwrap_or(usize::MAX);
    if limit == 0 {
        return Ok(Vec::new());
    }
    let rows = view.scan_to(Table::Events, from.bytes(), to.bytes(), limit)?;
    let corrupt = |error| Fault::Corrupt(format!("cannot decode an event: {error}"));
    rows.iter()
        .map(|(_, row)| Event::decode(row.as_slice()).map_err(corrupt))
        .collect()
}

/// Returns the oldest event that follows `position`.
fn next<V: View + ?Sized>(view: &V, position: u64) -> Result<Option<Event>, Fault> {
    match view.row(&keys::event(position + 1))? {
        None if position < last(view)? => Ok(after(view, position, 1)?.pop()),
        event => Ok(event),
    }
}

/// Returns up to `limit` events that follow `position`, oldest first.
pub fn after<V: View + ?Sized>(view: &V, position: u64, limit: usize) -> Result<Vec<Event>, Fault> {
    let from = keys::event(position.saturating_add(1));
    let rows = view.rows(&Prefix::whole(Table::Events), from.bytes(), limit)?;
    Ok(rows.into_iter().map(|(_, event)| event).collect())
}

/// Returns up to `limit` events that changed a tag and precede event `before`, newest first.
pub fn tag_history<V: View + ?Sized>(
    view: &V,
    repository: &str,
    tag: &str,
    before: u64,
    limit: usize,
) -> Result<Vec<Event>, Fault> {
    let from = keys::after(keys::tag_change(repository, tag, before).bytes());
    let changes = view.keys(&keys::tag_changes(repository, tag), &from, limit)?;
    let sequences = changes.iter().map(|key| keys::tag_change_sequence(key));
    sequences.map(|sequence| stored(view, sequence)).collect()
}

fn stored<V: View + ?Sized>(view: &V, sequence: u64) -> Result<Event, Fault> {
    view.row(&keys::event(sequence))?
        .ok_or_else(|| Fault::Corrupt(format!("event {sequence} is missing")))
}

/// Returns the cursor of one consumer.
pub fn cursor<V: View + ?Sized>(view: &V, name: &str) -> Result<Option<Cursor>, Fault> {
    view.row(&keys::cursor(name))
}

/// Returns all cursors, ordered by name.
pub fn cursors<V: View + ?Sized>(view: &V) -> Result<Vec<(String, Cursor)>, Fault> {
    let rows = view.rows(&Prefix::whole(Table::Cursors), &[], CURSORS_MAX)?;
    let named = rows
        .into_iter()
        .map(|(key, row)| (keys::last_part(&key), row));
    Ok(named.collect())
}

/// Returns the events that `trim` would remove, oldest first.
pub fn trimmable<V: View + ?Sized>(view: &V, trim: &TrimEvents) -> Result<Vec<Event>, Fault> {
    let Bounds { trimmed, last } = bounds(view)?;
    let positions = cursors(view)?.into_iter().map(|(_, row)| row.position);
    let consumed = positions.min().unwrap_or(last);
    let mut events = Vec::new();
    let mut sequence = trimmed;
    while events.len() < EVENTS_PER_TRIM
        && let Some(event) = next(view, sequence)?
    {
        sequence = event.sequence;
        let is_expired = event.at_ms < trim.before_ms && sequence <= consumed;
        if !is_expired && last - sequence < trim.keep_max {
            break;
        }
        events.push(event);
    }
    Ok(events)
}

/// Builds an event for [`Transaction::emit`].
pub(super) fn event(kind: Kind, repository: &str, digest: &str) -> Event {
    Event {
        kind: kind.into(),
        repository: repository.to_owned(),
        digest: digest.to_owned(),
        ..Event::default()
    }
}

/// The methods of the audit entries that concern a repository rather than a resource.
pub(super) const CHANGE_DESCRIPTION: &str = "ChangeDescription";
pub(super) const PURGE_CONTENT: &str = "PurgeContent";

/// The method of the audit entries that list who has access.
pub const RECORD_ACCESS: &str = "RecordAccess";

/// Returns the audit entry for a change to a repository that no other event reports.
pub(super) fn repository_call(repository: &str, method: &str, arguments: String) -> Event {
    Event {
        admin_call: Some(AdminCall {
            method: method.to_owned(),
            arguments,
            ..AdminCall::default()
        }),
        ..event(Kind::AdminCall, repository, "")
    }
}

/// Returns whether an event records a purge of its repository's trash.
pub fn is_purge(event: &Event) -> bool {
    event
        .admin_call
        .as_ref()
        .is_some_and(|it| it.method == PURGE_CONTENT)
}

/// Returns whether an audit entry concerns the repository that it names, and not a project.
pub fn is_repository_call(call: &AdminCall) -> bool {
    [CHANGE_DESCRIPTION, PURGE_CONTENT].contains(&call.method.as_str())
}

fn changes_tag(event: &Event) -> bool {
    !event.tag.is_empty() && event.digest != event.previous_digest
}

/// Numbers and stores the events that a command emitted.
pub(super) fn append<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    caller: Option<&Caller>,
) -> Result<(), Fault> {
    let emitted = transaction.take_emitted();
    if emitted.is_empty() || read::feature_level(transaction)? < level::EVENTS {
        return Ok(());
    }
    let (mut sequence, mut indexer) = (last(transaction)?, Indexer::default());
    for event in emitted {
        sequence += 1;
        if changes_tag(&event) {
            let key = keys::tag_change(&event.repository, &event.tag, sequence);
            transaction.put(&key, &Presence {});
        }
        let event = Event {
            sequence,
            at_ms: moment.now_ms,
            at_unix_ms: moment.unix_ms,
            caller: caller.cloned(),
            ..event
        };
        indexer.add(transaction, &event)?;
        transaction.put(&keys::event(sequence), &event);
    }
    transaction.put(&keys::last_event(), &Counter { value: sequence });
    Ok(())
}

pub(super) fn record_admin_call<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    call: &AdminCall,
) -> Response {
    transaction.emit(Event {
        admin_call: Some(call.clone()),
        ..event(Kind::AdminCall, "", "")
    });
    done()
}

pub(super) fn open_cursor<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    name: &str,
) -> Result<Response, Fault> {
    if !keys::is_valid_part(name) {
        return Ok(refuse(Reason::Invalid));
    }
    if cursor(transaction, name)?.is_none() && cursors(transaction)?.len() >= CURSORS_MAX {
        return Ok(refuse(Reason::LimitExceeded));
    }
    create_cursor(transaction, name)?;
    Ok(done())
}

/// Creates a cursor at the end of the log, unless it exists. The caller has checked the limit.
pub(super) fn create_cursor<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    name: &str,
) -> Result<(), Fault> {
    if cursor(transaction, name)?.is_none() {
        let row = Cursor {
            position: last(transaction)?,
            ..Cursor::default()
        };
        transaction.put(&keys::cursor(name), &row);
    }
    Ok(())
}

pub(super) fn advance_cursor<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    advance: &AdvanceCursor,
) -> Result<Response, Fault> {
    if advance.position > last(transaction)? {
        return Ok(refuse(Reason::Invalid));
    }
    if let Some(mut row) = cursor(transaction, &advance.name)? {
        if advance.forwarding.is_some() {
            row.forwarding.clone_from(&advance.forwarding);
        } else if advance.reconciliation.is_some() {
            row.reconciliation.clone_from(&advance.reconciliation);
        } else if row.position <= advance.position {
            row.position = advance.position;
            row.error.clone_from(&advance.error);
        }
        transaction.put(&keys::cursor(&advance.name), &row);
    }
    Ok(done())
}

pub(super) fn advance_cursors<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    advances: &[AdvanceCursor],
) -> Result<Response, Fault> {
    let last = last(transaction)?;
    if advances.len() > CURSORS_MAX || advances.iter().any(|it| it.position > last) {
        return Ok(refuse(Reason::Invalid));
    }
    for advance in advances {
        advance_cursor(transaction, advance)?;
    }
    Ok(done())
}

pub(super) fn record_comparison<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    record: &RecordComparison,
) -> Result<Response, Fault> {
    if let Some(mut row) = cursor(transaction, &record.cursor)? {
        row.comparison.clone_from(&record.comparison);
        transaction.put(&keys::cursor(&record.cursor), &row);
    }
    Ok(done())
}

pub(super) fn delete_cursor<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    name: &str,
) -> Result<Response, Fault> {
    transaction.delete(&keys::cursor(name));
    deliveries::delete(transaction, name)?;
    Ok(done())
}

pub(super) fn trim<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    trim: &TrimEvents,
) -> Result<Response, Fault> {
    let events = trimmable(transaction, trim)?;
    let Some(trimmed) = events.last().map(|event| event.sequence) else {
        return Ok(done());
    };
    // A cursor holds back the rows too, and the size limit does not let them expire.
    let newest_ms = events.last().map_or(0, |event| event.at_ms);
    deleted::expire(transaction, trim.before_ms.min(newest_ms.saturating_add(1)))?;
    for event in &events {
        remove(transaction, event)?;
        if matches!(event.kind(), Kind::TagDelete | Kind::ManifestDelete) {
            deleted::shorten(transaction, &event.repository)?;
        }
    }
    let passed_gaps = trimmed - bounds(transaction)?.trimmed - events.len() as u64;
    if passed_gaps > 0 {
        let value = gaps(transaction)?.saturating_sub(passed_gaps);
        transaction.put(&keys::evicted_events(), &Counter { value });
    }
    transaction.put(&keys::trimmed_events(), &Counter { value: trimmed });
    for (name, mut row) in cursors(transaction)? {
        if row.position < trimmed {
            row.dropped += trimmed - row.position;
            row.position = trimmed;
            transaction.put(&keys::cursor(&name), &row);
        }
    }
    Ok(done())
}

/// Removes the given events, except the newest in the log. A consumer that is behind therefore
/// always has an event to advance to.
pub(super) fn evict<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    evict: &EvictEvents,
) -> Result<Response, Fault> {
    if evict.sequences.len() > EVENTS_PER_TRIM {
        return Ok(refuse(Reason::Invalid));
    }
    let before = bounds(transaction)?;
    let mut gap_count = gaps(transaction)?;
    let mut deliverable = Vec::new();
    for &sequence in evict.sequences.iter().filter(|it| **it < before.last) {
        if let Some(event) = transaction.row(&keys::event(sequence))? {
            remove(transaction, &event)?;
            gap_count += 1;
            if event.kind() != Kind::AdminCall {
                deliverable.push(sequence);
            }
        }
    }
    let trimmed = next(transaction, before.trimmed)?.map_or(before.trimmed, |it| it.sequence - 1);
    let value = gap_count.saturating_sub(trimmed - before.trimmed);
    transaction.put(&keys::evicted_events(), &Counter { value });
    transaction.put(&keys::trimmed_events(), &Counter { value: trimmed });
    for (name, mut row) in cursors(transaction)? {
        let dropped = deliverable.iter().filter(|it| **it > row.position).count();
        if dropped > 0 || row.position < trimmed {
            row.dropped += dropped as u64;
            row.position = row.position.max(trimmed);
            transaction.put(&keys::cursor(&name), &row);
        }
    }
    Ok(done())
}

fn remove<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    event: &Event,
) -> Result<(), Fault> {
    transaction.delete(&keys::event(event.sequence));
    if changes_tag(event) {
        transaction.delete(&keys::tag_change(
            &event.repository,
            &event.tag,
            event.sequence,
        ));
    }
    project_events::remove(transaction, event)
}

/// Checks that the log's gaps are counted, that cursors point into the log, and that the tag
/// history indexes exactly the log's tag changes.
pub(super) fn check<V: View + ?Sized>(view: &V, violations: &mut Vec<String>) -> Result<(), Fault> {
    let Bounds { trimmed, last } = bounds(view)?;
    let events = after(view, 0, usize::MAX)?;
    if events.len() as u64 + gaps(view)? != last - trimmed
        || events.first().is_some_and(|it| it.sequence <= trimmed)
        || events.last().map_or(trimmed, |it| it.sequence) != last
    {
        violations.push(format!("the event log does not span ({trimmed}, {last}]"));
    }
    for (name, row) in cursors(view)? {
        if !(trimmed..=last).contains(&row.position) {
            violations.push(format!("cursor {name} is outside the event log"));
        }
    }
    let key = |it: &Event| keys::tag_change(&it.repository, &it.tag, it.sequence);
    let changes = events.iter().filter(|event| changes_tag(event));
    let mut expected: Vec<_> = changes.map(|it| key(it).bytes().to_vec()).collect();
    expected.sort_unstable();
    let index = Prefix::<Presence>::whole(Table::TagHistory);
    if view.keys(&index, &[], usize::MAX)? != expected {
        violations.push("the tag history does not match the event log".to_owned());
    }
    project_events::check(view, violations)
}
