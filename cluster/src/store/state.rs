//! The state machine's database and its generations.
//!
//! Writes are not synced individually. The log is synced, and is kept until a snapshot has made the
//! state durable. Installing a snapshot creates a new generation, and the old one is removed after
//! its readers finish.

mod damage;
mod views;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::{fmt, fs, io};

use openraft::StoredMembership;
use roadstead_proto::digest::{Algorithm, Digest, Hasher};
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    Cache, ColumnFamily, ColumnFamilyDescriptor, DB, FlushOptions, IteratorMode, ReadOptions,
    WriteBatch, WriteBufferManager,
};

pub(crate) use self::damage::{Damage, verify};
use super::recent::Version;
use super::row_cache::RowCache;
use super::{Database, Watch, database_error, directory, options, torn};
use crate::consensus::{Applied, Membership, decode_applied, encode_applied};
use crate::limits::{COMPACTION_BYTES_MAX, MEMO_BYTES_MAX, STATE_MEMTABLES_BYTES};
use crate::metadata::state::transaction::Changes;
use crate::metadata::{Fault, Table};
use crate::mutex::lock;

/// The column family that stores the applied log position.
const RAFT: &str = "raft";
const APPLIED: &[u8] = b"applied";

/// The file that names the generation in use.
const CURRENT: &str = "current";

/// The state database. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct StateStore {
    root: PathBuf,
    generation: Arc<RwLock<Arc<Generation>>>,
}

/// One generation of the database. Fields are dropped in declaration order, so the database closes
/// before an obsolete directory is removed.
struct Generation {
    number: u64,
    database: Database,
    version: Version,
    /// The rows that the writer has read. Every write updates them.
    writer_rows: Mutex<RowCache>,
    memtables: WriteBufferManager,
    damage: Damage,
    files: Files,
}

impl fmt::Debug for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Generation")
            .field("number", &self.number)
            .finish_non_exhaustive()
    }
}

fn current(generation: &RwLock<Arc<Generation>>) -> Arc<Generation> {
    // A panic aborts the process, and the pointer is valid even if the lock is poisoned.
    let guard = generation.read().unwrap_or_else(PoisonError::into_inner);
    Arc::clone(&guard)
}

/// The directory of a generation. It is removed on drop if it is obsolete.
#[derive(Debug)]
struct Files {
    path: PathBuf,
    is_obsolete: AtomicBool,
}

impl Drop for Files {
    fn drop(&mut self) {
        if self.is_obsolete.load(Ordering::Acquire)
            && let Err(error) = directory::remove(&self.path)
        {
            // It is removed at the next start instead.
            tracing::warn!(path = %self.path.display(), %error, "failed to remove old metadata");
        }
    }
}

