//! Answers the repeated reads of one batch from memory.
//!
//! Nearly every command reads the settings. The images of one step also share layers, and a search
//! for a layer's first reference may have to skip the tombstones of all earlier ones.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::limits::{MEMO_ROW_BYTES_MAX, MEMO_ROWS_MAX};
use crate::metadata::transaction::Changes;
use crate::metadata::view::Row;
use crate::metadata::{Fault, Table, View};

/// The first row under each prefix, if it has one.
type Firsts = BTreeMap<(Table, Vec<u8>), Vec<Row>>;

/// Wraps a view that does not change while this exists.
pub(super) struct Memo<'a> {
    view: &'a dyn View,
    rows: RefCell<Changes>,
    firsts: RefCell<Firsts>,
}

impl<'a> Memo<'a> {
    pub(super) fn new(view: &'a dyn View) -> Self {
        Self {
            view,
            rows: RefCell::default(),
            firsts: RefCell::default(),
        }
    }
}

impl View for Memo<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        let (mut rows, row_key) = (self.rows.borrow_mut(), (table, key.to_vec()));
        if let Some(row) = rows.get(&row_key) {
            return Ok(row.clone());
        }
        let row = self.view.get(table, key)?;
        // These tables have few rows, which bounds the memory.
        if matches!(table, Table::Settings | Table::Members | Table::Policy)
            || rows.len() < MEMO_ROWS_MAX && row.as_ref().map_or(0, Vec::len) <= MEMO_ROW_BYTES_MAX
        {
            rows.insert(row_key, row.clone());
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
        if limit != 1 || from > prefix {
            return self.view.scan(table, prefix, from, limit);
        }
        let (mut firsts, key) = (self.firsts.borrow_mut(), (table, prefix.to_vec()));
        if let Some(first) = firsts.get(&key) {
            return Ok(first.clone());
        }
        let first = self.view.scan(table, prefix, from, limit)?;
        if firsts.len() < MEMO_ROWS_MAX && first.iter().all(|it| it.1.len() <= MEMO_ROW_BYTES_MAX) {
            firsts.insert(key, first.clone());
        }
        Ok(first)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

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
            let memo = Memo::new(&view);
            for key in [b'a', b'b', b'a'].map(|it| vec![it; bytes]) {
                assert_eq!(memo.get(table, &key).unwrap(), Some(key));
            }
            assert_eq!(view.0.get(), reads);
        }
    }

    #[test]
    fn a_prefix_is_searched_from_its_start_only_once() {
        let view = Echo::default();
        let memo = Memo::new(&view);
        for (from, found, reads) in [("", "a", 1), ("a", "a", 1), ("ab", "ab", 2), ("", "a", 2)] {
            let rows = memo.scan(Table::References, b"a", from.as_bytes(), 1);
            assert_eq!(rows.unwrap()[0].0, found.as_bytes());
            assert_eq!(view.0.get(), reads);
        }
    }
}
