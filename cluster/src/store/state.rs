//! The state machine's database, and which of its generations is in use.
//!
//! Writes are not synced one by one: the log is, and is kept until a snapshot has the state on
//! disk. An installed snapshot becomes a new generation; readers of the old one finish first.

use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use openraft::StoredMembership;
use roadstead_proto::digest::{Algorithm, Digest, Hasher};
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    Cache, ColumnFamily, ColumnFamilyDescriptor, DB, FlushOptions, IteratorMode, ReadOptions,
    Snapshot, WriteBatch, WriteBufferManager,
};

use super::{Database, Watch, database_error, folder, options, torn};
use crate::consensus::{Applied, Membership, decode_applied, encode_applied};
use crate::limits::{MERGING_BYTES_MAX, STATE_UNWRITTEN_BYTES};
use crate::metadata::transaction::Changes;
use crate::metadata::view::Row;
use crate::metadata::{Fault, Table, View};

/// The column family of the position in the log.
const RAFT: &str = "raft";
const APPLIED: &[u8] = b"applied";

/// The file that names the generation in use.
const CURRENT: &str = "current";

/// The state. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct StateStore {
    root: PathBuf,
    generation: Arc<RwLock<Arc<Generation>>>,
}

/// One database. Its fields are dropped in their order: first the database closes, then its
/// folder goes if it is done with.
struct Generation {
    number: u64,
    database: Database,
    unwritten: WriteBufferManager,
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
    // A panic while the lock is held aborts the process; the pointer is whole in any case.
    let guard = generation.read().unwrap_or_else(PoisonError::into_inner);
    Arc::clone(&guard)
}

/// The folder of a generation.
#[derive(Debug)]
struct Files {
    path: PathBuf,
    is_obsolete: AtomicBool,
}

impl Drop for Files {
    fn drop(&mut self) {
        if self.is_obsolete.load(Ordering::Acquire)
            && let Err(error) = folder::remove(&self.path)
        {
            // It is removed at the next start instead.
            tracing::warn!(path = %self.path.display(), %error, "failed to remove old metadata");
        }
    }
}

