//! Fuzz checks of the repair of RocksDB's write-ahead logs.
//!
//! Random bytes have no valid checksums, so most inputs describe a log and one fault instead:
//!
//! ```text
//! fault (1 byte), position (3), extent (1), then for each write: length (2), content byte (1)
//! ```

use std::fs;
use std::path::Path;

use crc_fast::{CrcAlgorithm, checksum};
use roadstead_fuzzing::Parser;

use super::torn;

// The format is restated from RocksDB's `db/log_format.h`, independently of the code under test.
const BLOCK: usize = 32 << 10;
const HEADER: usize = 7;
const SECTOR: usize = 512;
const WRITES_MAX: usize = 8;

const TRUNCATION: u8 = 0;
/// Zeros from the start of a sector.
const LOST_SECTORS: u8 = 1;
/// Zeros from the end of a write, whose sector an earlier sync stored.
const LOST_WRITE: u8 = 2;
const BIT_FLIP: u8 = 3;
/// The rest of the input is the log itself.
const RAW: u8 = 4;

roadstead_fuzzing::parsers! {
    fuzz_torn_logs: LOGS,
}

const LOGS: Parser = Parser {
    seeds,
    check: |input| {
        check(
            tempfile::tempdir().expect("a temporary directory").path(),
            input,
        )
    },
};

/// Returns an input for each kind of fault.
fn seeds() -> Vec<Vec<u8>> {
    let writes = [200, 0, 1, 0, 130, 2, 0, 3, 3];
    let faults = [TRUNCATION, LOST_SECTORS, LOST_WRITE, BIT_FLIP];
    let described = faults.map(|fault| [&[fault, 0, 4, 0, 1][..], &writes].concat());
    let raw = [vec![RAW], Log::new(1, &writes[..3]).bytes].concat();
    // The second record's header spans two sectors, or would span two blocks.
    let straddling = [[235, 1], [233, 127]]
        .map(|[low, high]| vec![BIT_FLIP, 20, 2, 0, 0, low, high, 1, 21, 0, 1]);
    described
        .into_iter()
        .chain(straddling)
        .chain([raw])
        .collect()
}

/// Repairs a log in the empty `directory` and asserts what must survive. Returns whether the input
/// is well-formed.
fn check(directory: &Path, input: &[u8]) -> bool {
    let (fault, position, extent, writes) = match input {
        [RAW, log @ ..] => {
            repair(directory, log);
            return true;
        }
        [fault @ ..RAW, low, middle, high, extent, writes @ ..] if writes.len() >= 3 => {
            let position = u32::from_le_bytes([*low, *middle, *high, 0]);
            (*fault, position as usize, usize::from(*extent), writes)
        }
        _ => return false,
    };
    let log = Log::new(1, writes);
    let damaged = log.damage(fault, position % (log.bytes.len() + 1), extent);
    let repaired = repair(directory, &damaged);
    let intact = common_prefix(&log.bytes, &damaged);
    let survivors = log.ends.iter().take_while(|end| **end <= intact);
    assert!(
        survivors.last().is_none_or(|end| *end <= repaired.len()),
        "a write was lost"
    );
    if fault != BIT_FLIP {
        assert!(log.bytes.starts_with(&repaired), "a gap remains");
    } else if damaged.get(intact) != Some(&0) && !log.has_zero_content {
        // Acknowledged writes may follow, so RocksDB must get to refuse the log.
        assert!(repaired == damaged, "corruption was mistaken for a gap");
    }
    let next = Log::new(log.ends.len() as u64 + 1, &[0, 0, 1]);
    fs::write(directory.join("000002.log"), next.bytes).expect("a writable directory");
    let is_gapless = torn::is_gapless(directory).expect("readable logs");
    // A flipped bit in the padding of a block loses nothing.
    assert!(is_gapless == (intact == log.bytes.len()) || fault == BIT_FLIP);
    true
}

/// Compares whole sectors first, because an instrumented loop over bytes would dominate the run.
fn common_prefix(left: &[u8], right: &[u8]) -> usize {
    let sectors = left
        .as_chunks::<SECTOR>()
        .0
        .iter()
        .zip(right.as_chunks::<SECTOR>().0);
    let start = SECTOR * sectors.take_while(|(a, b)| a == b).count();
    let bytes = left[start..].iter().zip(&right[start..]);
    start + bytes.take_while(|(a, b)| a == b).count()
}

