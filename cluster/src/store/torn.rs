//! What a loss of power leaves of RocksDB's own logs: they are cut off where they are torn, and one
//! that begins behind something lost is noticed.
//!
//! A file system may keep the length of a file and lose pages of what was not synced, which then
//! read as zeros. RocksDB cuts off a record that the end of the file has cut short. A record with
//! such a hole it takes for damage and does not open, and a hole that begins between two records
//! it passes over: what comes behind would follow on what is lost.
//!
//! An fsync covers everything before it, so nobody was promised what begins with a hole. What is
//! cut off is kept beside the logs all the same: a disk may lose what it had. Other damage is left
//! for RocksDB to refuse: there may be promises behind it.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};

use crc_fast::{CrcAlgorithm, checksum};

// The format is that of RocksDB's `db/log_format.h`: blocks, in each of them records that begin
// with a checksum, a length and a type. A write is one record, or several that follow each other.
const BLOCK: usize = 32 << 10;
const HEADER: usize = 7;
const WHOLE: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;

/// What each write begins with (`db/write_batch.cc`): the number of its first row, and how many
/// there are.
const WRITE_HEADER: usize = 12;

/// What a disk writes whole or not at all, so that a hole goes on to the end of one.
const SECTOR: usize = 512;

/// The file that keeps what was cut off last.
const TORN: &str = "torn";

/// Mends the folder of a closed database, if there is one: the list of its tables, and the newest
/// write-ahead log that holds a write, with the empty ones behind it. Older logs are synced before
/// anything in a newer one is promised: a hole in them may be damage, and is left for RocksDB to
/// refuse.
pub(crate) fn mend(folder: &Path) -> io::Result<()> {
    let current = match fs::read_to_string(folder.join("CURRENT")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        current => current?,
    };
    let tables = folder.join(current.trim());
    // One that is missing is RocksDB's to complain of.
    if tables.exists() {
        mend_log(&tables)?;
    }
    for log in write_ahead_logs(folder)?.iter().rev() {
        if mend_log(log)?.is_some() {
            break;
        }
    }
    Ok(())
}

/// Whether each write-ahead log of a closed database begins where the one before it ends.
///
/// RocksDB syncs a log that it has ended a little after it has begun the next. A loss of power
/// between the two may leave the next one and not the former or its end, which nobody notices who
/// reads them one after the other. It does not begin another log while one holds no write.
pub(crate) fn is_gapless(folder: &Path) -> io::Result<bool> {
    let logs = write_ahead_logs(folder)?;
    let logs = logs.iter().map(|log| Ok(Contents::read(log)?.rows));
    let logs = logs.collect::<io::Result<Vec<_>>>()?;
    Ok(logs.windows(2).all(|pair| match pair {
        [Some(former), Some(next)] => former.end == next.start,
        [None, Some(_)] => false,
        _ => true,
    }))
}

/// What a log holds, up to the first record that is not as it was written.
#[derive(Default)]
struct Contents {
    /// The numbers of the rows written; `None` where there is no write. It says nothing of the list
    /// of tables, whose records are no writes.
    rows: Option<Range<u64>>,
    /// Where the record begins that has a hole, if that is what has ended it.
    torn_at: Option<u64>,
}

impl Contents {
    fn read(log: &Path) -> io::Result<Self> {
        let mut log = File::open(log)?;
        let (mut block, mut position) = (Vec::with_capacity(BLOCK), 0);
        let (mut contents, mut head) = (Self::default(), Vec::new());
        while log.by_ref().take(BLOCK as u64).read_to_end(&mut block)? > 0 {
            let mut records = Records::new(&block);
            for (kind, part) in records.by_ref() {
                if matches!(kind, WHOLE | FIRST) {
                    head.clear();
                }
                if matches!(kind, WHOLE | FIRST | MIDDLE | LAST) {
                    let missing = WRITE_HEADER - head.len();
                    head.extend_from_slice(&part[..part.len().min(missing)]);
                }
                if matches!(kind, WHOLE | LAST) {
                    contents.add_write(&head);
                }
            }
            if let Some(at) = records.broken_at() {
                contents.torn_at = is_torn(&block, at).then_some(position + at as u64);
                break;
            }
            position += block.len() as u64;
            block.clear();
        }
        Ok(contents)
    }