impl StateStore {
    /// Opens the current generation in `root`, or creates the first one.
    pub(crate) fn open(root: &Path) -> io::Result<Self> {
        directory::create_private(root)?;
        let mut number = match fs::read_to_string(root.join(CURRENT)) {
            Ok(text) => text.trim().parse().map_err(|_| {
                io::Error::new(
                    io::ErrorKind::InvalidData,
                    "the `current` file does not contain a number",
                )
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                directory::replace_file(&root.join(CURRENT), b"1\n")?;
                1
            }
            Err(error) => return Err(error),
        };
        if !Generation::is_gapless(root, number)? {
            tracing::warn!(
                "state database lost writes, probably in a power failure; rebuilding it from the \
                 last snapshot and the Raft log"
            );
            // Use an unused number, because an interrupted installation may have left a partial
            // generation.
            number = highest(root)? + 1;
            directory::replace_file(&root.join(CURRENT), format!("{number}\n").as_bytes())?;
        }
        let store = Self {
            root: root.to_owned(),
            generation: Arc::new(RwLock::new(Arc::new(Generation::open(root, number)?))),
        };
        store.remove_others(number)?;
        Ok(store)
    }

    /// Removes all other generations, which an interrupted installation may have left.
    fn remove_others(&self, number: u64) -> io::Result<()> {
        for entry in fs::read_dir(&self.root)? {
            let entry = entry?;
            let is_generation = entry.file_type()?.is_dir();
            if is_generation && entry.file_name().to_str() != Some(&number.to_string()) {
                directory::remove(&entry.path())?;
            }
        }
        Ok(())
    }

    /// Returns a handle that reports whether the current generation is still open.
    pub(crate) fn watch(&self) -> Watch {
        self.current().database.watch()
    }

    fn current(&self) -> Arc<Generation> {
        current(&self.generation)
    }

    /// See `Metadata::compaction_bytes`.
    pub(crate) fn compaction_bytes(&self) -> impl Fn() -> u64 + Send + use<> {
        let generation = Arc::downgrade(&self.generation);
        move || {
            let generation = generation.upgrade();
            let bytes = generation.map_or(0, |generation| current(&generation).file_bytes());
            bytes.min(COMPACTION_BYTES_MAX)
        }
    }

    /// Returns the size of the memtables in bytes, as RocksDB accounts for it.
    #[cfg(test)]
    pub(crate) fn memtable_bytes(&self) -> usize {
        self.current().memtables.get_usage()
    }

    /// Exposes the database to tests that measure RocksDB's resource use.
    #[cfg(test)]
    pub(crate) fn with_database<T>(&self, query: impl FnOnce(&DB) -> T) -> T {
        query(&self.current().database)
    }

    /// Flushes all memtables.
    #[cfg(test)]
    pub(crate) fn flush_memtables(&self) -> io::Result<()> {
        self.current().flush_memtables()
    }

    /// Returns the last applied index and a hash of all rows at that index. Equal states have equal
    /// hashes, regardless of their history.
    pub(crate) fn hash(&self) -> Result<(u64, Digest), Fault> {
        let generation = self.current();
        let snapshot = generation.database.snapshot();
        let read = |error: io::Error| Fault::Read(error.into());
        let mut hasher = Hasher::new(Algorithm::Sha256);
        let mut part = |bytes: &[u8]| {
            hasher.update(&(bytes.len() as u64).to_be_bytes());
            hasher.update(bytes);
        };
        for name in Table::homes().map(Table::name) {
            part(name.as_bytes());
            let family = generation.table(name).map_err(read)?;
            let mut at = ReadOptions::default();
            at.set_snapshot(&snapshot);
            at.set_total_order_seek(true);
            let rows = snapshot.iterator_cf_opt(family, at, IteratorMode::Start);
            for row in rows {
                let (key, row) = row.map_err(|error| generation.fault(error))?;
                part(&key);
                part(&row);
            }
        }
        let table = generation.table(RAFT).map_err(read)?;
        let applied = snapshot.get_cf(table, APPLIED);
        let applied = applied.map_err(|error| generation.fault(error))?;
        let applied = applied.map(|bytes| decode_applied(&bytes)).transpose();
        let index = applied.map_err(read)?.and_then(|(log_id, _)| log_id);
        Ok((index.map_or(0, |log_id| log_id.index), hasher.finish()))
    }

    /// Returns the applied log position and membership.
    pub(crate) fn applied(&self) -> io::Result<Applied> {
        applied_in(&self.current().database)
    }

    /// Writes changes and their log position in one batch. Blocks for a flush if the memtables are
    /// full.
    pub(crate) fn write(&self, changes: Changes, applied: &Applied) -> io::Result<()> {
        let generation = self.current();
        if generation.memtables.get_usage() >= STATE_MEMTABLES_BYTES {
            generation.flush_memtables()?;
        }
        let mut batch = WriteBatch::default();
        for ((table, key), row) in &changes {
            let key = table.stored_key(key);
            let table = generation.home(*table)?;
            match row {
                Some(row) => batch.put_cf(table, key, row),
                None => batch.delete_cf(table, key),
            }
        }
        batch.put_cf(generation.table(RAFT)?, APPLIED, encode_applied(applied));
        let write = || generation.database.write(batch);
        let mut rows = generation.writer_rows();
        let written = generation.version.change(write);
        match written {
            Ok(()) => rows.update(changes),
            Err(_) => rows.clear(),
        }
        // A compaction that finds damage fails the next write.
        written
            .map_err(database_error)
            .inspect_err(|error| generation.damage.observe(error))
    }

    /// Writes a durable copy of the state to `target`, which must not exist. The state may change
    /// concurrently, so this returns the position of the copy.
    pub(crate) fn checkpoint(&self, target: &Path) -> io::Result<Applied> {
        self.current().checkpoint(target)?;
        position_in(target)
    }

    /// Replaces the state with a copy of the database in `source`.
    pub(crate) fn install(&self, source: &Path) -> io::Result<()> {
        let number = self.current().number + 1;
        let target = self.root.join(number.to_string());
        directory::remove(&target)?;
        directory::copy_database(source, &target)?;
        let fresh = Arc::new(Generation::open(&self.root, number)?);
        directory::replace_file(&self.root.join(CURRENT), format!("{number}\n").as_bytes())?;
        let mut generation = self
            .generation
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        generation.files.is_obsolete.store(true, Ordering::Release);
        *generation = fresh;
        Ok(())
    }
}

/// Returns the log position of the state database in `directory`, without modifying it.
///
/// # Errors
/// If the database cannot be opened or its position cannot be read.
fn position_in(directory: &Path) -> io::Result<Applied> {
    let database = DB::open_cf_for_read_only(&options::reading(), directory, [RAFT], false);
    applied_in(&database.map_err(database_error)?)
}

/// Returns the log position of a state. The row is absent until an entry is applied.
fn applied_in(database: &DB) -> io::Result<Applied> {
    let table = table_in(database, RAFT)?;
    let row = database.get_cf(table, APPLIED).map_err(database_error)?;
    let fresh = || Ok((None, StoredMembership::new(None, Membership::default())));
    row.map_or_else(fresh, |bytes| decode_applied(&bytes))
}

fn table_in<'d>(database: &'d DB, name: &str) -> io::Result<&'d ColumnFamily> {
    let absent = || io::Error::other(format!("the metadata has no table `{name}`"));
    database.cf_handle(name).ok_or_else(absent)
}

