//! A bounded copy of the rows that were read from the state, including those that are absent.

use std::collections::HashMap;

use crate::limits::CACHED_ROWS_MAX;
use crate::metadata::Table;
use crate::metadata::state::transaction::Changes;

/// An encoded row, or `None` if it is absent.
type Found = Option<Vec<u8>>;

/// Starts again empty when it is full. The rows in frequent use return with one read each.
pub(super) struct RowCache {
    /// By key, followed by the number of the table.
    rows: HashMap<Vec<u8>, Found>,
    bytes: usize,
    bytes_max: usize,
    /// A buffer for the key that is looked up.
    key: Vec<u8>,
}

impl RowCache {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            rows: HashMap::new(),
            bytes: 0,
            bytes_max,
            key: Vec::new(),
        }
    }

    pub(super) fn get(&mut self, table: Table, key: &[u8]) -> Option<Found> {
        self.select(table, key);
        self.rows.get(&self.key).cloned()
    }

    /// Adds a row that [`Self::get`] did not find.
    pub(super) fn insert(&mut self, table: Table, key: &[u8], row: Found) {
        self.select(table, key);
        self.bytes += key.len() + length(&row) + size_of::<(Vec<u8>, Found)>();
        self.rows.insert(self.key.clone(), row);
        self.clear_if_full();
    }

    /// Replaces the rows that are here. Most others, such as events, are not read again soon.
    pub(super) fn update(&mut self, changes: Changes) {
        for ((table, key), row) in changes {
            self.select(table, &key);
            if let Some(kept) = self.rows.get_mut(&self.key) {
                self.bytes = self.bytes - length(kept) + length(&row);
                *kept = row;
            }
        }
        self.clear_if_full();
    }

    pub(super) fn clear(&mut self) {
        self.rows.clear();
        self.bytes = 0;
    }

    fn clear_if_full(&mut self) {
        if self.bytes > self.bytes_max || self.rows.len() > CACHED_ROWS_MAX {
            self.clear();
        }
    }

    fn select(&mut self, table: Table, key: &[u8]) {
        self.key.clear();
        self.key.extend_from_slice(key);
        self.key.push(table as u8);
    }
}

fn length(row: &Found) -> usize {
    row.as_ref().map_or(0, Vec::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_reads_nor_writes_exceed_the_bound() {
        let mut cache = RowCache::new(1_000);
        for key in 0..=u8::MAX {
            cache.insert(Table::Tags, &[key], Some(vec![0; 100]));
            assert!(cache.rows.len() < 10);
        }
        cache.clear();
        cache.insert(Table::Tags, b"k", None);
        for (bytes, is_kept) in [(900, true), (900, true), (1_000, false)] {
            let row = Some(vec![0; bytes]);
            cache.update([((Table::Tags, b"k".to_vec()), row.clone())].into());
            assert_eq!(cache.get(Table::Tags, b"k"), is_kept.then_some(row));
        }
    }
}
