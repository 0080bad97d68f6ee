//! Tables that are searched by key prefix: their Bloom filters save reads and never hide a row.

use proptest::collection::vec;
use proptest::prelude::{
    ProptestConfig, Strategy, TestCaseError, any, prop_assert_eq, prop_oneof, proptest,
};
use proptest::strategy::Just;
use proptest::test_runner::RngSeed;
use roadstead_proto::digest::Algorithm;
use rocksdb::perf::PerfMetric;

use super::super::state::StateStore;
use super::{counted, opened};
use crate::metadata::state::keys::FilterPrefix;
use crate::metadata::state::transaction::Changes;
use crate::metadata::state::view::{Memory, Row};
use crate::metadata::{Table, View};

/// The number of prefixes that are searched. Only the lower half has rows.
const FRONTS: usize = 60;

/// A change to the same row in each of these tables: the prefix number, the key suffix, and the
/// value, or `None` for a deletion.
type Change = (usize, u8, Option<u8>);

/// An operation on the store. Together they leave rows in memtables, flushed files and compacted
/// files.
#[derive(Debug, Clone)]
enum Step {
    Write(Vec<Change>),
    Flush,
    Merge,
}

fn step() -> impl Strategy<Value = Step> {
    let value = proptest::option::weighted(0.7, any::<u8>());
    let change = (0..FRONTS / 2, 0..5_u8, value);
    prop_oneof![
        4 => vec(change, 1..100).prop_map(Step::Write),
        2 => Just(Step::Flush),
        1 => Just(Step::Merge),
    ]
}

fn sought() -> impl Iterator<Item = (Table, FilterPrefix)> {
    let tables = Table::ALL.into_iter();
    tables.filter_map(|table| table.filter_prefix().map(|front| (table, front)))
}

/// Returns a key prefix. Without the separator, some would be prefixes of others.
fn front_of(front: FilterPrefix, number: usize) -> Vec<u8> {
    let digest = |number: usize| Algorithm::Sha256.digest(&number.to_be_bytes());
    let text = match front {
        FilterPrefix::One => format!("{}\0", digest(number)),
        FilterPrefix::Two => format!("{}\0{}\0", "r".repeat(1 + number % 3), digest(number / 3)),
    };
    text.into_bytes()
}

fn key(front: FilterPrefix, number: usize, suffix: u8) -> Vec<u8> {
    [front_of(front, number).as_slice(), &[b'k', suffix]].concat()
}

fn changes(of: &[Change]) -> Changes {
    let rows = of.iter().flat_map(|(number, suffix, value)| {
        let row = value.map(|value| vec![value]);
        sought().map(move |(table, front)| ((table, key(front, *number, *suffix)), row.clone()))
    });
    rows.collect()
}

fn merge(state: &StateStore) {
    state.with_database(|database| {
        for (table, _) in sought() {
            let family = database.cf_handle(table.name()).expect("the table");
            database.compact_range_cf(family, None::<&[u8]>, None::<&[u8]>);
        }
    });
}

fn scan(view: &dyn View, table: Table, prefix: &[u8], from: &[u8], limit: usize) -> Vec<Row> {
    view.scan(table, prefix, from, limit).expect("it is read")
}

/// Checks that both views return the same rows for every kind of query.
fn check(view: &dyn View, expected: &Memory) -> Result<(), TestCaseError> {
    for (table, front) in sought() {
        for number in 0..FRONTS {
            let prefix = front_of(front, number);
            let inside = key(front, number, 2);
            for key in [&inside, &prefix] {
                let row = view.get(table, key).expect("it is read");
                prop_assert_eq!(row, expected.get(table, key).expect("it is read"));
            }
            let shorter = &prefix[..prefix.len() - 1];
            let first = &prefix[..2];
            for prefix in [prefix.as_slice(), shorter, first, inside.as_slice(), &[]] {
                for from in [[].as_slice(), inside.as_slice()] {
                    for limit in [1, 3, usize::MAX] {
                        let rows = scan(view, table, prefix, from, limit);
                        let expected = scan(expected, table, prefix, from, limit);
                        prop_assert_eq!(rows, expected, "{:?} {:?}", table, prefix);
                    }
                }
            }
        }
    }
    Ok(())
}

fn configuration() -> ProptestConfig {
    ProptestConfig {
        // Each case opens all tables, which is slow.
        cases: 16,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(configuration())]

    #[test]
    fn filters_never_hide_a_row(steps in vec(step(), 1..20)) {
        let (directory, state, applied) = opened();
        let mut memory = Memory::default();
        for step in steps {
            match step {
                Step::Write(rows) => {
                    state.write(changes(&rows), &applied).unwrap();
                    memory.write(changes(&rows));
                }
                Step::Flush => state.flush_memtables().unwrap(),
                Step::Merge => merge(&state),
            }
        }
        state.view(|view| check(view, &memory))?;
        state.latest(|view| check(view, &memory))?;
        let before = state.hash().unwrap();
        drop(state);
        let reopened = StateStore::open(directory.path()).unwrap();
        prop_assert_eq!(reopened.hash().unwrap(), before);
        reopened.view(|view| check(view, &memory))?;
    }
}

#[test]
fn seeking_an_absent_prefix_reads_no_rows() {
    const FRONTS: usize = 20_000;
    const SOUGHT: usize = 1_000;
    const SUFFIXES: u8 = 3;
    let (_directory, state, applied) = opened();
    // Create filters with many partitions, and prefixes whose rows span a partition boundary.
    for suffix in 0..SUFFIXES {
        let rows = (0..FRONTS).map(|number| {
            let key = key(FilterPrefix::One, number, suffix);
            ((Table::LinkedIn, key), Some(Vec::new()))
        });
        state.write(rows.collect(), &applied).unwrap();
    }
    merge(&state);
    let rejected = |first: usize, rows: u8| {
        counted(PerfMetric::BloomSstMissCount, || {
            state.view(|view| {
                for number in first..first + SOUGHT {
                    let prefix = front_of(FilterPrefix::One, number);
                    let found = scan(view, Table::LinkedIn, &prefix, &[], usize::MAX);
                    assert_eq!(found.len(), usize::from(rows));
                }
            });
        })
    };
    assert_eq!(rejected(0, SUFFIXES), 0, "they are there");
    // The false positive rate is about 1%.
    assert!(rejected(FRONTS, 0) > SOUGHT as u64 * 9 / 10);
}
