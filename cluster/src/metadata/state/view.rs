//! Point-in-time views of the tables, independent of where they are stored.
//!
//! A view is a RocksDB snapshot in production, and a `BTreeMap` in tests.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use super::keys::{self, Key, Prefix, Table};
use crate::metadata::limits::ROWS_PER_SCAN;

/// One key and its encoded row.
pub type Row = (Vec<u8>, Vec<u8>);

/// A failure to read the state or to apply a command. The node must stop, because continuing would
/// make it diverge from the other replicas.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    /// A database read failed.
    #[error("cannot read the metadata database")]
    Read(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A row cannot be decoded, or contradicts another row.
    #[error("the metadata is corrupt: {0}")]
    Corrupt(String),
    /// The log contains a command that this binary does not support.
    #[error(
        "the Raft log contains a command that this version of roadstead does not support; upgrade \
         this node"
    )]
    UnknownCommand,
}

/// A consistent, read-only view of the tables at one point in time.
pub trait View {
    /// Returns the encoded row under `key`.
    ///
    /// # Errors
    /// Returns [`Fault::Read`] if the database fails.
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault>;

    /// Returns, in key order, at most `limit` rows whose keys begin with `prefix` and are at least
    /// `from`.
    ///
    /// # Errors
    /// Returns [`Fault::Read`] if the database fails.
    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault>;

    /// Returns, in key order, at most `limit` rows whose keys are at least `from` and less than
    /// `end`. The upper bound lets a database avoid iterating over the tombstones beyond it.
    ///
    /// # Errors
    /// Returns [`Fault::Read`] if the database fails.
    fn scan_to(
        &self,
        table: Table,
        from: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        let mut rows = self.scan(table, &[], from, limit)?;
        rows.retain(|(key, _)| key.as_slice() < end);
        Ok(rows)
    }

    /// Like [`Self::scan_to`], but returns the last rows of the range, in descending order.
    ///
    /// # Errors
    /// Returns [`Fault::Read`] if the database fails.
    fn scan_back(
        &self,
        table: Table,
        from: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        let rows = self.scan_to(table, from, end, usize::MAX)?;
        Ok(rows.into_iter().rev().take(limit).collect())
    }
}

/// Typed reads, available on every view. They return a [`Fault`] if a row cannot be read or
/// decoded.
pub trait ViewExt: View {
    /// Returns the row under `key`.
    fn row<R: Message + Default>(&self, key: &Key<R>) -> Result<Option<R>, Fault> {
        match self.get(key.table(), key.bytes())? {
            Some(bytes) => decode(key.table(), bytes).map(Some),
            None => Ok(None),
        }
    }

    /// Returns whether a row exists under `key`.
    fn has<R>(&self, key: &Key<R>) -> Result<bool, Fault> {
        Ok(self.get(key.table(), key.bytes())?.is_some())
    }

    /// Returns whether any key begins with `prefix`.
    fn any<R>(&self, prefix: &Prefix<R>) -> Result<bool, Fault> {
        Ok(!self
            .scan(prefix.table(), prefix.bytes(), &[], 1)?
            .is_empty())
    }

    /// Returns whether any key still begins with `prefix` just after `removed` was deleted.
    ///
    /// Deleting rows in key order leaves tombstones that a scan from the start must skip, so this
    /// first searches from `removed` onward.
    fn any_left<R>(&self, prefix: &Prefix<R>, removed: &Key<R>) -> Result<bool, Fault> {
        let following = self.scan(prefix.table(), prefix.bytes(), removed.bytes(), 1)?;
        Ok(!following.is_empty() || self.any(prefix)?)
    }

    /// Returns whether any key begins with `prefix` and has a remainder that sorts after `last`.
    fn any_behind<R>(&self, prefix: &Prefix<R>, last: &str) -> Result<bool, Fault> {
        Ok(!self.keys(prefix, &prefix.start_after(last), 1)?.is_empty())
    }

    /// Returns at most `limit` keys that begin with `prefix` and are at least `from`.
    fn keys<R>(
        &self,
        prefix: &Prefix<R>,
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, Fault> {
        let rows = self.scan(prefix.table(), prefix.bytes(), from, limit)?;
        Ok(rows.into_iter().map(|(key, _)| key).collect())
    }

    /// Returns the same keys as [`Self::keys`], with their decoded rows.
    fn rows<R: Message + Default>(
        &self,
        prefix: &Prefix<R>,
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, R)>, Fault> {
        self.scan(prefix.table(), prefix.bytes(), from, limit)?
            .into_iter()
            .map(|(key, bytes)| Ok((key, decode(prefix.table(), bytes)?)))
            .collect()
    }
}

impl<V: View + ?Sized> ViewExt for V {}

/// Visits each row whose key begins with `prefix` and is at least `from`, in constant memory.
pub(crate) fn for_each<V: View + ?Sized, R: Message + Default>(
    view: &V,
    prefix: &Prefix<R>,
    mut from: Vec<u8>,
    mut visit: impl FnMut(&[u8], R) -> Result<(), Fault>,
) -> Result<(), Fault> {
    loop {
        let page = view.rows(prefix, &from, ROWS_PER_SCAN)?;
        let last = page.last().filter(|_| page.len() == ROWS_PER_SCAN);
        let next = last.map(|(key, _)| keys::after(key));
        for (key, row) in page {
            visit(&key, row)?;
        }
        match next {
            Some(next) => from = next,
            None => return Ok(()),
        }
    }
}

/// Decodes a row. Takes ownership of the buffer, so that byte fields share it instead of copying.
pub(in crate::metadata) fn decode<R: Message + Default>(
    table: Table,
    row: Vec<u8>,
) -> Result<R, Fault> {
    R::decode(Bytes::from(row)).map_err(|error| {
        Fault::Corrupt(format!(
            "cannot decode a row of table `{}`: {error}",
            table.name()
        ))
    })
}

/// An in-memory view, used in tests and as the reference implementation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Memory {
    rows: BTreeMap<(Table, Vec<u8>), Vec<u8>>,
}

impl Memory {
    /// Writes (`Some`) or removes (`None`) rows.
    pub fn write(&mut self, changes: BTreeMap<(Table, Vec<u8>), Option<Vec<u8>>>) {
        for (key, row) in changes {
            match row {
                Some(row) => self.rows.insert(key, row),
                None => self.rows.remove(&key),
            };
        }
    }
}

impl View for Memory {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        Ok(self.rows.get(&(table, key.to_vec())).cloned())
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        let start = prefix.max(from).to_vec();
        Ok(self
            .rows
            .range((table, start)..)
            .take_while(|((at, key), _)| *at == table && key.starts_with(prefix))
            .take(limit)
            .map(|((_, key), row)| (key.clone(), row.clone()))
            .collect())
    }
}
