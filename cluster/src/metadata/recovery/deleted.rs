//! The record of deletions, which replication compares with the pushes at other sites.
//!
//! A row is neither removed by a later push nor by the trash. It expires with the audit log, or when
//! its project has too many.

mod earlier;

use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{Counter, Deleted, DeletedSlot, Forwarded, Manifest, Tag};

pub use self::earlier::IMPORT_ORIGIN;
pub(in crate::metadata) use self::earlier::raised;
use super::carry;
use crate::metadata::limits::{CLOCK_AHEAD_MAX_MS, DELETED_PER_EXPIRY, DELETED_PER_PROJECT};
use crate::metadata::state::keys::deleted as keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys as all, read};
use crate::metadata::{events, level};

pub(in crate::metadata) fn is_recorded<V: View + ?Sized>(view: &V) -> Result<bool, Fault> {
    Ok(read::feature_level(view)? >= level::DELETED_ROWS)
}

fn row<V: View + ?Sized>(view: &V, repository: &str, name: &str) -> Result<Option<Deleted>, Fault> {
    let Some(row) = view.row(&keys::row(repository, name))? else {
        return Ok(None);
    };
    let before = view.row(&keys::expired_before())?.unwrap_or_default();
    Ok((row.at_ms >= before.value).then_some(row))
}

/// Returns the last deletion of a tag or digest, which may have been pushed again since.
pub fn of(view: &dyn View, repository: &str, name: &str) -> Result<Option<Deleted>, Fault> {
    match row(view, repository, name)? {
        None => earlier::remembered(view, repository, name),
        found => Ok(found),
    }
}

/// The ranges of keys that name a repository's deletions.
#[derive(Debug, Clone, Copy)]
pub enum Source {
    /// The rows themselves.
    Rows,
    /// The trash, for manifests without a row.
    Trash,
    /// The tag history, for tags without a row.
    History,
}

/// Returns up to `limit` names after `last` for which [`of`] may find a deletion.
pub fn names(
    view: &dyn View,
    (source, repository): (Source, &str),
    last: &str,
    limit: usize,
) -> Result<Vec<String>, Fault> {
    let keys = match source {
        Source::Rows => {
            let rows = keys::rows(repository);
            view.keys(&rows, &rows.start_after(last), limit)?
        }
        Source::Trash => {
            let first = all::after(all::trash::manifest(repository, last).bytes());
            view.keys(&all::trash::manifests(repository, ""), &first, limit)?
        }
        Source::History => return earlier::changed_tags(view, repository, last, limit),
    };
    Ok(keys.iter().map(|key| all::last_part(key)).collect())
}

/// Returns the repositories that have rows, including those that no longer exist.
pub fn repositories(view: &dyn View) -> Result<Vec<String>, Fault> {
    let (mut names, mut from) = (Vec::new(), Vec::new());
    while let Some(key) = view.keys(&keys::all(), &from, 1)?.pop()
        && let Some([_, repository, _]) = all::split(&key)
    {
        from = [keys::rows(repository).bytes(), &[u8::MAX]].concat();
        names.push(repository.to_owned());
    }
    Ok(names)
}

/// Returns when a tag was pushed, as sites compare it with a deletion.
pub fn tag_time(tag: &Tag, deleted: Option<&Deleted>) -> u64 {
    let time = tag.updated_at_unix_ms.max(tag.dated_unix_ms);
    after(time, deleted.filter(|_| !tag.is_replica))
}

/// Like [`tag_time`]. An unknown time is the oldest.
pub fn manifest_time(manifest: &Manifest, deleted: Option<&Deleted>) -> u64 {
    match manifest.dated_unix_ms {
        time if manifest.is_replica => time.unwrap_or(0),
        time => after(time.unwrap_or(manifest.pushed_at_unix_ms), deleted),
    }
}

/// A push to this registry follows the deletion that it has undone, whatever the clocks say.
fn after(time: u64, undone: Option<&Deleted>) -> u64 {
    undone.map_or(time, |it| time.max(it.dated_unix_ms.saturating_add(1)))
}

/// Limits a time from another site, so that a wrong one cannot outrank later changes for long.
pub(in crate::metadata) fn plausible(unix_ms: u64, moment: Moment) -> u64 {
    unix_ms.min(moment.unix_ms.saturating_add(CLOCK_AHEAD_MAX_MS))
}

/// What a deletion removes.
#[derive(Clone, Copy)]
pub(in crate::metadata) enum Subject<'a> {
    Tag(&'a str, &'a Tag),
    Manifest(&'a str, &'a Manifest),
}

