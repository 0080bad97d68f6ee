//! The Raft log and vote in RocksDB.
//!
//! A write is reported to openraft as flushed only after an fsync. One thread does group commit: it
//! collects all pending writes, syncs the write-ahead log once, and notifies every waiter. Votes,
//! appends, truncations and purges share that write-ahead log, which orders them.

use std::fmt::Debug;
use std::ops::{Bound, Range, RangeBounds};
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};
use std::time::Instant;
use std::{io, thread};

use bytes::Bytes;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use prost::Message;
use roadstead_crash::{Point, point};
use roadstead_proto::rpc::raft;
use rocksdb::{ColumnFamily, ColumnFamilyDescriptor, DB, Direction, IteratorMode, WriteBatch};
use tokio::sync::{mpsc, oneshot};

use super::tail::Tail;
use super::{Database, Watch, database_error, directory, options, torn};
use crate::consensus::{
    Entry, LogId, TypeConfig, Vote, decode_entry, decode_log_id, decode_vote, encode_entry,
    encode_log_id, encode_vote,
};
use crate::identity::Identity;
use crate::limits::{ENTRIES_READ_BYTES_MAX, FLUSHES_WAITING_MAX};
use crate::mutex::lock;
use crate::statistics::Recorder;

const ENTRIES: &str = "entries";
const META: &str = "meta";

const VOTE: &[u8] = b"vote";
const PURGED: &[u8] = b"purged";
const COMMITTED: &[u8] = b"committed";

/// The Raft log. Clones share the database.
#[derive(Debug, Clone)]
pub(crate) struct LogStore {
    // Dropped first, to release the directory lock before a caller that waits for the database to
    // close reopens the directory.
    identity: Option<Arc<Identity>>,
    database: Arc<Database>,
    flusher: Arc<Flusher>,
    recorder: Arc<Recorder>,
    tail: Arc<Mutex<Tail>>,
}

/// Access to the log's files. It keeps the log open only during a call.
#[derive(Debug, Clone)]
pub(crate) struct LogFiles {
    database: Weak<Database>,
    flusher: Weak<Flusher>,
}

impl LogFiles {
    /// Waits until all earlier writes are on disk.
    pub(crate) async fn sync(&self) -> io::Result<()> {
        let flusher = self.flusher.upgrade().ok_or_else(|| flusher_is_gone(()))?;
        flusher.sync().await
    }

    /// Returns the size of the entries' SST files in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let database = self.database.upgrade();
        database.map_or(0, |database| database.file_bytes(ENTRIES))
    }

    /// Consecutive entries from the start of `range` as stored, until they reach `bytes_max`.
    pub(crate) fn encoded(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Bytes>> {
        let closed = || io::Error::other("the Raft log is closed");
        let database = self.database.upgrade().ok_or_else(closed)?;
        let table = database.cf_handle(ENTRIES).ok_or_else(closed)?;
        let from = range.start.to_be_bytes();
        let rows = database.iterator_cf(table, IteratorMode::From(&from, Direction::Forward));
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for (index, row) in range.zip(rows) {
            let (key, entry) = row.map_err(database_error)?;
            if *key != index.to_be_bytes() || bytes >= bytes_max {
                break;
            }
            bytes += entry.len();
            entries.push(Bytes::from(entry));
        }
        Ok(entries)
    }

    /// Rewrites the files without the purged entries. Blocks until it is done.
    pub(crate) fn compact(&self) {
        if let Some(database) = self.database.upgrade()
            && let Some(table) = database.cf_handle(ENTRIES)
        {
            database.compact_range_cf(table, None::<&[u8]>, None::<&[u8]>);
        }
    }
}

/// The flush thread and its queue.
#[derive(Debug)]
struct Flusher {
    // `None` only while it is being dropped.
    flushes: Option<mpsc::Sender<Flush>>,
    thread: Option<thread::JoinHandle<()>>,
}

impl Flusher {
    async fn submit(&self, flush: Flush) -> io::Result<()> {
        match &self.flushes {
            Some(flushes) => flushes.send(flush).await.map_err(flusher_is_gone),
            None => Err(flusher_is_gone(())),
        }
    }