impl StateStore {
    /// Opens the generation in use below `root`; the first one if there is none.
    pub(crate) fn open(root: &Path) -> io::Result<Self> {
        folder::create(root)?;
        let mut number = match fs::read_to_string(root.join(CURRENT)) {
            Ok(text) => text.trim().parse().map_err(|_| {
                io::Error::new(
                    io::ErrorKind::InvalidData,
                    "the `current` file does not contain a number",
                )
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                folder::replace_file(&root.join(CURRENT), b"1\n")?;
                1
            }
            Err(error) => return Err(error),
        };
        if !Generation::is_gapless(root, number)? {
            tracing::warn!(
                "state database lost writes, probably in a power failure; rebuilding it from the \
                 last snapshot and the Raft log"
            );
            // Another than any that there is: what was being installed may lie there in part.
            number = highest(root)? + 1;
            folder::replace_file(&root.join(CURRENT), format!("{number}\n").as_bytes())?;
        }
        let store = Self {
            root: root.to_owned(),
            generation: Arc::new(RwLock::new(Arc::new(Generation::open(root, number)?))),
        };
        store.remove_others(number)?;
        Ok(store)
    }

    /// What a crash in the middle of an installation has left.
    fn remove_others(&self, number: u64) -> io::Result<()> {
        for entry in fs::read_dir(&self.root)? {
            let entry = entry?;
            let is_generation = entry.file_type()?.is_dir();
            if is_generation && entry.file_name().to_str() != Some(&number.to_string()) {
                folder::remove(&entry.path())?;
            }
        }
        Ok(())
    }

    /// Tells whether the generation in use is still open somewhere.
    pub(crate) fn watch(&self) -> Watch {
        self.current().database.watch()
    }

    fn current(&self) -> Arc<Generation> {
        current(&self.generation)
    }

    /// See `Metadata::merging_bytes`.
    pub(crate) fn merging_bytes(&self) -> impl Fn() -> u64 + Send + use<> {
        let generation = Arc::downgrade(&self.generation);
        move || {
            let generation = generation.upgrade();
            let bytes = generation.map_or(0, |generation| current(&generation).file_bytes());
            bytes.min(MERGING_BYTES_MAX)
        }
    }

    /// What is not written out, in bytes, as RocksDB counts it.
    #[cfg(test)]
    pub(crate) fn unwritten_bytes(&self) -> usize {
        self.current().unwritten.get_usage()
    }

    /// For tests that look at what RocksDB takes.
    #[cfg(test)]
    pub(crate) fn with_database<T>(&self, look: impl FnOnce(&DB) -> T) -> T {
        look(&self.current().database)
    }

    /// Has everything written out.
    #[cfg(test)]
    pub(crate) fn write_out(&self) -> io::Result<()> {
        self.current().write_out()
    }

    /// Looks at the state as it is at one moment.
    pub(crate) fn view<T>(&self, look: impl FnOnce(&dyn View) -> T) -> T {
        let generation = self.current();
        let snapshot = generation.database.snapshot();
        let mut at = ReadOptions::default();
        at.set_snapshot(&snapshot);
        look(&SnapshotView {
            generation: &generation,
            snapshot: &snapshot,
            at,
        })
    }

    /// A hash over all rows of all tables as they are at one moment, and the last applied entry.
    /// Equal states have equal hashes, however they came to be.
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
                let (key, row) = row.map_err(|error| read(database_error(error)))?;
                part(&key);
                part(&row);
            }
        }
        let table = generation.table(RAFT).map_err(read)?;
        let applied = snapshot.get_cf(table, APPLIED);
        let applied = applied.map_err(|error| read(database_error(error)))?;
        let applied = applied.map(|bytes| decode_applied(&bytes)).transpose();
        let index = applied.map_err(read)?.and_then(|(log_id, _)| log_id);
        Ok((index.map_or(0, |log_id| log_id.index), hasher.finish()))
    }

    /// Looks at the newest state without a snapshot: for the one who writes.
    pub(crate) fn latest<T>(&self, look: impl FnOnce(&dyn View) -> T) -> T {
        look(&LatestView {
            generation: &self.current(),
            at: ReadOptions::default(),
        })
    }

    /// How far the state is.
    pub(crate) fn applied(&self) -> io::Result<Applied> {
        applied_in(&self.current().database)
    }

    /// Writes changes and the position that they lead to, in one batch. Waits while too much is
    /// not written out.
    pub(crate) fn write(&self, changes: Changes, applied: &Applied) -> io::Result<()> {
        let generation = self.current();
        if generation.unwritten.get_usage() >= STATE_UNWRITTEN_BYTES {
            generation.write_out()?;
        }
        let mut batch = WriteBatch::default();
        for ((table, key), row) in changes {
            let key = table.stored_key(&key);
            let table = generation.home(table)?;
            match row {
                Some(row) => batch.put_cf(table, key, row),
                None => batch.delete_cf(table, key),
            }
        }
        batch.put_cf(generation.table(RAFT)?, APPLIED, encode_applied(applied));
        generation.database.write(batch).map_err(database_error)
    }

    /// Puts a copy of the state on disk under `target`, which must not exist. The state may change
    /// meanwhile: returns which position the copy has.
    pub(crate) fn checkpoint(&self, target: &Path) -> io::Result<Applied> {
        let generation = self.current();
        let checkpoint = Checkpoint::new(&generation.database).map_err(database_error)?;
        checkpoint
            .create_checkpoint(target)
            .map_err(database_error)?;
        folder::sync_files(target)?;
        position_in(target)
    }

    /// Takes a copy of the database in `source` as the state.
    pub(crate) fn install(&self, source: &Path) -> io::Result<()> {
        let number = self.current().number + 1;
        let target = self.root.join(number.to_string());
        folder::remove(&target)?;
        folder::copy_database(source, &target)?;
        let fresh = Arc::new(Generation::open(&self.root, number)?);
        folder::replace_file(&self.root.join(CURRENT), format!("{number}\n").as_bytes())?;
        let mut generation = self
            .generation
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        generation.files.is_obsolete.store(true, Ordering::Release);
        *generation = fresh;
        Ok(())
    }
}

/// The position of a whole state in a folder, which is not changed by looking.
///
/// # Errors
/// When it cannot be opened, or its position cannot be read.
pub(crate) fn position_in(folder: &Path) -> io::Result<Applied> {
    let database = DB::open_cf_for_read_only(&options::reading(), folder, [RAFT], false);
    applied_in(&database.map_err(database_error)?)
}

/// How far a state is; one that nothing was applied to has no row for it.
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

/// Gives a whole state in a folder another position.
///
/// # Errors
/// When it cannot be opened or written.
pub(crate) fn place_in(folder: &Path, applied: &Applied) -> io::Result<()> {
    let cache = options::state_cache();
    let tables = descriptors(&cache, folder);
    let settings = options::state_database(&options::state_unwritten());
    let database = DB::open_cf_descriptors(&settings, folder, tables).map_err(database_error)?;
    let table = table_in(&database, RAFT)?;
    let mut batch = WriteBatch::default();
    batch.put_cf(table, APPLIED, encode_applied(applied));
    database.write(batch).map_err(database_error)?;
    database.flush_wal(true).map_err(database_error)?;
    database.cancel_all_background_work(true);
    Ok(())
}

/// Every column family by its name, with the table whose settings it has; `None` where the state
/// machine does not know it.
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

/// The highest number that a folder has.
fn highest(root: &Path) -> io::Result<u64> {
    let mut highest = 0;
    for entry in fs::read_dir(root)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.parse().ok());
        highest = highest.max(number.unwrap_or(0));
    }
    Ok(highest)
}