/// Returns the repaired log. What was cut off must be kept, and a second repair must do nothing.
fn repair(directory: &Path, log: &[u8]) -> Vec<u8> {
    let path = directory.join("000001.log");
    fs::write(directory.join("CURRENT"), "MANIFEST-000001\n").expect("a writable directory");
    fs::write(&path, log).expect("a writable directory");
    let [first, second] = [(); 2].map(|()| {
        torn::repair(directory).expect("a repair never fails on content");
        fs::read(&path).expect("the log remains")
    });
    let removed = fs::read(directory.join("torn")).unwrap_or_default();
    assert!(first == second && [first, removed].concat() == log);
    second
}

#[derive(Default)]
struct Log {
    bytes: Vec<u8>,
    /// The offset after each write.
    ends: Vec<usize>,
    /// Written zeros cannot be told from a gap if their record is also corrupt.
    has_zero_content: bool,
}

impl Log {
    /// Encodes writes of one row each, numbered from `first`.
    fn new(first: u64, writes: &[u8]) -> Self {
        let mut log = Self::default();
        let writes = writes.as_chunks().0.iter().take(WRITES_MAX);
        for (sequence, &[low, high, byte]) in (first..).zip(writes) {
            let content = vec![byte; 1 + usize::from(u16::from_le_bytes([low, high]))];
            log.append(&[&sequence.to_le_bytes()[..], &1_u32.to_le_bytes(), &content].concat());
            log.has_zero_content |= byte == 0;
        }
        log
    }

    fn append(&mut self, mut write: &[u8]) {
        let mut is_first = true;
        while !write.is_empty() {
            if BLOCK - self.bytes.len() % BLOCK < HEADER {
                self.bytes
                    .resize(self.bytes.len().next_multiple_of(BLOCK), 0);
            }
            let capacity = BLOCK - self.bytes.len() % BLOCK - HEADER;
            let (fragment, rest) = write.split_at(write.len().min(capacity));
            let kind = match (is_first, rest.is_empty()) {
                (true, true) => 1,
                (true, false) => 2,
                (false, false) => 3,
                (false, true) => 4,
            };
            let checked = [&[kind], fragment].concat();
            let sum = checksum(CrcAlgorithm::Crc32Iscsi, &checked) as u32;
            let masked = sum.rotate_right(15).wrapping_add(0xa282_ead8);
            self.bytes.extend(masked.to_le_bytes());
            self.bytes.extend((fragment.len() as u16).to_le_bytes());
            self.bytes.extend_from_slice(&checked);
            (write, is_first) = (rest, false);
        }
        self.ends.push(self.bytes.len());
    }

    fn damage(&self, fault: u8, position: usize, extent: usize) -> Vec<u8> {
        let mut bytes = self.bytes.clone();
        let mut erase = |start: usize| {
            let end = (start / SECTOR + 1 + extent) * SECTOR;
            bytes[start..end.min(self.bytes.len())].fill(0);
        };
        match fault {
            TRUNCATION => bytes.truncate(position),
            LOST_SECTORS => erase(position - position % SECTOR),
            LOST_WRITE => erase(self.ends[position % self.ends.len()]),
            _ => bytes[position % self.bytes.len()] ^= 1 << (extent % 8),
        }
        bytes
    }
}

#[test]
fn each_fault_is_repaired_at_many_positions() {
    for mut seed in seeds() {
        for position in (0..140).step_by(7) {
            seed[2] = position;
            assert!(check(tempfile::tempdir().unwrap().path(), &seed));
        }
    }
}

#[test]
fn a_checksum_byte_that_is_zero_by_chance_is_no_gap() {
    // The second record starts in the last byte of the first sector.
    let writes = |byte| [235, 1, 1, 21, 0, byte, 9, 0, 1];
    let (zero, nonzero) = (writes(131), writes(132));
    let log = Log::new(1, &zero);
    assert_eq!((log.ends[0], log.bytes[SECTOR - 1]), (SECTOR - 1, 0));
    assert_ne!(Log::new(1, &nonzero).bytes[SECTOR - 1], 0);
    for input in [
        [&[BIT_FLIP, 20, 2, 0, 0][..], &zero].concat(),
        [&[LOST_WRITE, 0, 0, 0, 0][..], &nonzero].concat(),
        [&[LOST_WRITE, 0, 0, 0, 1][..], &nonzero].concat(),
    ] {
        assert!(check(tempfile::tempdir().unwrap().path(), &input));
    }
}