impl Subject<'_> {
    fn name(&self) -> &str {
        let (Self::Tag(name, _) | Self::Manifest(name, _)) = self;
        name
    }

    fn time<V: View + ?Sized>(self, view: &V, repository: &str) -> Result<u64, Fault> {
        let last = row(view, repository, self.name())?;
        Ok(match self {
            Self::Tag(_, tag) => tag_time(tag, last.as_ref()),
            Self::Manifest(_, manifest) => manifest_time(manifest, last.as_ref()),
        })
    }
}

/// Makes the current command pass on a deletion. Returns `false` if there was a later push.
pub(in crate::metadata) fn forward<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    (repository, subject): (&str, Subject<'_>),
    forwarded: Option<&Forwarded>,
) -> Result<bool, Fault> {
    let Some(forwarded) = forwarded else {
        return Ok(true);
    };
    transaction.forwarded = Some(forwarded.clone());
    Ok(forwarded.dated_unix_ms == 0
        || !is_recorded(transaction)?
        || subject.time(transaction, repository)? <= forwarded.dated_unix_ms)
}

/// Records a deletion of the current command, after its event. An eviction from the cache is none.
pub(in crate::metadata) fn record<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    subject: Subject<'_>,
) -> Result<(), Fault> {
    let cause = transaction.cause.unwrap_or(Cause::Request);
    if cause == Cause::CacheEviction || !is_recorded(transaction)? {
        return Ok(());
    }
    let (digest, referred, was_copy) = match subject {
        Subject::Tag(_, tag) => (tag.digest.as_str(), "", tag.is_replica),
        Subject::Manifest(_, row) if crate::metadata::policies::scans::is_own(row) => return Ok(()),
        Subject::Manifest(digest, row) => (digest, row.subject.as_str(), false),
    };
    let forwarded = transaction.forwarded.clone().unwrap_or_default();
    let dated_unix_ms = match forwarded.dated_unix_ms {
        0 => moment.unix_ms,
        unix_ms => plausible(unix_ms, moment),
    };
    let deleted = Deleted {
        digest: digest.to_owned(),
        subject: referred.to_owned(),
        cause: cause.into(),
        at_ms: moment.now_ms,
        at_unix_ms: moment.unix_ms,
        sequence: events::bounds(transaction)?.last + transaction.emitted_count(),
        dated_unix_ms: dated_unix_ms.max(subject.time(transaction, repository)?),
        origin: forwarded.origin,
        was_copy,
        is_from_restore: transaction.user == carry::USER,
        slot: 0,
    };
    insert(transaction, repository, subject.name(), deleted)
}

fn project_of(repository: &str) -> &str {
    repository.split('/').next().unwrap_or(repository)
}

fn insert<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    name: &str,
    deleted: Deleted,
) -> Result<(), Fault> {
    let project = project_of(repository);
    let mut queue = transaction.row(&keys::queue(project))?.unwrap_or_default();
    let (slot, at_ms) = (queue.next, deleted.at_ms);
    let place = DeletedSlot {
        repository: repository.to_owned(),
        name: name.to_owned(),
        at_ms,
    };
    transaction.put(&keys::slot(project, slot), &place);
    transaction.put(&keys::row(repository, name), &Deleted { slot, ..deleted });
    queue.next += 1;
    transaction.put(&keys::queue(project), &queue);
    shorten(transaction, repository)
}

/// Removes some of the oldest rows of a repository's project, if they have expired or are too many.
pub(in crate::metadata) fn shorten<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
) -> Result<(), Fault> {
    let project = project_of(repository);
    let Some(mut queue) = transaction.row(&keys::queue(project))? else {
        return Ok(());
    };
    let before = transaction.row(&keys::expired_before())?;
    let (start, before_ms) = (queue.first, before.unwrap_or_default().value);
    while queue.first - start < DELETED_PER_EXPIRY
        && let Some(slot) = transaction.row(&keys::slot(project, queue.first))?
        && (slot.at_ms < before_ms || queue.next - queue.first > DELETED_PER_PROJECT)
    {
        let key = keys::row(&slot.repository, &slot.name);
        // A name that was deleted again has a later slot.
        if transaction
            .row(&key)?
            .is_some_and(|it| it.slot == queue.first)
        {
            transaction.delete(&key);
        }
        transaction.delete(&keys::slot(project, queue.first));
        queue.first += 1;
    }
    if queue.first == queue.next {
        transaction.delete(&keys::queue(project));
    } else if queue.first > start {
        transaction.put(&keys::queue(project), &queue);
    }
    Ok(())
}

/// Lets the deletions before a cluster time expire.
pub(in crate::metadata) fn expire<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    before_ms: u64,
) -> Result<(), Fault> {
    let known = transaction.row(&keys::expired_before())?;
    if is_recorded(transaction)? && known.unwrap_or_default().value < before_ms {
        transaction.put(&keys::expired_before(), &Counter { value: before_ms });
    }
    Ok(())
}