    fn add_write(&mut self, head: &[u8]) {
        if let Some((first, count)) = head.split_first_chunk()
            && let Ok(count) = count.try_into()
        {
            let first = u64::from_le_bytes(*first);
            let end = first.saturating_add(u32::from_le_bytes(count).into());
            let start = self.rows.as_ref().map_or(first, |rows| rows.start);
            self.rows = Some(start..end);
        }
    }
}

/// By their age, the oldest first.
fn write_ahead_logs(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut logs = Vec::new();
    for file in fs::read_dir(folder)? {
        let path = file?.path();
        let number = path
            .file_stem()
            .and_then(|stem| stem.to_str()?.parse().ok());
        let is_log = path.extension().is_some_and(|extension| extension == "log");
        let number: Option<u64> = number.filter(|_| is_log);
        logs.extend(number.map(|number| (number, path)));
    }
    logs.sort();
    Ok(logs.into_iter().map(|(_, path)| path).collect())
}

/// Cuts a log off where it is torn, and returns the numbers of the rows that it holds.
fn mend_log(path: &Path) -> io::Result<Option<Range<u64>>> {
    let contents = Contents::read(path)?;
    if let Some(length) = contents.torn_at {
        cut(path, length)?;
    }
    Ok(contents.rows)
}

fn cut(path: &Path, length: u64) -> io::Result<()> {
    let mut log = File::options().read(true).write(true).open(path)?;
    log.seek(SeekFrom::Start(length))?;
    let kept = path.with_file_name(TORN);
    let bytes = io::copy(&mut log, &mut File::create(&kept)?)?;
    tracing::warn!(
        path = %path.display(),
        bytes,
        kept = %kept.display(),
        "truncating a write-ahead log at a gap in unsynced data, probably caused by a power \
         failure"
    );
    log.set_len(length)?;
    log.sync_all()
}

/// The records of a block with their kinds, up to the first that is not as it was written.
struct Records<'b> {
    block: &'b [u8],
    at: usize,
}

impl<'b> Records<'b> {
    fn new(block: &'b [u8]) -> Self {
        Self { block, at: 0 }
    }

    /// Where the record begins that has ended them. Less than a header is what fills a block up, or
    /// the end of a file in the middle of one.
    fn broken_at(&self) -> Option<usize> {
        (self.at + HEADER <= self.block.len()).then_some(self.at)
    }
}

impl<'b> Iterator for Records<'b> {
    type Item = (u8, &'b [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let (sum, rest) = self.block.get(self.at..)?.split_at_checked(4)?;
        let length = length(self.block.get(self.at..self.at + HEADER)?);
        // The sum is over the kind and what follows.
        let checked = rest.get(2..HEADER - 4 + length)?;
        if masked_checksum(checked) != sum {
            return None;
        }
        self.at += HEADER + length;
        let (kind, part) = checked.split_first()?;
        Some((*kind, part))
    }
}

fn length(header: &[u8]) -> usize {
    usize::from(u16::from_le_bytes([header[4], header[5]]))
}

/// The checksum of a type and what follows it, as it is written: turned, since a log may hold logs.
fn masked_checksum(bytes: &[u8]) -> [u8; 4] {
    let sum = checksum(CrcAlgorithm::Crc32Iscsi, bytes) as u32;
    sum.rotate_right(15).wrapping_add(0xa282_ead8).to_le_bytes()
}

/// Whether the record at `at` has a hole: nothing but zeros in its part of a sector.
fn is_torn(block: &[u8], at: usize) -> bool {
    let end = (at + HEADER + length(&block[at..])).min(block.len());
    let sectors = (at / SECTOR..end.div_ceil(SECTOR)).map(|number| number * SECTOR);
    let mut parts = sectors.map(|start| &block[start.max(at)..block.len().min(start + SECTOR)]);
    parts.any(|part| part.iter().all(|byte| *byte == 0))
}
