//! The reads that reach the database for each image of a push, a large deletion and its restore.

use std::cell::{Cell, RefCell};

use roadstead_proto::digest::Algorithm;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{self as rpc, Command};

use crate::limits::MEMO_BYTES_MAX;
use crate::metadata::state::view::{Memory, Row};
use crate::metadata::{FEATURE_LEVEL, Fault, Table, Transaction, View, apply};
use crate::store::memo::Memo;
use crate::store::row_cache::RowCache;
use crate::trash::{self, Cursor, Selection};

const IMAGES: usize = 1_000;

struct Counted {
    state: Memory,
    rows: RefCell<RowCache>,
    gets: Cell<usize>,
    seeks: Cell<usize>,
}

impl View for Counted {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.gets.update(|count| count + 1);
        self.state.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        self.seeks.update(|count| count + 1);
        self.state.scan(table, prefix, from, limit)
    }
}

impl Counted {
    fn apply(&mut self, action: Action) -> Outcome {
        let command = Command {
            now_ms: 1,
            action: Some(action),
            ..Command::default()
        };
        let mut rows = self.rows.borrow_mut();
        let memo = Memo::new(&*self, &mut rows);
        let mut transaction = Transaction::new(&memo);
        let outcome = apply(&mut transaction, &command).unwrap().outcome.unwrap();
        assert!(!matches!(outcome, Outcome::Refusal(_)), "{outcome:?}");
        let changes = transaction.into_changes();
        rows.update(changes.clone());
        self.state.write(changes);
        outcome
    }

    /// Returns the gets and the seeks for each image since the last call, rounded down.
    fn take(&self) -> [usize; 2] {
        [&self.gets, &self.seeks].map(|count| count.take() / IMAGES)
    }
}

#[test]
fn pushing_deleting_and_restoring_an_image_takes_few_reads() {
    let mut machine = Counted {
        state: Memory::default(),
        rows: RefCell::new(RowCache::new(MEMO_BYTES_MAX)),
        gets: Cell::default(),
        seeks: Cell::default(),
    };
    machine.apply(Action::FoundCluster(rpc::FoundCluster {
        cluster_id: "c".into(),
        grace_ms: 1_000_000,
        feature_level: FEATURE_LEVEL,
    }));
    let digest = |number: usize| Algorithm::Sha256.digest(&number.to_be_bytes()).to_string();
    let layer = |number| rpc::Content {
        digest: digest(IMAGES + number),
        ..rpc::Content::default()
    };
    for number in 0..IMAGES {
        machine.apply(Action::PutManifest(rpc::PutManifest {
            repository: "a".into(),
            digest: digest(number),
            contents: (0..2).map(layer).collect(),
            tags: vec![format!("v{number}")],
            ..rpc::PutManifest::default()
        }));
    }
    let push = machine.take();

    let mut outcome = machine.apply(Action::DeleteRepository(rpc::DeleteRepository {
        repository: "a".into(),
        purge: false,
    }));
    while matches!(outcome, Outcome::Deletion(it) if !it.is_finished) {
        outcome = machine.apply(Action::ContinueDeletion(rpc::ContinueDeletion {
            repository: "a".into(),
            digest: String::new(),
        }));
    }
    let deletion = machine.take();

    let selection = Selection::of_repository(&machine.state, "a").unwrap();
    let (mut next, mut tags) = (Some(Cursor::default()), 0);
    while let Some(cursor) = next {
        let page;
        (page, next) = trash::next_items(&machine.state, &selection, &cursor).unwrap();
        for items in page.chunks(64) {
            let outcome = machine.apply(Action::RestoreTrash(rpc::RestoreTrash {
                repository: "a".into(),
                items: items.iter().map(|it| it.1.clone()).collect(),
            }));
            if let Outcome::TrashChanged(changed) = outcome {
                tags += changed.tags;
            }
        }
    }
    assert_eq!(tags, IMAGES as u64);
    assert_eq!([push, deletion, machine.take()], [[4, 0], [9, 3], [5, 0]]);
}

/// Returns the number of read system calls that this thread has made.
fn system_reads() -> usize {
    let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
    let reads = counters.lines().find_map(|it| it.strip_prefix("syscr: "));
    reads.unwrap().parse().unwrap()
}

#[test]
fn a_long_scan_reads_many_blocks_with_each_system_call() {
    let (_directory, state, applied) = super::opened();
    let hash = |number: usize| Algorithm::Sha256.digest(&number.to_be_bytes()).to_string();
    // Each row fills a block.
    let row = |number| String::from_iter((0..64).map(|part| hash(number * 64 + part)));
    let rows = (0..512).map(|it| ((Table::Counters, hash(it).into()), Some(row(it).into())));
    state.write(rows.collect(), &applied).unwrap();
    state.flush_memtables().unwrap();
    let before = system_reads();
    let rows = state.view(|view| view.scan(Table::Counters, b"sha256:", &[], 512));
    assert_eq!(rows.unwrap().len(), 512);
    assert!(system_reads() - before < 128);
}
