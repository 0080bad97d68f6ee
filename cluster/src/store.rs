//! The Raft log, the state and its snapshots. This is the only module that uses RocksDB.
//!
//! ```text
//! <datadir>/log/                        entries and vote, fsynced before any acknowledgement
//! <datadir>/state/<n>/                  the state machine; unsynced, recovered from the log
//! <datadir>/state/current               the <n> in use
//! <datadir>/snapshots/<term>-<index>/   one checkpoint of the state, as files
//! ```

use std::io;
use std::ops::Deref;
use std::sync::{Arc, Weak};

use rocksdb::DB;
use rocksdb::properties::LIVE_SST_FILES_SIZE;

pub(crate) mod directory;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod fuzzing;
pub(crate) mod log;
pub(crate) mod machine;
mod memo;
pub(crate) mod options;
mod recent;
mod row_cache;
pub(crate) mod snapshot;
pub(crate) mod state;
mod tail;
mod torn;
pub(crate) mod transfers;

#[cfg(test)]
mod tests;

/// An open database. Fields are dropped in declaration order, so `open_token` is dropped only after
/// RocksDB has finished closing.
#[derive(Debug)]
pub(crate) struct Database {
    inner: DB,
    open_token: Arc<()>,
}

/// Reports whether a database is still open.
#[derive(Debug, Clone)]
pub(crate) struct Watch(Weak<()>);

impl Database {
    pub(crate) fn new(inner: DB) -> Self {
        Self {
            inner,
            open_token: Arc::default(),
        }
    }

    pub(crate) fn watch(&self) -> Watch {
        Watch(Arc::downgrade(&self.open_token))
    }

    /// Returns the size of a table's SST files in bytes, or 0 if RocksDB cannot report it.
    pub(crate) fn file_bytes(&self, table: &str) -> u64 {
        let table = self.inner.cf_handle(table);
        let bytes = table.and_then(|table| {
            let found = self.inner.property_int_value_cf(table, LIVE_SST_FILES_SIZE);
            found.ok().flatten()
        });
        bytes.unwrap_or(0)
    }
}

impl Watch {
    pub(crate) fn is_open(&self) -> bool {
        self.0.strong_count() > 0
    }
}

impl Deref for Database {
    type Target = DB;

    fn deref(&self) -> &DB {
        &self.inner
    }
}

/// Converts a RocksDB error to the `io::Error` that openraft expects. Corruption becomes
/// `InvalidData`.
pub(crate) fn database_error(error: rocksdb::Error) -> io::Error {
    let kind = match error.kind() {
        rocksdb::ErrorKind::Corruption | rocksdb::ErrorKind::InvalidArgument => {
            io::ErrorKind::InvalidData
        }
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, error)
}