/// The least key that is above every key with this prefix, if there is one.
fn after_all(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end)
}

impl Generation {
    /// Whether nothing is missing between what its write-ahead logs hold.
    fn is_gapless(root: &Path, number: u64) -> io::Result<bool> {
        match torn::is_gapless(&root.join(number.to_string())) {
            // It was never opened.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
            gapless => gapless,
        }
    }

    fn open(root: &Path, number: u64) -> io::Result<Self> {
        let (cache, unwritten) = (options::state_cache(), options::state_unwritten());
        let path = root.join(number.to_string());
        torn::mend(&path)?;
        let tables = descriptors(&cache, &path);
        let settings = options::state_database(&unwritten);
        let database = DB::open_cf_descriptors(&settings, &path, tables).map_err(database_error)?;
        folder::sync_parent(&path)?;
        let database = Database::new(database);
        let files = Files {
            path,
            is_obsolete: AtomicBool::new(false),
        };
        Ok(Self {
            number,
            database,
            unwritten,
            files,
        })
    }

    /// Waits until all tables are written out, or one of them cannot be.
    fn write_out(&self) -> io::Result<()> {
        let tables = tables().map(|(name, _)| self.table(name));
        let tables = tables.collect::<io::Result<Vec<_>>>()?;
        self.database
            .flush_cfs_opt(&tables, &FlushOptions::default())
            .map_err(database_error)
    }

    /// Bytes of the sorted files of all tables.
    fn file_bytes(&self) -> u64 {
        tables()
            .map(|(name, _)| self.database.file_bytes(name))
            .sum()
    }

    /// The column family that the rows of a table are in.
    fn home(&self, table: Table) -> io::Result<&ColumnFamily> {
        self.table(table.home().name())
    }

    fn table(&self, name: &str) -> io::Result<&ColumnFamily> {
        table_in(&self.database, name)
    }

    fn get(&self, table: Table, key: &[u8], at: &ReadOptions) -> Result<Option<Vec<u8>>, Fault> {
        let key = table.stored_key(key);
        let table = self.home(table);
        let table = table.map_err(|error| Fault::Read(error.into()))?;
        let row = self.database.get_cf_opt(table, key, at);
        row.map_err(|error| Fault::Read(error.into()))
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        end: Option<&[u8]>,
        limit: usize,
        mut at: ReadOptions,
    ) -> Result<Vec<Row>, Fault> {
        let namespace_len = table.stored_key(&[]).len();
        let (prefix, from) = (&*table.stored_key(prefix), &*table.stored_key(from));
        let end = end.map(|end| table.stored_key(end).into_owned());
        // Without it the last step of a scan goes over all that was deleted behind the prefix.
        if let Some(end) = end.or_else(|| after_all(prefix)) {
            at.set_iterate_upper_bound(end);
        }
        // Filters may be asked only for what all keys have that are sought.
        let front = table.sought_by().and_then(|front| front.of(prefix));
        at.set_total_order_seek(front.is_none());
        let family = self.home(table);
        let family = family.map_err(|error| Fault::Read(error.into()))?;
        let mut rows = self.database.raw_iterator_cf_opt(family, at);
        rows.seek(prefix.max(from));
        let mut found = Vec::new();
        while found.len() < limit {
            match (rows.key(), rows.value()) {
                (Some(key), Some(row)) if key.starts_with(prefix) => {
                    if table.owns(key) {
                        found.push((key[namespace_len..].to_vec(), row.to_vec()));
                    }
                }
                _ => break,
            }
            rows.next();
        }
        rows.status().map_err(|error| Fault::Read(error.into()))?;
        Ok(found)
    }
}

/// The state as it was when the view was made.
struct SnapshotView<'a> {
    generation: &'a Generation,
    snapshot: &'a Snapshot<'a>,
    /// For single rows: a scan takes options of its own.
    at: ReadOptions,
}

impl View for SnapshotView<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.generation.get(table, key, &self.at)
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        let mut at = ReadOptions::default();
        at.set_snapshot(self.snapshot);
        // Whoever walks over all tags pushes nothing out that is pulled. A pull asks only whether
        // there is any row.
        at.fill_cache(limit == 1);
        self.generation.scan(table, prefix, from, None, limit, at)
    }

    fn scan_to(
        &self,
        table: Table,
        from: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        let mut at = ReadOptions::default();
        at.set_snapshot(self.snapshot);
        self.generation.scan(table, &[], from, Some(end), limit, at)
    }
}

/// The state as it is at each read.
struct LatestView<'a> {
    generation: &'a Generation,
    at: ReadOptions,
}

impl View for LatestView<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.generation.get(table, key, &self.at)
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        self.generation
            .scan(table, prefix, from, None, limit, ReadOptions::default())
    }
}
