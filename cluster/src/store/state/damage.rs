//! Finds and remembers damage to the files of a state database.
//!
//! A checkpoint links table files without reading them, and the digests of a transfer cover only
//! the transfer. Every copy is therefore verified when it leaves a node and when it arrives.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{fs, io};

use rocksdb::{DB, ErrorKind, ReadOptions};

use super::{Generation, StateStore, applied_in, descriptors, table_in, tables};
use crate::consensus::Applied;
use crate::metadata::Fault;
use crate::store::{database_error, directory, options};

/// The file next to the generations that makes the next start look for damage again.
const RECORD: &str = "damaged";

/// The first damage that a node found in its own files.
#[derive(Debug, Default)]
pub(crate) struct Damage {
    first: OnceLock<String>,
    file: Option<PathBuf>,
}

impl Damage {
    /// Also records the damage in `root`, the directory of the generations.
    pub(crate) fn recorded_in(root: &Path) -> Self {
        Self {
            first: OnceLock::new(),
            file: Some(root.join(RECORD)),
        }
    }

    pub(crate) fn get(&self) -> Option<String> {
        self.first.get().cloned()
    }

    /// Like [`verify`], for a copy of this node's own files.
    pub(crate) fn verify(&self, directory: &Path) -> io::Result<Applied> {
        verify(directory).inspect_err(|error| self.observe(error))
    }

    /// Remembers `error` if it shows damage.
    pub(super) fn observe(&self, error: &io::Error) {
        if error.kind() == io::ErrorKind::InvalidData {
            self.record(error.to_string());
        }
    }

    fn record(&self, error: String) {
        self.first.get_or_init(|| {
            tracing::error!(%error, "metadata is damaged");
            if let Some(file) = &self.file
                && let Err(error) = directory::replace_file(file, error.as_bytes())
            {
                tracing::warn!(%error, "failed to record metadata damage");
            }
            error
        });
    }
}

impl StateStore {
    /// Returns the damage that was found since the current generation was opened.
    pub(crate) fn damage(&self) -> Option<String> {
        self.current().damage.get()
    }

    /// Reads the whole state and its `snapshot` if an earlier process found damage. The record is
    /// removed only if both are intact.
    pub(crate) fn recheck_damage(&self, snapshot: Option<&Path>) -> io::Result<()> {
        let record = self.root.join(RECORD);
        if !record.exists() {
            return Ok(());
        }
        tracing::info!("verifying metadata that was reported as damaged");
        let generation = self.current();
        match read_all(&generation.database).and_then(|()| snapshot.map(verify).transpose()) {
            Ok(_) => fs::remove_file(record)?,
            Err(error) => generation.damage.record(error.to_string()),
        }
        Ok(())
    }

    /// Returns the directory of the current generation.
    pub(crate) fn path(&self) -> PathBuf {
        self.current().files.path.clone()
    }

    /// Returns the table files that the current generation uses now.
    pub(crate) fn table_files(&self) -> Vec<PathBuf> {
        let generation = self.current();
        let files = generation.database.live_files().unwrap_or_default();
        let names = files.iter().map(|file| file.name.trim_start_matches('/'));
        names.map(|name| generation.files.path.join(name)).collect()
    }

    /// Like [`Self::checkpoint`], but reads the whole copy, and fails if it is damaged.
    pub(crate) fn verified_checkpoint(&self, target: &Path) -> io::Result<Applied> {
        let generation = self.current();
        generation
            .checkpoint(target)
            .inspect_err(|error| generation.damage.observe(error))?;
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
    read_all(&database)?;
    applied_in(&database)
}

fn read_all(database: &DB) -> io::Result<()> {
    for (name, _) in tables() {
        let mut at = ReadOptions::default();
        at.set_total_order_seek(true);
        at.fill_cache(false);
        let mut rows = database.raw_iterator_cf_opt(table_in(database, name)?, at);
        rows.seek_to_first();
        while rows.valid() {
            rows.next();
        }
        rows.status().map_err(database_error)?;
    }
    Ok(())
}
