//! Runs openraft's storage test suite on our stores, and provides helpers for the other store
//! tests.

use std::sync::Arc;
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
use crate::metadata::transaction::Changes;
use crate::metadata::view::Memory;
use crate::metadata::{Table, View, keys};

mod bounds;
mod families;
mod filters;
mod torn;

/// Opens an empty state and returns it with its log position.
fn opened() -> (TempDir, StateStore, Applied) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let state = StateStore::open(folder.path()).expect("the state opens");
    let applied = state.applied().expect("it has a position");
    (folder, state, applied)
}

#[tokio::test]
async fn a_vote_that_is_kept_is_said_in_the_identity() {
    let folder = tempfile::tempdir().unwrap();
    let identity = Arc::new(Identity::open(folder.path()).unwrap());
    let log = LogStore::open(&folder.path().join("log")).unwrap();
    let mut log = log.with_votes_said_in(Arc::clone(&identity));
    assert!(!identity.has_begun());
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    assert!(identity.has_begun());
    drop((log, identity));
    assert!(Identity::open(folder.path()).unwrap().has_begun());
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
        payload: EntryPayload::Normal(Proposal(command)),
    }
}

/// This version would apply them with the meaning of the lower level.
#[tokio::test]
async fn entries_of_a_higher_feature_level_are_not_applied() {
    let folder = tempfile::tempdir().unwrap();
    let mut machine = StateMachine::open(folder.path()).unwrap();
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
async fn no_snapshot_is_made_while_one_is_sent_unless_room_is_short() {
    let folder = tempfile::tempdir().unwrap();
    let mut machine = StateMachine::open(folder.path()).unwrap();
    let transfers = Arc::new(Transfers::default());
    machine.heed(Arc::clone(&transfers));
    let transfer = transfers.begin().await;
    assert!(machine.try_create_snapshot_builder(false).await.is_none());
    transfers.set_room_short(true);
    assert!(machine.try_create_snapshot_builder(false).await.is_some());
    transfers.wait().await;
    transfers.set_room_short(false);
    drop(transfer);
    assert!(machine.try_create_snapshot_builder(false).await.is_some());
}

/// A node that applied the entries after a gap would diverge permanently.
#[tokio::test]
async fn a_log_with_a_hole_is_not_read() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(folder.path()).unwrap();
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
fn what_has_left_a_queue_is_not_passed_over_again() {
    const ROWS: u64 = 2_000;
    let (_folder, state, applied) = opened();
    let write = |row: Option<Vec<u8>>| {
        let at = |number: u64| (Table::Candidates, number.to_be_bytes().to_vec());
        let rows = (0..ROWS).map(|number| (at(number), row.clone()));
        state.write(rows.collect(), &applied).unwrap();
        state.write_out().unwrap();
    };
    write(Some(Vec::new()));
    write(None);
    let passed_over = || {
        counted(PerfMetric::InternalDeleteSkippedCount, || {
            let look = |view: &dyn View| view.scan(Table::Candidates, &[], &[], 1).unwrap();
            assert_eq!(state.view(look), []);
        })
    };
    let deadline = Instant::now() + Duration::from_secs(20);
    while passed_over() > 0 {
        assert!(Instant::now() < deadline, "their marks stay");
        thread::yield_now();
    }
}

/// Tags and manifest bodies share a column family.
#[test]
fn neighbours_in_a_column_family_are_told_apart() {
    let (_folder, state, applied) = opened();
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

/// Snapshots are taken while entries are being applied.
#[test]
fn copy_of_a_changing_state_is_of_one_position() {
    let (_folder, state, (_, membership)) = opened();
    let tables = [Table::Repositories, Table::Unheld];
    let write = |index: u64| {
        let log_id = decode_log_id(&raft::LogId { term: 1, index });
        let row = index.to_be_bytes().repeat(100);
        let rows = tables.map(|table| ((table, vec![0]), Some(row.clone())));
        let applied = (Some(log_id), membership.clone());
        state.write(rows.into(), &applied).unwrap();
    };
    let check = || {
        let copies = tempfile::tempdir().unwrap();
        let mut former = 0;
        for number in 0..20 {
            let copy = copies.path().join(number.to_string());
            let (position, _) = state.checkpoint(&copy).unwrap();
            let index = position.map_or(0, |log_id| log_id.index);
            let (_folder, installed, _) = opened();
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
        let folder = tempfile::tempdir().expect("a temporary folder");
        let log = LogStore::open(&folder.path().join("log")).expect("the log opens");
        let machine = StateMachine::open(folder.path()).expect("the state opens");
        Ok((folder, log, machine))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn openraft_suite_passes() {
    Suite::test_all(Builder)
        .await
        .expect("every case of the suite passes");
}
