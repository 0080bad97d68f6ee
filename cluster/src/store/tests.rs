//! Runs openraft's storage test suite on our stores, and provides helpers for the other store
//! tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use futures::stream;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{EntryPayload, RaftLogReader, StorageError};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{Command, FoundCluster, PutManifest, RaiseFeatureLevel};
use roadstead_proto::rpc::raft;
use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
use tempfile::TempDir;

use super::log::LogStore;
use super::machine::StateMachine;
use super::state::StateStore;
use super::transfers::Transfers;
use crate::consensus::{Applied, Entry, Proposal, TypeConfig, Vote, decode_log_id};
use crate::identity::Identity;
use crate::metadata::state::keys;
use crate::metadata::state::transaction::Changes;
use crate::metadata::state::view::Memory;
use crate::metadata::{Table, View};

mod bounds;
mod damage;
mod families;
mod filters;
mod reads;
mod torn;

/// Opens an empty state and returns it with its log position.
fn opened() -> (TempDir, StateStore, Applied) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let state = StateStore::open(directory.path()).expect("the state opens");
    let applied = state.applied().expect("it has a position");
    (directory, state, applied)
}

#[tokio::test]
async fn saving_a_vote_is_recorded_in_the_identity() {
    let directory = tempfile::tempdir().unwrap();
    let identity = Arc::new(Identity::open(directory.path()).unwrap());
    let log = LogStore::open(&directory.path().join("log")).unwrap();
    let mut log = log.with_identity(Arc::clone(&identity));
    assert!(!identity.has_voted());
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    assert!(identity.has_voted());
    drop((log, identity));
    assert!(Identity::open(directory.path()).unwrap().has_voted());
}

/// Returns a RocksDB performance counter for `work`, which must run on this thread.
fn counted(metric: PerfMetric, work: impl FnOnce()) -> u64 {
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut context = PerfContext::default();
    context.reset();
    work();
    let count = context.metric(metric);
    set_perf_stats(PerfStatsLevel::Disable);
    count
}

/// An entry that puts a manifest.
fn entry(index: u64, body: Vec<u8>) -> Entry {
    let put = PutManifest {
        body: body.into(),
        ..PutManifest::default()
    };
    entry_of(index, Action::PutManifest(put))
}

fn entry_of(index: u64, action: Action) -> Entry {
    let command = Command {
        action: Some(action),
        ..Command::default()
    };
    Entry {
        log_id: decode_log_id(&raft::LogId { term: 1, index }),
        payload: EntryPayload::Normal(Proposal(command.into())),
    }
}

/// This version would apply them with the meaning of the lower level.
#[tokio::test]
async fn entries_of_a_higher_feature_level_are_not_applied() {
    let directory = tempfile::tempdir().unwrap();
    let mut machine = StateMachine::open(directory.path()).unwrap();
    machine.set_feature_level_max(1).unwrap();
    let found = FoundCluster {
        feature_level: 1,
        ..FoundCluster::default()
    };
    let entries = [
        entry_of(0, Action::FoundCluster(found)),
        entry_of(1, Action::RaiseFeatureLevel(RaiseFeatureLevel { level: 2 })),
    ];
    for (entry, is_applied) in entries.into_iter().zip([true, false]) {
        let entries = stream::iter([Ok((entry, None))]);
        assert_eq!(machine.apply(entries).await.is_ok(), is_applied);
    }
    let (applied, _) = machine.state().applied().unwrap();
    assert_eq!(applied.map(|log_id| log_id.index), Some(0));
}

/// The receiver may stall for a long time, while the log keeps growing.
#[tokio::test]
async fn transfers_defer_snapshots_unless_disk_space_is_low() {
    let directory = tempfile::tempdir().unwrap();
    let mut machine = StateMachine::open(directory.path()).unwrap();
    let transfers = Arc::new(Transfers::default());
    machine.set_transfers(Arc::clone(&transfers));
    let transfer = transfers.begin().await;
    assert!(machine.try_create_snapshot_builder(false).await.is_none());
    transfers.set_space_low(true);
    assert!(machine.try_create_snapshot_builder(false).await.is_some());
    transfers.wait().await;
    transfers.set_space_low(false);
    drop(transfer);
    assert!(machine.try_create_snapshot_builder(false).await.is_some());
}

/// A node that applied the entries after a gap would diverge permanently.
#[tokio::test]
async fn a_log_with_a_hole_is_not_read() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(directory.path()).unwrap();
    let entries = [0, 1, 3].map(|index| entry(index, Vec::new()));
    log.append(entries, IOFlushed::noop()).await.unwrap();
    assert_eq!(log.try_get_log_entries(0..2).await.unwrap().len(), 2);
    assert!(log.try_get_log_entries(2..4).await.is_err());
    assert!(log.try_get_log_entries(0..4).await.is_err());
    log.purge(decode_log_id(&raft::LogId { term: 1, index: 1 }))
        .await
        .unwrap();
    assert!(log.try_get_log_entries(0..4).await.is_err());
}

