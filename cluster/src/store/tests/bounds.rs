//! Checks the resource bounds of the log, the state and the state machine under load.

use std::fs::{DirEntry, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use futures::{StreamExt, stream};
use openraft::RaftLogReader;
use openraft::storage::{IOFlushed, RaftLogStorage};
use rocksdb::DB;
use rocksdb::perf::PerfMetric;
use rustix::fs::{self, FileType, Mode, OFlags};

use super::super::log::LogStore;
use super::super::machine::{Waiting, batch};
use super::super::options;
use super::super::state::StateStore;
use super::{counted, entry, opened};
use crate::consensus::Entry;
use crate::limits::{
    ARENA_BYTES, BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, ENTRIES_READ_BYTES_MAX, FILE_GROWTH,
    FIRST_LEVEL_BYTES, FLUSHES_WAITING_MAX, INDEX_PART_BYTES, INFO_LOG_BYTES_MAX, INFO_LOGS_KEPT,
    LOG_CACHE_BYTES, LOG_MEMTABLES_BYTES, MEMTABLE_BYTES, OPEN_FILES_MAX, STATE_CACHE_BYTES,
    STATE_MEMTABLES_BYTES, TABLE_FILE_BYTES, TAGS_BLOCK_BYTES, WRITE_AHEAD_BYTES,
};
use crate::metadata::Table;
use crate::metadata::state::transaction::Changes;

const ROWS: u64 = 200_000;
const ROW_BYTES: usize = 600;
const ROWS_PER_WRITE: u64 = 200;

/// Returns incompressible bytes.
fn row(seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut row = vec![0; ROW_BYTES];
    for word in row.as_chunks_mut().0 {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        *word = state.to_be_bytes();
    }
    row
}

/// Returns an integer property of each table.
fn each(database: &DB, tables: &[&str], property: &str) -> Vec<usize> {
    let of = |table: &&str| {
        let table = database.cf_handle(table).expect("the table is there");
        let number = database.property_int_value_cf(table, property);
        let number = number.expect("it can be asked").expect("it is known");
        usize::try_from(number).expect("it fits")
    };
    tables.iter().map(of).collect()
}

fn buffers(database: &DB, tables: &[&str]) -> usize {
    each(database, tables, "rocksdb.size-all-mem-tables")
        .iter()
        .sum()
}

/// Asserts that all tables share one cache, which is well filled and within its bound.
#[track_caller]
fn check_cache(database: &DB, tables: &[&str], bytes_max: usize) {
    let capacities = each(database, tables, "rocksdb.block-cache-capacity");
    assert_eq!(capacities, vec![bytes_max; tables.len()]);
    let used = each(database, tables, "rocksdb.block-cache-usage");
    // The tables are queried one after another, and the usage can change in between.
    let is_same = |bytes: &usize| bytes.abs_diff(used[0]) < bytes_max / 100;
    assert!(used.iter().all(is_same), "{used:?}");
    let expected = bytes_max / 2..=bytes_max + bytes_max / 8;
    assert!(expected.contains(&used[0]), "{used:?} of {bytes_max}");
}

/// Returns the table and key of a row. Rows are spread evenly over the tables.
fn row_key(number: u64) -> (Table, Vec<u8>) {
    let table = Table::ALL[number as usize % Table::ALL.len()];
    (table, number.to_be_bytes().to_vec())
}

/// Returns all rows, in batches of `ROWS_PER_WRITE`.
fn writes() -> impl Iterator<Item = Changes> {
    (0..ROWS).step_by(ROWS_PER_WRITE as usize).map(|first| {
        let numbers = first..first + ROWS_PER_WRITE;
        let rows = numbers.map(|number| (row_key(number), Some(row(number))));
        rows.collect()
    })
}

#[test]
fn memory_of_the_state_is_bounded() {
    let (_directory, state, applied) = opened();
    let tables: Vec<&str> = Table::homes().map(Table::name).collect();
    let mut most = 0;
    for changes in writes() {
        state.write(changes, &applied).unwrap();
        most = most.max(state.memtable_bytes());
    }
    // One write and the newly allocated memtables may exceed the limit.
    let expected = STATE_MEMTABLES_BYTES / 2..=STATE_MEMTABLES_BYTES + (4 << 20);
    assert!(expected.contains(&most), "{most} bytes were not written");
    state.view(|view| {
        for number in 0..ROWS {
            let (table, key) = row_key(number * 7_919 % ROWS);
            assert!(view.get(table, &key).unwrap().is_some());
        }
    });
    state.with_database(|database| check_cache(database, &tables, STATE_CACHE_BYTES));
}

#[test]
fn small_tables_use_little_memory() {
    let (_directory, state, applied) = opened();
    let tables = Table::homes().count();
    // Write more than fits in a memtable's inline block, so that each one allocates.
    let numbers = 0..4 * Table::ALL.len() as u64;
    let rows = numbers.map(|number| (row_key(number), Some(row(number))));
    state.write(rows.collect(), &applied).unwrap();
    let expected = tables * ARENA_BYTES..=2 * (tables + 2) * ARENA_BYTES;
    let taken = state.memtable_bytes();
    assert!(expected.contains(&taken), "{taken} bytes are taken");
}

/// Creates FIFOs in place of the next SST files, and returns their read ends. A flush blocks when
/// its FIFO is full, and fails when the reader closes it.
fn block_flushes(directory: &Path) -> Vec<(PathBuf, File)> {
    let number = |file: io::Result<DirEntry>| {
        let name = file.unwrap().file_name();
        let digits = name
            .to_string_lossy()
            .replace(|c: char| !c.is_ascii_digit(), "");
        digits.parse().unwrap_or(0)
    };
    let last: u64 = std::fs::read_dir(directory)
        .unwrap()
        .map(number)
        .max()
        .unwrap();
    let pipe = |number| {
        let path = directory.join(format!("{number:06}.sst"));
        fs::mknodat(fs::CWD, &path, FileType::Fifo, Mode::RWXU, 0).unwrap();
        let flags = OFlags::RDONLY | OFlags::NONBLOCK;
        let end = fs::open(&path, flags, Mode::empty()).unwrap();
        (path, File::from(end))
    };
    (last + 1..last + 100).map(pipe).collect()
}

#[test]
fn blocked_writer_gets_the_error_of_a_failed_flush() {
    let directory = tempfile::tempdir().unwrap();
    let state = StateStore::open(directory.path()).unwrap();
    let mut pipes = block_flushes(&directory.path().join("1"));
    let (result, ended) = mpsc::channel();
    let writer = state.clone();
    thread::spawn(move || {
        let applied = writer.applied().unwrap();
        let failed = writes().find_map(|changes| writer.write(changes, &applied).err());
        result.send(failed).unwrap();
    });
    // Wait until a flush is in progress and the memtables are full.
    let (began, mut is_writing) = (Instant::now(), false);
    while !is_writing || state.memtable_bytes() < STATE_MEMTABLES_BYTES {
        assert!(ended.recv_timeout(Duration::from_millis(10)).is_err());
        assert!(began.elapsed() < Duration::from_secs(60), "{is_writing}");
        let mut byte = [0];
        is_writing |= pipes
            .iter_mut()
            .any(|(_, end)| end.read(&mut byte).is_ok_and(|n| n > 0));
    }
    for (path, _) in &pipes {
        std::fs::remove_file(path).unwrap();
    }
    drop(pipes);
    let failed = ended.recv_timeout(Duration::from_secs(60));
    let failed = failed.expect("the writer still waits").expect("it failed");
    assert!(failed.to_string().contains("roken pipe"), "{failed}");
}

/// Returns the total size of the files in `directory` whose names end with `end`.
fn bytes_of(directory: &Path, end: &str) -> u64 {
    let files = std::fs::read_dir(directory).unwrap().map(Result::unwrap);
    let files = files.filter(|file| file.file_name().to_string_lossy().ends_with(end));
    // A file that is being removed counts as empty.
    files
        .map(|file| file.metadata().map_or(0, |of| of.len()))
        .sum()
}

#[test]
fn write_ahead_log_is_bounded() {
    let directory = tempfile::tempdir().unwrap();
    let log = LogStore::open(directory.path()).unwrap();
    let database = log.database();
    let [entries, meta] = ["entries", "meta"].map(|name| database.cf_handle(name).unwrap());
    let (began, mut most) = (Instant::now(), 0);
    for number in 0..WRITE_AHEAD_BYTES * 5 / 4 / ROW_BYTES as u64 {
        let key = number.to_be_bytes();
        if number % ROWS_PER_WRITE == 0 {
            // A table with too few rows to be flushed pins the whole write-ahead log. Wait for
            // pending flushes, because a backlog would cause that table to be flushed too.
            while each(database, &["entries"], "rocksdb.num-immutable-mem-table") != [0] {
                assert!(began.elapsed() < Duration::from_secs(60), "{number}");
                thread::yield_now();
            }
            database.put_cf(meta, key, b"kept").unwrap();
            most = most.max(bytes_of(directory.path(), ".log"));
        }
        database.put_cf(entries, key, row(number)).unwrap();
    }
    let slack = 2 * LOG_MEMTABLES_BYTES as u64;
    let expected = WRITE_AHEAD_BYTES / 4..=WRITE_AHEAD_BYTES + slack;
    assert!(expected.contains(&most), "{most} bytes of write-ahead log");
}

#[test]
fn rocksdb_info_logs_are_bounded() {
    let directory = tempfile::tempdir().unwrap();
    for _ in 0..3 * INFO_LOGS_KEPT {
        drop(LogStore::open(directory.path()).unwrap());
    }
    let log = LogStore::open(directory.path()).unwrap();
    let meta = log.database().cf_handle("meta").unwrap();
    // Each flush adds one or two kilobytes to the info log.
    for number in 0..1_000_u64 {
        log.database()
            .put_cf(meta, b"key", number.to_be_bytes())
            .unwrap();
        log.database().flush_cf(meta).unwrap();
    }
    let files = std::fs::read_dir(directory.path())
        .unwrap()
        .map(Result::unwrap);
    let info_logs = files.filter(|file| file.file_name().to_string_lossy().starts_with("LOG"));
    let bytes: Vec<_> = info_logs
        .map(|file| file.metadata().unwrap().len())
        .collect();
    assert_eq!(bytes.len(), INFO_LOGS_KEPT);
    let largest = bytes.iter().max().copied().unwrap_or_default();
    let expected = INFO_LOG_BYTES_MAX as u64..=INFO_LOG_BYTES_MAX as u64 + (64 << 10);
    assert!(expected.contains(&largest), "{bytes:?}");
}

/// These options affect no query result, so the test reads them from RocksDB's `OPTIONS` file.
#[test]
fn rocksdb_uses_the_configured_options() {
    let (directory, _state, _applied) = opened();
    let files = std::fs::read_dir(directory.path().join("1")).unwrap();
    let paths = files.map(|file| file.unwrap().path());
    let is_kept = |path: &PathBuf| path.to_string_lossy().contains("/OPTIONS-");
    let kept = std::fs::read_to_string(paths.filter(is_kept).max().unwrap()).unwrap();
    let of = |section: &str, name: &str| -> u64 {
        let (_, lines) = kept.split_once(&format!("\n[{section}]\n")).unwrap();
        let lines = lines.lines().take_while(|line| !line.starts_with('['));
        let mut settings = lines.filter_map(|line| line.trim().split_once('='));
        let (_, value) = settings.find(|(key, _)| *key == name).unwrap();
        value.parse().unwrap()
    };
    assert_eq!(of("DBOptions", "max_open_files"), OPEN_FILES_MAX as u64);
    let manifests = "CFOptions \"manifests\"";
    for (name, expected) in [
        ("max_bytes_for_level_base", FIRST_LEVEL_BYTES),
        ("target_file_size_base", TABLE_FILE_BYTES),
        ("target_file_size_multiplier", FILE_GROWTH as u64),
    ] {
        assert_eq!(of(manifests, name), expected, "{name}");
    }
    let tags = "TableOptions/BlockBasedTable \"tags\"";
    assert_eq!(of(tags, "block_size"), TAGS_BLOCK_BYTES as u64);
    assert_eq!(of(tags, "metadata_block_size"), INDEX_PART_BYTES as u64);
}

#[test]
fn memory_of_the_log_is_bounded() {
    let directory = tempfile::tempdir().unwrap();
    let log = LogStore::open(directory.path()).unwrap();
    let database = log.database();
    let tables = ["entries", "meta", options::UNUSED];
    let entries = database.cf_handle("entries").unwrap();
    let (mut most, mut filling) = (0, 0);
    for number in 0..ROWS {
        database
            .put_cf(entries, number.to_be_bytes(), row(number))
            .unwrap();
        if number % ROWS_PER_WRITE == 0 {
            most = most.max(buffers(database, &tables));
            let active = each(database, &tables, "rocksdb.cur-size-active-mem-table");
            filling = filling.max(active[0]);
        }
    }
    let expected = MEMTABLE_BYTES / 2..=MEMTABLE_BYTES + (1 << 20);
    assert!(expected.contains(&filling), "{filling} bytes of a table");
    let expected = LOG_MEMTABLES_BYTES / 4..=2 * LOG_MEMTABLES_BYTES;
    assert!(expected.contains(&most), "{most} bytes were not written");
    for number in 0..ROWS {
        let key = (number * 7_919 % ROWS).to_be_bytes();
        assert!(database.get_cf(entries, key).unwrap().is_some());
    }
    check_cache(database, &tables, LOG_CACHE_BYTES);
}

/// Returns the number of entries in each batch.
async fn batches(entries: Vec<Entry>) -> Vec<usize> {
    let mut waiting =
        stream::iter(entries).map(|entry| Ok((entry, None)) as std::io::Result<Waiting>);
    let mut sizes = Vec::new();
    while let Some(first) = waiting.next().await {
        sizes.push(batch(first.unwrap(), &mut waiting).unwrap().len());
    }
    sizes
}

#[tokio::test]
async fn a_batch_of_entries_is_bounded() {
    let small = (0..600).map(|index| entry(index, vec![0])).collect();
    let rest = 600 - 2 * BATCH_ENTRIES_MAX;
    assert_eq!(
        batches(small).await,
        [BATCH_ENTRIES_MAX, BATCH_ENTRIES_MAX, rest]
    );
    // The second entry of each batch reaches the limit.
    let large = (0..5)
        .map(|index| entry(index, vec![0; BATCH_BYTES_MAX / 2]))
        .collect();
    assert_eq!(batches(large).await, [2, 2, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_for_replication_is_bounded() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(directory.path()).unwrap();
    // Two fit, and a third does not.
    let entries = (0..5).map(|index| entry(index, vec![0; ENTRIES_READ_BYTES_MAX / 5 * 2]));
    log.append(entries.collect::<Vec<_>>(), IOFlushed::noop())
        .await
        .unwrap();
    assert_eq!(log.limited_get_log_entries(0, 5).await.unwrap().len(), 2);
    assert_eq!(log.try_get_log_entries(0..5).await.unwrap().len(), 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_that_wait_for_the_flusher_are_bounded() {
    let directory = tempfile::tempdir().unwrap();
    let log = LogStore::open(directory.path()).unwrap();
    assert_eq!(log.flushes_waiting_max(), FLUSHES_WAITING_MAX);
}

/// A scan stops at the end of its prefix or at its upper bound, however many tombstones follow.
#[test]
fn scan_skips_no_tombstones_beyond_its_range() {
    let (_directory, state, applied) = opened();
    let key = |number: u64| [b"b".as_slice(), &number.to_be_bytes()].concat();
    for row in [Some(b"x".to_vec()), None] {
        for number in 0..5_000 {
            let changes = Changes::from([((Table::Requests, key(number)), row.clone())]);
            state.write(changes, &applied).unwrap();
        }
    }
    let passed = counted(PerfMetric::InternalDeleteSkippedCount, || {
        let found = state.view(|view| view.scan(Table::Requests, b"a", b"", 16));
        assert_eq!(found.unwrap().len(), 0);
        let found = state.view(|view| view.scan_to(Table::Requests, b"a", b"b", 16));
        assert_eq!(found.unwrap().len(), 0);
    });
    assert_eq!(passed, 0);
}
