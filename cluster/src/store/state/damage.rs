//! Finds and remembers damage to the files of a state database.
//!
//! A checkpoint links table files without reading them, and the digests of a transfer cover only
//! the transfer. Every copy is therefore verified when it leaves a node and when it arrives.

use std::io;
use std::path::Path;
use std::sync::OnceLock;

use rocksdb::{DB, ErrorKind, ReadOptions};

use super::{Generation, StateStore, applied_in, descriptors, table_in, tables};
use crate::consensus::Applied;
use crate::metadata::Fault;
use crate::store::{database_error, options};

/// The first damage that a node found in its own files.
#[derive(Debug, Default)]
pub(crate) struct Damage(OnceLock<String>);

impl Damage {
    pub(crate) fn get(&self) -> Option<String> {
        self.0.get().cloned()
    }

    /// Like [`verify`], for a copy of this node's own files.
    pub(crate) fn verify(&self, directory: &Path) -> io::Result<Applied> {
        verify(directory).inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                self.record(error.to_string());
            }
        })
    }

    fn record(&self, error: String) {
        self.0.get_or_init(|| {
            tracing::error!(%error, "metadata is damaged");
            error
        });
    }
}

impl StateStore {
    /// Returns the damage that was found since the current generation was opened.
    pub(crate) fn damage(&self) -> Option<String> {
        self.current().damage.get()
    }

    /// Like [`Self::checkpoint`], but reads the whole copy, and fails if it is damaged.
    pub(crate) fn verified_checkpoint(&self, target: &Path) -> io::Result<Applied> {
        let generation = self.current();
        generation.checkpoint(target)?;
        generation.damage.verify(target)
    }
}

impl Generation {
    /// Converts the error of a read, and remembers it if it shows damage.
    pub(super) fn fault(&self, error: rocksdb::Error) -> Fault {
        if error.kind() == ErrorKind::Corruption {
            self.damage.record(error.to_string());
        }
        Fault::Read(error.into())
    }
}

/// Reads every row of the closed database in `directory`, which checks the checksums of their
/// blocks. Returns its log position.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if the database is damaged.
pub(crate) fn verify(directory: &Path) -> io::Result<Applied> {
    let cache = options::verifying_cache();
    let families = descriptors(&cache, directory);
    let database =
        DB::open_cf_descriptors_read_only(&options::verifying(), directory, families, false);
    let database = database.map_err(database_error)?;
    for (name, _) in tables() {
        let mut at = ReadOptions::default();
        at.set_total_order_seek(true);
        at.fill_cache(false);
        let mut rows = database.raw_iterator_cf_opt(table_in(&database, name)?, at);
        rows.seek_to_first();
        while rows.valid() {
            rows.next();
        }
        rows.status().map_err(database_error)?;
    }
    applied_in(&database)
}