    /// Waits until all earlier writes are on disk.
    async fn sync(&self) -> io::Result<()> {
        let (waiter, flushed) = oneshot::channel();
        self.submit(Flush::Write(waiter)).await?;
        flushed.await.map_err(flusher_is_gone)?
    }
}

impl Drop for Flusher {
    /// Joins the thread, because it holds the database, which must be closed before the process
    /// exits.
    fn drop(&mut self) {
        drop(self.flushes.take());
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("Raft log flush thread panicked");
        }
    }
}

/// A waiter for all earlier writes to become durable.
enum Flush {
    Append(IOFlushed<TypeConfig>),
    Write(oneshot::Sender<io::Result<()>>),
}

impl Flush {
    fn complete(self, result: io::Result<()>) {
        match self {
            Self::Append(callback) => callback.io_completed(result),
            // The waiter may have been cancelled.
            Self::Write(waiter) => drop(waiter.send(result)),
        }
    }
}

impl LogStore {
    /// Opens the log in `directory`, creating it if necessary.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        directory::create_private(directory)?;
        torn::repair(directory)?;
        let cache = options::log_cache();
        let tables = [ENTRIES, META, options::UNUSED]
            .map(|name| ColumnFamilyDescriptor::new(name, options::log_table(&cache)));
        let database = DB::open_cf_descriptors(&options::log_database(), directory, tables)
            .map_err(database_error)?;
        directory::sync_parent(directory)?;
        let database = Arc::new(Database::new(database));
        let (flushes, waiting) = mpsc::channel(FLUSHES_WAITING_MAX);
        let flushed = Arc::clone(&database);
        let recorder = Arc::<Recorder>::default();
        let thread = thread::spawn({
            let recorder = Arc::clone(&recorder);
            move || flush_all(&flushed, waiting, &recorder)
        });
        let flusher = Flusher {
            flushes: Some(flushes),
            thread: Some(thread),
        };
        let log = Self {
            database,
            flusher: Arc::new(flusher),
            identity: None,
            tail: Arc::default(),
            recorder,
        };
        log.truncate_at_gap()?;
        Ok(log)
    }

    /// Truncates the log at the first gap. RocksDB may start a new write-ahead log before the end
    /// of the previous one is synced, and a power failure can lose any part of either. No entry
    /// after a gap was acknowledged, because an fsync covers all earlier writes.
    fn truncate_at_gap(&self) -> io::Result<()> {
        let table = self.table(ENTRIES)?;
        let first = self.purged()?.map_or(0, |purged| purged.index + 1);
        let from = first.to_be_bytes();
        let mode = IteratorMode::From(&from, Direction::Forward);
        for (next, row) in (first..).zip(self.database.iterator_cf(table, mode)) {
            let (key, _) = row.map_err(database_error)?;
            let index = u64::from_be_bytes((*key).try_into().map_err(io::Error::other)?);
            if index != next {
                tracing::warn!(
                    next,
                    found = index,
                    "truncating the Raft log at a gap, probably caused by a power failure"
                );
                let mut batch = WriteBatch::default();
                batch.delete_range_cf(table, index.to_be_bytes(), u64::MAX.to_be_bytes());
                self.database.write(batch).map_err(database_error)?;
                return self.database.flush_wal(true).map_err(database_error);
            }
        }
        Ok(())
    }

    /// Records the first durable vote in `identity`. Before that vote, this node has not
    /// participated in Raft: it acknowledges neither a vote nor an entry without saving one.
    pub(crate) fn with_identity(mut self, identity: Arc<Identity>) -> Self {
        self.identity = Some(identity);
        self
    }

    /// Returns a handle that reports whether the database is still open.
    pub(crate) fn watch(&self) -> Watch {
        self.database.watch()
    }

    pub(crate) fn recorder(&self) -> Arc<Recorder> {
        Arc::clone(&self.recorder)
    }

    pub(crate) fn files(&self) -> LogFiles {
        LogFiles {
            database: Arc::downgrade(&self.database),
            flusher: Arc::downgrade(&self.flusher),
        }
    }

    /// Exposes the database to tests that measure RocksDB's resource use.
    #[cfg(test)]
    pub(crate) fn database(&self) -> &DB {
        &self.database
    }

    /// Returns the capacity of the flush queue.
    #[cfg(test)]
    pub(crate) fn flushes_waiting_max(&self) -> usize {
        let flushes = self.flusher.flushes.as_ref();
        flushes.map_or(0, mpsc::Sender::max_capacity)
    }

    /// Whether neither a vote nor an entry was ever written.
    pub(crate) fn is_fresh(&self) -> io::Result<bool> {
        Ok(self.meta(VOTE)?.is_none() && self.last_entry()?.is_none() && self.purged()?.is_none())
    }

    fn table(&self, name: &str) -> io::Result<&ColumnFamily> {
        let absent = || io::Error::other(format!("the Raft log has no table `{name}`"));
        self.database.cf_handle(name).ok_or_else(absent)
    }

    fn meta(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.database
            .get_cf(self.table(META)?, key)
            .map_err(database_error)
    }

    fn log_id(&self, key: &[u8]) -> io::Result<Option<LogId>> {
        let Some(bytes) = self.meta(key)? else {
            return Ok(None);
        };
        let log_id = raft::LogId::decode(bytes.as_slice()).map_err(io::Error::other)?;
        Ok(Some(decode_log_id(&log_id)))
    }

    fn purged(&self) -> io::Result<Option<LogId>> {
        self.log_id(PURGED)
    }

    /// Returns the ID of the last entry, or of the last purged entry if the log is empty.
    pub(crate) fn last(&self) -> io::Result<Option<LogId>> {
        Ok(self.last_entry()?.or(self.purged()?))
    }

    fn last_entry(&self) -> io::Result<Option<LogId>> {
        let mut rows = self
            .database
            .iterator_cf(self.table(ENTRIES)?, IteratorMode::End);
        match rows.next() {
            Some(row) => {
                let (_, bytes) = row.map_err(database_error)?;
                Ok(Some(decode_entry(&bytes)?.log_id))
            }
            None => Ok(None),
        }
    }

    /// Writes a batch and waits until it is on disk.
    async fn write_durably(&self, batch: WriteBatch) -> io::Result<()> {
        self.database.write(batch).map_err(database_error)?;
        self.flusher.sync().await
    }

    fn read(&self, start: u64, end: Option<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        if let Some(entries) = end.and_then(|end| lock(&self.tail).get(start..end)) {
            return Ok(entries);
        }
        let from = start.to_be_bytes();
        let mode = IteratorMode::From(&from, Direction::Forward);
        let (mut entries, mut bytes_read) = (Vec::<Entry>::new(), 0);
        for row in self.database.iterator_cf(self.table(ENTRIES)?, mode) {
            let (_, bytes) = row.map_err(database_error)?;
            bytes_read += bytes.len();
            if bytes_read > bytes_max && !entries.is_empty() {
                break;
            }
            let entry = decode_entry(&bytes)?;
            let index = entry.log_id.index;
            if end.is_some_and(|end| index >= end) {
                break;
            }
            let last = entries.last().map(|last| last.log_id.index);
            let expected = last.map_or(start, |last| last + 1);
            if index != expected && (last.is_some() || self.has_unpurged_before(index)?) {
                let reason = format!("found Raft log entry {index}, expected {expected}");
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    /// Returns whether unpurged entries should precede `index`. A concurrent purge may have removed
    /// the start of the range being read.
    fn has_unpurged_before(&self, index: u64) -> io::Result<bool> {
        if let Some(purged) = self.purged()? {
            return Ok(index > purged.index + 1);
        }
        let mut rows = self
            .database
            .iterator_cf(self.table(ENTRIES)?, IteratorMode::Start);
        let first = rows.next().transpose().map_err(database_error)?;
        Ok(first.is_some_and(|(key, _)| *key < index.to_be_bytes()[..]))
    }
}

fn flusher_is_gone<E>(_: E) -> io::Error {
    io::Error::other("the Raft log flush thread has stopped")
}

/// Runs the flush thread: takes all pending requests, syncs once, and completes them.
fn flush_all(database: &DB, mut waiting: mpsc::Receiver<Flush>, recorder: &Recorder) {
    let mut group = Vec::new();
    while let Some(first) = waiting.blocking_recv() {
        group.push(first);
        while let Ok(next) = waiting.try_recv() {
            group.push(next);
        }
        point(Point::LogFlush);
        let started = Instant::now();
        let result = database.flush_wal(true);
        recorder.flushed(started.elapsed());
        point(Point::LogFlushed);
        // Complete the newest first, because its notification covers the older ones.
        for flush in group.drain(..).rev() {
            // Each waiter needs its own error, so copy the message.
            flush.complete(
                result.as_ref().copied().map_err(|error| {
                    io::Error::other(format!("cannot write the Raft log: {error}"))
                }),
            );
        }
        if result.is_err() {
            // A later fsync could succeed although pages were lost, so acknowledge nothing more.
            return;
        }
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.checked_add(1),
            Bound::Excluded(end) => Some(*end),
            Bound::Unbounded => None,
        };
        self.read(start, end, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start, Some(end), ENTRIES_READ_BYTES_MAX)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        self.meta(VOTE)?.as_deref().map(decode_vote).transpose()
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        Ok(LogState {
            last_purged_log_id: self.purged()?,
            last_log_id: self.last()?,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let mut batch = WriteBatch::default();
        batch.put_cf(self.table(META)?, VOTE, encode_vote(vote));
        point(Point::VoteSave);
        self.write_durably(batch).await?;
        // Update the identity after the vote is durable. In the opposite order, a power failure in
        // between would look like a lost log.
        match &self.identity {
            Some(identity) => {
                self.recorder.vote(identity.node, vote);
                identity.set_voted().map_err(io::Error::other)
            }
            None => Ok(()),
        }
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        // This is only a hint that speeds up a restart. Losing it is harmless, so it is not synced.
        let Some(committed) = committed else {
            return Ok(());
        };
        let bytes = encode_log_id(&committed).encode_to_vec();
        self.database
            .put_cf(self.table(META)?, COMMITTED, bytes)
            .map_err(database_error)
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        // The hint is not synced with the entries: it may be ahead of a log that lost its tail.
        let last = self.get_log_state().await?.last_log_id;
        Ok(self
            .log_id(COMMITTED)?
            .filter(|committed| last.as_ref() >= Some(committed)))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut batch = WriteBatch::default();
        let mut written = Vec::new();
        for entry in entries {
            let (key, encoded) = (entry.log_id.index.to_be_bytes(), encode_entry(&entry));
            batch.put_cf(self.table(ENTRIES)?, key, &encoded);
            written.push((entry, encoded.len()));
        }
        point(Point::LogAppend);
        // The entries are readable when this returns. The callback reports when they are on disk.
        self.database.write(batch).map_err(database_error)?;
        point(Point::LogAppended);
        for (entry, bytes) in written {
            lock(&self.tail).push(entry, bytes);
        }
        self.flusher.submit(Flush::Append(callback)).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        lock(&self.tail).clear();
        let start = last.map_or(0, |last| last.index + 1);
        let mut batch = WriteBatch::default();
        let table = self.table(ENTRIES)?;
        batch.delete_range_cf(table, start.to_be_bytes(), u64::MAX.to_be_bytes());
        self.write_durably(batch).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        if self
            .purged()?
            .is_some_and(|purged| purged.index >= upto.index)
        {
            return Ok(());
        }
        let mut batch = WriteBatch::default();
        let mark = encode_log_id(&upto).encode_to_vec();
        batch.put_cf(self.table(META)?, PURGED, mark);
        // Delete from index 0, because a power failure may have undone the previous purge.
        let (first, end) = (0_u64.to_be_bytes(), (upto.index + 1).to_be_bytes());
        batch.delete_range_cf(self.table(ENTRIES)?, first, end);
        lock(&self.tail).clear();
        point(Point::LogPurge);
        // No sync is needed. If this write is lost, the entries and the previous purge marker
        // reappear together.
        self.database.write(batch).map_err(database_error)?;
        point(Point::LogPurged);
        Ok(())
    }
}
