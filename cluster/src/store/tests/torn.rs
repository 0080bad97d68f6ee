//! Write-ahead logs after a power failure: holes in unsynced data, and damage elsewhere.

use std::path::{Path, PathBuf};
use std::{fs, io};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{RaftLogReader, StoredMembership};
use roadstead_proto::rpc::raft;
use tempfile::TempDir;

use super::super::log::LogStore;
use super::super::state::StateStore;
use super::super::torn;
use super::{entry, opened};
use crate::consensus::{Membership, Vote, decode_log_id};
use crate::metadata::Table;

const PAGE: usize = 4 << 10;
const SYNCED: u64 = 20;
const ENTRIES: u64 = 40;

/// A copy of a database's files, taken while it is open.
struct Copied {
    files: Vec<(PathBuf, Vec<u8>)>,
    wal: usize,
}

impl Copied {
    fn of(directory: &Path) -> Self {
        let paths = fs::read_dir(directory)
            .unwrap()
            .map(|file| file.unwrap().path());
        let files = paths.map(|path| (path.file_name().unwrap().into(), fs::read(path).unwrap()));
        let mut files: Vec<(PathBuf, Vec<u8>)> = files.collect();
        // The tests modify the oldest write-ahead log.
        files.sort();
        let is_wal =
            |(name, _): &(PathBuf, Vec<u8>)| name.extension().is_some_and(|end| end == "log");
        let wal = files
            .iter()
            .position(is_wal)
            .expect("there is a write-ahead log");
        Self { files, wal }
    }

    fn length(&self) -> usize {
        self.files[self.wal].1.len()
    }

    /// Writes the files to a new directory, with `change` applied to the write-ahead log.
    fn with(&self, change: impl FnOnce(&mut Vec<u8>)) -> (TempDir, PathBuf) {
        let directory = tempfile::tempdir().unwrap();
        for (name, bytes) in &self.files {
            fs::write(directory.path().join(name), bytes).unwrap();
        }
        let wal = directory.path().join(&self.files[self.wal].0);
        let mut bytes = self.files[self.wal].1.clone();
        change(&mut bytes);
        fs::write(&wal, bytes).unwrap();
        (directory, wal)
    }
}

/// Returns two copies of a log that was never flushed to SST files: one with the half that counts
/// as synced, and one with all entries. The manifests consist of `byte`, and range from less than a
/// sector to more than a block.
async fn written(byte: u8) -> (Copied, Copied) {
    let directory = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(directory.path()).unwrap();
    let mut append = async |numbers: std::ops::Range<u64>| {
        for number in numbers {
            let entry = entry(number, vec![byte; (number as usize % 7).pow(6)]);
            log.append([entry], IOFlushed::noop()).await.unwrap();
        }
        Copied::of(directory.path())
    };
    (append(0..SYNCED).await, append(SYNCED..ENTRIES).await)
}

/// Returns the indexes of the entries in the log in `directory`.
async fn entries(directory: &Path) -> io::Result<Vec<u64>> {
    let mut log = LogStore::open(directory)?;
    let found = log.try_get_log_entries(..).await?;
    Ok(found.iter().map(|entry| entry.log_id.index).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn log_is_truncated_at_the_first_hole_in_unsynced_data() {
    let (synced, written) = written(1).await;
    let (from, to) = (synced.length(), written.length());
    let pages = from / PAGE..=to / PAGE;
    assert!(pages.clone().count() > 20, "{from}..{to}");
    let mut kept = Vec::new();
    for page in pages {
        for lost in [1, 9] {
            let hole = (page * PAGE).max(from)..((page + lost) * PAGE).min(to);
            let (directory, wal) = written.with(|wal| wal[hole].fill(0));
            // RocksDB had started the next write-ahead log, but none or too little of it reached
            // the disk.
            let begun = [&[0; PAGE][..], &written.files[written.wal].1[..20]];
            if let Some(begun) = begun.get(page % 3) {
                fs::write(wal.with_file_name("999999.log"), begun).unwrap();
            }
            let found = entries(directory.path()).await.expect("the log opens");
            let expected: Vec<u64> = (0..found.len() as u64).collect();
            assert_eq!(found, expected, "there is no hole, with page {page} lost");
            assert!(found.len() as u64 >= SYNCED, "what was synced is there");
            kept.push(found.len() as u64);
        }
    }
    assert_eq!(kept.first(), Some(&SYNCED));
    assert!(kept.is_sorted(), "{kept:?}");
}

async fn append(log: &mut LogStore, numbers: std::ops::Range<u64>) {
    for number in numbers {
        let entry = entry(number, vec![1; 100]);
        log.append([entry], IOFlushed::noop()).await.unwrap();
    }
}

/// Makes RocksDB switch to a new write-ahead log while it still needs the previous one for the
/// entries.
async fn switch_write_ahead_log(log: &mut LogStore) {
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    let meta = log.database().cf_handle("meta").unwrap();
    log.database().flush_cf(meta).unwrap();
}

/// RocksDB replays its write-ahead logs in order and does not detect a gap between them.
#[tokio::test(flavor = "multi_thread")]
async fn log_is_truncated_at_a_gap_between_write_ahead_logs() {
    for purged in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(directory.path()).unwrap();
        append(&mut log, 0..3).await;
        if purged {
            // The gap then begins directly after the purge marker.
            log.purge(entry(2, Vec::new()).log_id).await.unwrap();
        }
        let earlier = Copied::of(directory.path());
        append(&mut log, 3..6).await;
        switch_write_ahead_log(&mut log).await;
        append(&mut log, 6..9).await;
        let written = Copied::of(directory.path());
        let first = if purged { 3 } else { 0 };
        let (whole, _) = written.with(|_wal| {});
        let expected: Vec<u64> = (first..9).collect();
        assert_eq!(entries(whole.path()).await.unwrap(), expected);
        let (holed, _) = written.with(|wal| wal.truncate(earlier.length()));
        let expected: Vec<u64> = (first..3).collect();
        assert_eq!(entries(holed.path()).await.unwrap(), expected);
    }
}

/// Purges are not synced, so one may be lost while the next survives. The entries that reappear
/// must not count as a gap.
#[tokio::test(flavor = "multi_thread")]
async fn lost_purge_loses_no_entries() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(directory.path()).unwrap();
    append(&mut log, 0..9).await;
    let earlier = Copied::of(directory.path());
    log.purge(entry(3, Vec::new()).log_id).await.unwrap();
    switch_write_ahead_log(&mut log).await;
    log.purge(entry(5, Vec::new()).log_id).await.unwrap();
    let written = Copied::of(directory.path());
    let (holed, _) = written.with(|wal| wal.truncate(earlier.length()));
    assert_eq!(entries(holed.path()).await.unwrap(), [6, 7, 8]);
}

