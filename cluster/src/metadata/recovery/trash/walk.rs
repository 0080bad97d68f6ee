//! Reads the entries of the trash that one page of a listing needs.

use roadstead_proto::rpc::state::{Counter, TrashEntry, TrashedManifest, TrashedTag};

use super::{at_ms, expired_before_ms};
use crate::metadata::limits::ROWS_PER_SCAN;
use crate::metadata::state::keys as live;
use crate::metadata::state::keys::trash as keys;
use crate::metadata::state::view::{ViewExt, decode};
use crate::metadata::{Fault, Reach, View};

/// Sorts after every character of a time, a name or a tag.
const END: &str = "\u{7f}";

/// What a walk visits after an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// The following entry.
    Entry,
    /// The first entry of another repository or time.
    Removal,
    /// Nothing.
    Stop,
}

/// Visits entries in the order of their time, repository, tag and digest, or in the reverse order.
///
/// An ascending walk begins with the entry at `start`, and a descending one just below it. A start
/// without a digest lies after all entries of its time and repository.
pub fn walk(
    view: &dyn View,
    start: Option<(u64, [&str; 3])>,
    is_descending: bool,
    mut visit: impl FnMut(&TrashEntry) -> Result<Next, Fault>,
) -> Result<(), Fault> {
    let (table, mut high) = (keys::entries().table(), keys::entries().at(END));
    let mut low = keys::entries_since(expired_before_ms(view)?);
    let mut position = start.map(|(at_ms, [repository, tag, digest])| match digest {
        "" => keys::entries_at(at_ms, repository).at(END),
        _ => keys::entry(at_ms, repository, tag, digest).bytes().to_vec(),
    });
    loop {
        match position {
            Some(key) if is_descending => high = high.min(key),
            Some(key) => low = low.max(key),
            None => {}
        }
        let rows = match is_descending {
            _ if low >= high => return Ok(()),
            true => view.scan_back(table, &low, &high, ROWS_PER_SCAN)?,
            false => view.scan_to(table, &low, &high, ROWS_PER_SCAN)?,
        };
        let is_last = rows.len() < ROWS_PER_SCAN;
        let mut skipped: Option<live::Prefix<TrashEntry>> = None;
        position = None;
        for (key, row) in rows {
            if skipped
                .as_ref()
                .is_some_and(|it| key.starts_with(it.bytes()))
            {
                continue;
            }
            let entry: TrashEntry = decode(table, row)?;
            skipped = match visit(&entry)? {
                Next::Entry => None,
                Next::Removal => Some(keys::entries_at(
                    at_ms(entry.record.as_ref()),
                    &entry.repository,
                )),
                Next::Stop => return Ok(()),
            };
            position = Some(match (&skipped, is_descending) {
                (Some(removal), true) => removal.bytes().to_vec(),
                (Some(removal), false) => removal.at(END),
                (None, true) => key,
                (None, false) => live::after(&key),
            });
        }
        if is_last {
            return Ok(());
        }
    }
}

/// Returns the entries of the repositories in reach, in no particular order. Returns `None` if they
/// have more than `limit`.
pub fn entries_within(
    view: &dyn View,
    reach: &Reach,
    limit: usize,
) -> Result<Option<Vec<TrashEntry>>, Fault> {
    let mut entries = Vec::new();
    for prefix in keys::content_beginning("") {
        let (table, mut next) = (prefix.table(), Some(Vec::new()));
        while let Some(from) = next {
            let rows;
            (rows, next) = reach.page(view, (table, prefix.bytes()), &from, ROWS_PER_SCAN)?;
            for (key, row) in rows {
                let (record, name) = match live::parts(&key).as_slice() {
                    [_, repository, tag, digest] => (
                        decode::<TrashedTag>(table, row)?.record,
                        [repository, tag, digest].map(String::clone),
                    ),
                    [_, repository, digest] if key.starts_with(manifests().bytes()) => (
                        decode::<TrashedManifest>(table, row)?.record,
                        [repository.clone(), String::new(), digest.clone()],
                    ),
                    [_, repository, _] => {
                        let at_ms = decode::<Counter>(table, row)?.value;
                        entries.extend(view.row(&keys::entry(at_ms, repository, "", ""))?);
                        continue;
                    }
                    _ => return Err(Fault::Corrupt("the trash has a malformed key".to_owned())),
                };
                let [repository, tag, digest] = name;
                entries.push(TrashEntry {
                    record,
                    repository,
                    tag,
                    digest,
                    deleted: None,
                });
            }
            if entries.len() > limit {
                return Ok(None);
            }
        }
    }
    let before_ms = expired_before_ms(view)?;
    entries.retain(|it| at_ms(it.record.as_ref()) >= before_ms);
    Ok(Some(entries))
}

fn manifests() -> live::Prefix<TrashedManifest> {
    keys::manifests_beginning("")
}