/// Overwrites the log position of the state database in `directory`.
///
/// # Errors
/// If the database cannot be opened or written.
pub(crate) fn set_position_in(directory: &Path, applied: &Applied) -> io::Result<()> {
    let cache = options::state_cache();
    let tables = descriptors(&cache, directory);
    let settings = options::state_database(&options::state_memtables());
    let database = DB::open_cf_descriptors(&settings, directory, tables).map_err(database_error)?;
    let table = table_in(&database, RAFT)?;
    let mut batch = WriteBatch::default();
    batch.put_cf(table, APPLIED, encode_applied(applied));
    database.write(batch).map_err(database_error)?;
    database.flush_wal(true).map_err(database_error)?;
    database.cancel_all_background_work(true);
    Ok(())
}

/// Returns the name of every column family, with the table whose options it uses. `None` marks a
/// family that the state machine does not use.
fn tables() -> impl Iterator<Item = (&'static str, Option<Table>)> {
    let own = Table::homes().map(|table| (table.name(), Some(table)));
    let others = [RAFT, options::UNUSED].map(|name| (name, None));
    own.chain(others)
}

/// The column families to open, including any that a later release added to the database at `path`.
fn descriptors(cache: &Cache, path: &Path) -> Vec<ColumnFamilyDescriptor> {
    // Listing fails if the database is new or damaged. Opening it reports the damage.
    let mut unknown = DB::list_cf(&options::reading(), path).unwrap_or_default();
    unknown.retain(|name| tables().all(|(known, _)| known != name));
    tables()
        .map(|(name, table)| (name.to_owned(), table))
        .chain(unknown.into_iter().map(|name| (name, None)))
        .map(|(name, table)| ColumnFamilyDescriptor::new(name, options::state_table(cache, table)))
        .collect()
}

/// Returns the highest generation number in `root`.
fn highest(root: &Path) -> io::Result<u64> {
    let mut highest = 0;
    for entry in fs::read_dir(root)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.parse().ok());
        highest = highest.max(number.unwrap_or(0));
    }
    Ok(highest)
}

impl Generation {
    /// Returns whether there is no gap between the generation's write-ahead logs.
    fn is_gapless(root: &Path, number: u64) -> io::Result<bool> {
        match torn::is_gapless(&root.join(number.to_string())) {
            // The generation has never been opened.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
            gapless => gapless,
        }
    }

    fn open(root: &Path, number: u64) -> io::Result<Self> {
        let (cache, memtables) = (options::state_cache(), options::state_memtables());
        let path = root.join(number.to_string());
        torn::repair(&path)?;
        let tables = descriptors(&cache, &path);
        let settings = options::state_database(&memtables);
        let database = DB::open_cf_descriptors(&settings, &path, tables).map_err(database_error)?;
        directory::sync_parent(&path)?;
        let database = Database::new(database);
        let files = Files {
            path,
            is_obsolete: AtomicBool::new(false),
        };
        Ok(Self {
            number,
            database,
            version: Version::new(),
            writer_rows: Mutex::new(RowCache::new(MEMO_BYTES_MAX)),
            memtables,
            damage: Damage::recorded_in(root),
            files,
        })
    }

    fn checkpoint(&self, target: &Path) -> io::Result<()> {
        let checkpoint = Checkpoint::new(&self.database).map_err(database_error)?;
        checkpoint
            .create_checkpoint(target)
            .map_err(database_error)?;
        directory::sync_files(target)
    }

    fn writer_rows(&self) -> MutexGuard<'_, RowCache> {
        lock(&self.writer_rows)
    }

    /// Flushes all memtables, and waits until that completes or fails.
    fn flush_memtables(&self) -> io::Result<()> {
        let tables = tables().map(|(name, _)| self.table(name));
        let tables = tables.collect::<io::Result<Vec<_>>>()?;
        self.database
            .flush_cfs_opt(&tables, &FlushOptions::default())
            .map_err(database_error)
    }

    /// Returns the size of all SST files in bytes.
    fn file_bytes(&self) -> u64 {
        tables()
            .map(|(name, _)| self.database.file_bytes(name))
            .sum()
    }

    /// Returns the column family that stores a table's rows.
    fn home(&self, table: Table) -> io::Result<&ColumnFamily> {
        self.table(table.home().name())
    }

    fn table(&self, name: &str) -> io::Result<&ColumnFamily> {
        table_in(&self.database, name)
    }
}
