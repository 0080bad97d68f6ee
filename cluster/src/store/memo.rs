//! Reads the rows that nearly every command needs from RocksDB once per batch.

use std::cell::RefCell;

use crate::metadata::transaction::Changes;
use crate::metadata::view::Row;
use crate::metadata::{Fault, Table, View};

/// Wraps a view that does not change while this exists.
pub(super) struct Memo<'a> {
    view: &'a dyn View,
    rows: RefCell<Changes>,
}

impl<'a> Memo<'a> {
    pub(super) fn new(view: &'a dyn View) -> Self {
        let rows = RefCell::default();
        Self { view, rows }
    }
}

impl View for Memo<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        // These tables have few rows, which bounds the memory.
        if !matches!(table, Table::Settings | Table::Members | Table::Policy) {
            return self.view.get(table, key);
        }
        let (mut rows, row_key) = (self.rows.borrow_mut(), (table, key.to_vec()));
        if let Some(row) = rows.get(&row_key) {
            return Ok(row.clone());
        }
        let row = self.view.get(table, key)?;
        rows.insert(row_key, row.clone());
        Ok(row)
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        self.view.scan(table, prefix, from, limit)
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

        fn scan(&self, _: Table, _: &[u8], _: &[u8], _: usize) -> Result<Vec<Row>, Fault> {
            Ok(Vec::new())
        }
    }

    #[test]
    fn only_rows_of_small_tables_are_kept() {
        for (table, reads) in [(Table::Members, 2), (Table::ManifestBodies, 3)] {
            let view = Echo::default();
            let memo = Memo::new(&view);
            for key in [b"a", b"b", b"a"] {
                assert_eq!(memo.get(table, key).unwrap(), Some(key.to_vec()));
            }
            assert_eq!(view.0.get(), reads);
        }
    }
}