/// A scan of a queue must not skip over the tombstones of all former rows.
#[test]
fn tombstones_in_a_queue_table_are_compacted() {
    const ROWS: u64 = 2_000;
    let (_directory, state, applied) = opened();
    let write = |row: Option<Vec<u8>>| {
        let at = |number: u64| (Table::Candidates, number.to_be_bytes().to_vec());
        let rows = (0..ROWS).map(|number| (at(number), row.clone()));
        state.write(rows.collect(), &applied).unwrap();
        state.flush_memtables().unwrap();
    };
    write(Some(Vec::new()));
    write(None);
    let skipped = || {
        counted(PerfMetric::InternalDeleteSkippedCount, || {
            let query = |view: &dyn View| view.scan(Table::Candidates, &[], &[], 1).unwrap();
            assert_eq!(state.view(query), []);
        })
    };
    let deadline = Instant::now() + Duration::from_secs(20);
    while skipped() > 0 {
        assert!(Instant::now() < deadline, "their marks stay");
        thread::yield_now();
    }
}

/// Tags and manifest bodies share a column family.
#[test]
fn tables_that_share_a_column_family_are_isolated() {
    let (_directory, state, applied) = opened();
    let repositories = ["a", "a-b", "a/b", "a0"];
    let rows = repositories.iter().flat_map(|name| {
        let tags = ["latest", "sha256", "v1"].map(|tag| keys::tag(name, tag));
        let tags = tags.map(|key| (key.table(), key.bytes().to_vec()));
        let bodies = ["sha256:a", "sha512:b"].map(|digest| keys::manifest_body(name, digest));
        let bodies = bodies.map(|key| (key.table(), key.bytes().to_vec()));
        tags.into_iter().chain(bodies)
    });
    let changes: Changes = rows.map(|at| (at.clone(), Some(at.1))).collect();
    let mut expected = Memory::default();
    expected.write(changes.clone());
    state.write(changes, &applied).unwrap();
    let fronts = repositories.map(|name| keys::tags(name).bytes().to_vec());
    for front in fronts.into_iter().chain([Vec::new()]) {
        for limit in [1, 2, 3, usize::MAX] {
            for table in [Table::Tags, Table::ManifestBodies] {
                let scan = |view: &dyn View| view.scan(table, &front, b"", limit).unwrap();
                assert_eq!(state.view(scan), scan(&expected), "{table:?} {front:?}");
            }
        }
    }
}

/// A stale row in `apply` would make the replicas diverge.
#[test]
fn the_writer_sees_every_write_and_every_installed_snapshot() {
    let (_directory, state, applied) = opened();
    let copies = tempfile::tempdir().unwrap();
    let read = |table| state.latest(|view| view.get(table, b"k")).unwrap();
    let rows = [Some(vec![1]), None, Some(vec![2; 4 << 20]), Some(vec![3])];
    assert_eq!(read(Table::Blobs), None);
    for (number, row) in rows.iter().enumerate() {
        let change = ((Table::Blobs, b"k".to_vec()), row.clone());
        state.write([change].into(), &applied).unwrap();
        assert!(read(Table::Blobs) == *row, "write {number}");
        assert_eq!(read(Table::Links), None);
        state
            .checkpoint(&copies.path().join(number.to_string()))
            .unwrap();
    }
    for (number, row) in rows.iter().enumerate() {
        state
            .install(&copies.path().join(number.to_string()))
            .unwrap();
        assert!(read(Table::Blobs) == *row, "snapshot {number}");
    }
}

/// Snapshots are taken while entries are being applied.
#[test]
fn checkpoint_is_consistent_during_concurrent_writes() {
    let (_directory, state, (_, membership)) = opened();
    let tables = [Table::Repositories, Table::Unheld];
    let written = AtomicU64::new(0);
    let write = |index: u64| {
        let log_id = decode_log_id(&raft::LogId { term: 1, index });
        let row = index.to_be_bytes().repeat(100);
        let rows = tables.map(|table| ((table, vec![0]), Some(row.clone())));
        let applied = (Some(log_id), membership.clone());
        state.write(rows.into(), &applied).unwrap();
        written.store(index, Ordering::Release);
    };
    let check = || {
        let copies = tempfile::tempdir().unwrap();
        let mut former = 0;
        for number in 0..20 {
            // On a busy machine, the writer may not have run since the last checkpoint.
            let deadline = Instant::now() + Duration::from_secs(60);
            while written.load(Ordering::Acquire) <= former && Instant::now() < deadline {
                thread::yield_now();
            }
            let copy = copies.path().join(number.to_string());
            let (position, _) = state.checkpoint(&copy).unwrap();
            let index = position.map_or(0, |log_id| log_id.index);
            let (_directory, installed, _) = opened();
            installed.install(&copy).unwrap();
            for table in tables {
                let row = installed.view(|view| view.get(table, &[0])).unwrap();
                let expected = (index > 0).then(|| index.to_be_bytes().repeat(100));
                assert!(row == expected, "{table:?} at {index}");
            }
            assert!(index > former, "nothing was written meanwhile");
            former = index;
        }
    };
    thread::scope(|scope| {
        let checking = scope.spawn(check);
        (1..)
            .take_while(|_| !checking.is_finished())
            .for_each(write);
    });
}

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let log = LogStore::open(&directory.path().join("log")).expect("the log opens");
        let machine = StateMachine::open(directory.path()).expect("the state opens");
        Ok((directory, log, machine))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn openraft_suite_passes() {
    Suite::test_all(Builder)
        .await
        .expect("every case of the suite passes");
}
