//! The rows that a thread has read since the state last changed.
//!
//! A pull reads about ten rows, mostly the same as the pull before it. They are kept under the
//! version of the state, so a cached row is exactly what the database would return, and no clock is
//! involved.

use std::cell::RefCell;
use std::sync::atomic::{AtomicU64, Ordering};

use super::row_cache::RowCache;
use crate::limits::{RECENT_BYTES_MAX, RECENT_ROW_BYTES_MAX};
use crate::metadata::{Fault, Table};

/// Identifies the content of a database. No two databases of a process share a version.
#[derive(Debug)]
pub(super) struct Version(AtomicU64);

/// The version of a database while it is being written.
const CHANGING: u64 = 0;

fn fresh() -> u64 {
    static LAST: AtomicU64 = AtomicU64::new(CHANGING);
    LAST.fetch_add(1, Ordering::Relaxed) + 1
}

impl Version {
    pub(super) fn new() -> Self {
        Self(AtomicU64::new(fresh()))
    }

    /// Returns the version, or `None` during a write.
    pub(super) fn get(&self) -> Option<u64> {
        Some(self.0.load(Ordering::SeqCst)).filter(|it| *it != CHANGING)
    }

    /// Runs a write. There is only one writer.
    pub(super) fn change<T>(&self, write: impl FnOnce() -> T) -> T {
        self.0.store(CHANGING, Ordering::SeqCst);
        let result = write();
        self.0.store(fresh(), Ordering::SeqCst);
        result
    }
}

struct Rows {
    version: u64,
    rows: RowCache,
}

thread_local! {
    static ROWS: RefCell<Rows> = RefCell::new(Rows {
        version: CHANGING,
        rows: RowCache::new(RECENT_BYTES_MAX),
    });
}

/// Returns a row at the version that `version` returns. `read` reads it from the database, and its
/// result is kept if the version is still the same afterwards.
pub(super) fn get(
    version: impl Fn() -> Option<u64>,
    table: Table,
    key: &[u8],
    read: impl FnOnce() -> Result<Option<Vec<u8>>, Fault>,
) -> Result<Option<Vec<u8>>, Fault> {
    let Some(before) = version() else {
        return read();
    };
    ROWS.with_borrow_mut(|recent| {
        if recent.version != before {
            recent.rows.clear();
            recent.version = before;
        }
        if let Some(row) = recent.rows.get(table, key) {
            return Ok(row);
        }
        let row = read()?;
        let bytes = key.len() + row.as_ref().map_or(0, Vec::len);
        if bytes <= RECENT_ROW_BYTES_MAX && version() == Some(before) {
            recent.rows.insert(table, key, row.clone());
        }
        Ok(row)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_kept_until_a_write_begins() {
        let version = Version::new();
        let read = |table, stored: u8| {
            let row = get(|| version.get(), table, b"k", || Ok(Some(vec![stored])));
            row.unwrap().unwrap()[0]
        };
        assert_eq!([read(Table::Tags, 1), read(Table::Tags, 2)], [1, 1]);
        assert_eq!(read(Table::Blobs, 3), 3);
        let during = version.change(|| [read(Table::Tags, 4), read(Table::Tags, 5)]);
        assert_eq!((during, read(Table::Tags, 6)), ([4, 5], 6));
    }

    #[test]
    fn a_row_that_was_read_across_a_write_is_not_kept() {
        let version = Version::new();
        let before = version.get();
        let across = || version.change(|| Ok(Some(vec![2])));
        get(|| version.get(), Table::Tags, b"k", across).unwrap();
        // A snapshot from before the write.
        let row = get(|| before, Table::Tags, b"k", || Ok(Some(vec![1])));
        assert_eq!(row.unwrap(), Some(vec![1]));
    }
}
