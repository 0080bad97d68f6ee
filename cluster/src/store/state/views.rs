//! Reads the state database, at one point in time or as it changes.

use std::cell::OnceCell;

use rocksdb::{ReadOptions, Snapshot};

use super::{Generation, StateStore};
use crate::limits::SCAN_READ_BYTES;
use crate::metadata::limits::ROWS_PER_SCAN;
use crate::metadata::state::view::Row;
use crate::metadata::{Fault, Table, View};
use crate::store::memo::Memo;
use crate::store::recent;

impl StateStore {
    /// Runs a query on a consistent snapshot of the state.
    pub(crate) fn view<T>(&self, query: impl FnOnce(&dyn View) -> T) -> T {
        let (mut query, mut result) = (Some(query), None);
        self.with_snapshot(&mut |view| {
            if let Some(query) = query.take() {
                result = Some(query(view));
            }
        });
        result.expect("the query has run")
    }

    /// Not generic, because it would otherwise be compiled again for each of hundreds of queries.
    fn with_snapshot(&self, query: &mut dyn FnMut(&dyn View)) {
        let generation = self.current();
        let before = generation.version.get();
        let snapshot = generation.database.snapshot();
        query(&SnapshotView {
            generation: &generation,
            snapshot: &snapshot,
            version: before.filter(|_| generation.version.get() == before),
            at: OnceCell::new(),
        });
    }

    /// Runs a query of the writer. No write can begin until it ends.
    pub(crate) fn latest<T>(&self, query: impl FnOnce(&dyn View) -> T) -> T {
        let generation = self.current();
        let view = LatestView {
            generation: &generation,
            is_cached: false,
            at: OnceCell::new(),
        };
        query(&Memo::new(&view, &mut generation.writer_rows()))
    }

    /// Runs a query without a snapshot, so each row may be from a later state than the one before.
    pub(crate) fn rows<T>(&self, query: impl FnOnce(&dyn View) -> T) -> T {
        query(&LatestView {
            generation: &self.current(),
            is_cached: true,
            at: OnceCell::new(),
        })
    }
}

/// Returns the smallest key greater than every key with this prefix, if one exists.
fn after_all(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end)
}

impl Generation {
    fn get(&self, table: Table, key: &[u8], at: &ReadOptions) -> Result<Option<Vec<u8>>, Fault> {
        let key = table.stored_key(key);
        let table = self.home(table);
        let table = table.map_err(|error| Fault::Read(error.into()))?;
        let row = self.database.get_cf_opt(table, key, at);
        row.map_err(|error| self.fault(error))
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        end: Option<&[u8]>,
        limit: usize,
        mut at: ReadOptions,
    ) -> Result<Vec<Row>, Fault> {
        let namespace_len = table.stored_key(&[]).len();
        let (prefix, from) = (&*table.stored_key(prefix), &*table.stored_key(from));
        let end = end.map(|end| table.stored_key(end).into_owned());
        // Without an upper bound, the last step of a scan skips over every tombstone after the
        // prefix.
        if let Some(end) = end.or_else(|| after_all(prefix)) {
            at.set_iterate_upper_bound(end);
        }
        // The prefix filter is valid only if all keys in the scan share a complete filter prefix.
        let front = table.filter_prefix().and_then(|front| front.of(prefix));
        at.set_total_order_seek(front.is_none());
        let family = self.home(table);
        let family = family.map_err(|error| Fault::Read(error.into()))?;
        let mut rows = self.database.raw_iterator_cf_opt(family, at);
        rows.seek(prefix.max(from));
        let mut found = Vec::new();
        while found.len() < limit {
            match (rows.key(), rows.value()) {
                (Some(key), Some(row)) if key.starts_with(prefix) => {
                    if table.owns(key) {
                        found.push((key[namespace_len..].to_vec(), row.to_vec()));
                    }
                }
                _ => break,
            }
            // Moving on from the last row would skip every tombstone after it.
            if found.len() < limit {
                rows.next();
            }
        }
        rows.status().map_err(|error| self.fault(error))?;
        Ok(found)
    }

    fn scan_back(
        &self,
        table: Table,
        from: &[u8],
        end: &[u8],
        limit: usize,
        mut at: ReadOptions,
    ) -> Result<Vec<Row>, Fault> {
        let namespace_len = table.stored_key(&[]).len();
        at.set_iterate_lower_bound(table.stored_key(from));
        at.set_iterate_upper_bound(table.stored_key(end));
        at.set_total_order_seek(true);
        let family = self.home(table);
        let family = family.map_err(|error| Fault::Read(error.into()))?;
        let mut rows = self.database.raw_iterator_cf_opt(family, at);
        rows.seek_to_last();
        let mut found = Vec::new();
        while found.len() < limit
            && let Some((key, row)) = rows.item()
        {
            if table.owns(key) {
                found.push((key[namespace_len..].to_vec(), row.to_vec()));
            }
            if found.len() < limit {
                rows.prev();
            }
        }
        rows.status().map_err(|error| self.fault(error))?;
        Ok(found)
    }
}

/// A view of the state at the time the view was created.
struct SnapshotView<'a> {
    generation: &'a Generation,
    snapshot: &'a Snapshot<'a>,
    /// `None` if the snapshot was taken during a write.
    version: Option<u64>,
    /// The options for point reads. Each scan creates its own.
    at: OnceCell<ReadOptions>,
}

impl View for SnapshotView<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        let options = || {
            let mut at = ReadOptions::default();
            at.set_snapshot(self.snapshot);
            at
        };
        let read = || (self.generation).get(table, key, self.at.get_or_init(options));
        recent::get(|| self.version, table, key, read)
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        let mut at = ReadOptions::default();
        at.set_snapshot(self.snapshot);
        // A long scan, such as a tag listing, must not evict the blocks that pulls need. A pull
        // only checks whether any row exists.
        at.fill_cache(limit == 1);
        if limit >= ROWS_PER_SCAN {
            at.set_readahead_size(SCAN_READ_BYTES);
        }
        self.generation.scan(table, prefix, from, None, limit, at)
    }

    fn scan_to(
        &self,
        table: Table,
        from: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        let mut at = ReadOptions::default();
        at.set_snapshot(self.snapshot);
        self.generation.scan(table, &[], from, Some(end), limit, at)
    }

    fn scan_back(
        &self,
        table: Table,
        from: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        let mut at = ReadOptions::default();
        at.set_snapshot(self.snapshot);
        self.generation.scan_back(table, from, end, limit, at)
    }
}

/// A view in which each read sees the latest state.
struct LatestView<'a> {
    generation: &'a Generation,
    is_cached: bool,
    at: OnceCell<ReadOptions>,
}

impl View for LatestView<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        let version = || self.generation.version.get().filter(|_| self.is_cached);
        let read = || (self.generation).get(table, key, self.at.get_or_init(ReadOptions::default));
        recent::get(version, table, key, read)
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        self.generation
            .scan(table, prefix, from, None, limit, ReadOptions::default())
    }
}