/// The disk may have lost synced data, so the truncated part is kept for inspection.
#[tokio::test(flavor = "multi_thread")]
async fn truncated_data_is_saved() {
    let (_, written) = written(1).await;
    let (directory, wal) = written.with(|wal| wal[2 * PAGE..3 * PAGE].fill(0));
    let before = fs::read(&wal).unwrap();
    torn::repair(directory.path()).unwrap();
    let (log, rest) = (fs::read(&wal), fs::read(directory.path().join("torn")));
    assert!(log.as_ref().is_ok_and(|log| log.len() < 2 * PAGE));
    assert_eq!([log.unwrap(), rest.unwrap()].concat(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn manifest_file_with_a_torn_tail_is_repaired() {
    let (_, written) = written(1).await;
    let (directory, wal) = written.with(|_wal| {});
    let current = fs::read_to_string(directory.path().join("CURRENT")).unwrap();
    let list = wal.with_file_name(current.trim());
    // A partly written record: its header reached the disk, but the next page did not.
    let mut bytes = fs::read(&list).unwrap();
    bytes.extend([1, 2, 3, 4, 200, 1, 1]);
    bytes.resize(bytes.len() + 2 * PAGE, 0);
    fs::write(&list, bytes).unwrap();
    let found = entries(directory.path()).await.expect("the log opens");
    assert_eq!(found.len() as u64, ENTRIES);
}

#[tokio::test(flavor = "multi_thread")]
async fn written_zeros_are_not_holes() {
    let (_, written) = written(0).await;
    let (directory, _) = written.with(|_wal| {});
    let found = entries(directory.path()).await.expect("the log opens");
    assert_eq!(found.len() as u64, ENTRIES);
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_log_is_rejected_and_left_unchanged() {
    let (synced, written) = written(1).await;
    let middle = synced.length() / 2;
    let (directory, wal) = written.with(|wal| wal[middle] ^= 1);
    let before = fs::read(&wal).unwrap();
    let error = entries(directory.path())
        .await
        .expect_err("an entry is damaged");
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    assert_eq!(fs::read(&wal).unwrap(), before);
}

/// The state is not synced, so it may lose the end of one write-ahead log and keep the next.
#[test]
fn state_with_a_gap_between_write_ahead_logs_is_rebuilt() {
    let (directory, state, _) = opened();
    let write = |index: u64| {
        let row = ((Table::ALL[0], vec![index as u8]), Some(vec![1]));
        let other = ((Table::ALL[1], vec![index as u8]), Some(vec![1; 2 * PAGE]));
        let log_id = decode_log_id(&raft::LogId { term: 1, index });
        let membership = StoredMembership::new(None, Membership::default());
        let changes = [row, other].into_iter().collect();
        state.write(changes, &(Some(log_id), membership)).unwrap();
    };
    let copied = || Copied::of(&directory.path().join("1"));
    write(1);
    let earlier = copied();
    write(2);
    // RocksDB switches to a new write-ahead log, and still needs the first for the other tables.
    state.with_database(|database| {
        let other = database.cf_handle(Table::ALL[1].name()).unwrap();
        database.flush_cf(other).unwrap();
    });
    write(3);
    let written = copied();

    // Returns the state's applied index, and how many of the three rows it has.
    let open = |change: &dyn Fn(&mut Vec<u8>)| {
        let (files, _) = written.with(change);
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("current"), "1\n").unwrap();
        fs::rename(files.path(), root.path().join("1")).unwrap();
        // The same power failure interrupted a snapshot installation.
        let leftover = root.path().join("2");
        fs::create_dir(&leftover).unwrap();
        fs::write(leftover.join("CURRENT"), "MANIFEST-000005\n").unwrap();
        let state = StateStore::open(root.path()).unwrap();
        let applied = state.applied().unwrap().0.map(|log_id| log_id.index);
        let rows = state.latest(|view| view.scan(Table::ALL[0], &[], &[], 10));
        (applied, rows.unwrap().len())
    };
    assert_eq!(open(&|_log| {}), (Some(3), 3));
    assert_eq!(open(&|log| log.truncate(earlier.length())), (None, 0));
    assert_eq!(open(&|log| log.clear()), (None, 0));
}
