//! Answers the repeated reads of `apply` from memory. Rows outlast a batch, and searches do not.
//!
//! Nearly every command reads the settings. The images of one step also share layers, and a search
//! for a layer's first reference may have to skip the tombstones of all earlier ones.
//! A search costs several times as much as a point read, so one also serves the later searches that
//! its rows answer.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use super::row_cache::RowCache;
use crate::limits::{MEMO_ROW_BYTES_MAX, MEMO_ROWS_MAX, MEMO_WINDOW_ROWS_MAX};
use crate::metadata::state::view::Row;
use crate::metadata::{Fault, Table, View};

/// For each prefix, the last scan from its start and the last one from a later key.
type Windows = BTreeMap<(Table, Vec<u8>), [Option<Window>; 2]>;

/// Consecutive rows under a prefix.
struct Window {
    from: Vec<u8>,
    rows: Vec<Row>,
    /// Whether the prefix has no further rows.
    is_last: bool,
}

impl Window {
    /// Returns the result of a scan, if these rows determine it.
    fn serve(&self, from: &[u8], limit: usize) -> Option<&[Row]> {
        let rest = &self.rows[self.rows.partition_point(|(key, _)| key.as_slice() < from)..];
        let found = rest.get(..limit).or(self.is_last.then_some(rest));
        found.filter(|_| self.from.as_slice() <= from)
    }
}

/// Wraps a view that does not change while this exists.
pub(super) struct Memo<'a> {
    view: &'a dyn View,
    rows: RefCell<&'a mut RowCache>,
    windows: RefCell<Windows>,
    window_rows: Cell<usize>,
}

impl<'a> Memo<'a> {
    /// Every row in `rows` must equal that of the view.
    pub(super) fn new(view: &'a dyn View, rows: &'a mut RowCache) -> Self {
        Self {
            view,
            rows: RefCell::new(rows),
            windows: RefCell::default(),
            window_rows: Cell::default(),
        }
    }
}

impl View for Memo<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        let mut rows = self.rows.borrow_mut();
        if let Some(row) = rows.get(table, key) {
            return Ok(row);
        }
        let row = self.view.get(table, key)?;
        // Most commands read these tables. Other large rows would only displace small ones.
        if matches!(table, Table::Settings | Table::Members | Table::Policy)
            || row.as_ref().map_or(0, Vec::len) <= MEMO_ROW_BYTES_MAX
        {
            rows.insert(table, key, row.clone());
        }
        Ok(row)
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        if limit > MEMO_WINDOW_ROWS_MAX {
            return self.view.scan(table, prefix, from, limit);
        }
        let (from, key) = (from.max(prefix), (table, prefix.to_vec()));
        let mut windows = self.windows.borrow_mut();
        let known = windows.get(&key);
        let mut served = known.into_iter().flatten().flatten();
        if let Some(rows) = served.find_map(|window| window.serve(from, limit)) {
            return Ok(rows.to_vec());
        }
        // Read further ahead each time that a batch moves on under one prefix.
        let slot = usize::from(from > prefix);
        let before = known.and_then(|it| it[slot].as_ref());
        let has_room = self.window_rows.get() < MEMO_ROWS_MAX;
        let before = before.filter(|it| has_room && it.from.as_slice() <= from);
        let wanted = before.map_or(0, |it| 4 * it.rows.len());
        let wanted = wanted.clamp(limit, MEMO_WINDOW_ROWS_MAX);
        let rows = self.view.scan(table, prefix, from, wanted)?;
        let found = rows[..limit.min(rows.len())].to_vec();
        if has_room && rows.iter().all(|it| it.1.len() <= MEMO_ROW_BYTES_MAX) {
            self.window_rows.update(|count| count + 1 + rows.len());
            windows.entry(key).or_default()[slot] = Some(Window {
                from: from.to_vec(),
                is_last: rows.len() < wanted,
                rows,
            });
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::state::view::Memory;

    /// Returns each key as its row, and counts the reads.
    #[derive(Default)]
    struct Echo(Cell<usize>);

    impl View for Echo {
        fn get(&self, _: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
            self.0.set(self.0.get() + 1);
            Ok(Some(key.to_vec()))
        }

        fn scan(&self, _: Table, prefix: &[u8], from: &[u8], _: usize) -> Result<Vec<Row>, Fault> {
            self.0.set(self.0.get() + 1);
            Ok(vec![(prefix.max(from).to_vec(), Vec::new())])
        }
    }

    #[test]
    fn large_rows_are_kept_only_for_small_tables() {
        for (table, bytes, reads) in [
            (Table::Policy, MEMO_ROW_BYTES_MAX + 1, 2),
            (Table::ManifestBodies, MEMO_ROW_BYTES_MAX, 2),
            (Table::ManifestBodies, MEMO_ROW_BYTES_MAX + 1, 3),
        ] {
            let view = Echo::default();
            let mut cache = RowCache::new(usize::MAX);
            let memo = Memo::new(&view, &mut cache);
            for key in b"aba".map(|it| vec![it; bytes]) {
                assert_eq!(memo.get(table, &key).unwrap(), Some(key));
            }
            assert_eq!(view.0.get(), reads);
        }
    }

    /// Tries every three scans of every subset of four rows.
    #[test]
    fn scans_equal_those_of_the_view() {
        let key = |at: usize| vec![b'a', at as u8];
        for subset in 0..16 {
            let stored = (0..4).filter(|at| subset >> at & 1 == 1).map(key);
            let stored = stored.chain([b"b".to_vec()]);
            let mut view = Memory::default();
            view.write(
                stored
                    .map(|it| ((Table::Tags, it), Some(Vec::new())))
                    .collect(),
            );
            for scans in 0..15_usize.pow(3) {
                let mut cache = RowCache::new(usize::MAX);
                let memo = Memo::new(&view, &mut cache);
                for scan in [scans % 15, scans / 15 % 15, scans / 225] {
                    let from = (scan % 5).checked_sub(1).map(key).unwrap_or_default();
                    let rows = |view: &dyn View| view.scan(Table::Tags, b"a", &from, scan / 5 + 1);
                    assert_eq!(
                        rows(&memo).unwrap(),
                        rows(&view).unwrap(),
                        "{subset} {scans}"
                    );
                }
            }
        }
    }

    #[test]
    fn a_prefix_is_searched_from_its_start_only_once() {
        let view = Echo::default();
        let mut cache = RowCache::new(usize::MAX);
        let memo = Memo::new(&view, &mut cache);
        for (from, found, reads) in [("", "a", 1), ("a", "a", 1), ("ab", "ab", 2), ("", "a", 2)] {
            let rows = memo.scan(Table::References, b"a", from.as_bytes(), 1);
            assert_eq!(rows.unwrap()[0].0, found.as_bytes());
            assert_eq!(view.0.get(), reads);
        }
    }
}
