//! Recovers RocksDB's write-ahead logs after a power failure: truncates torn logs, and detects gaps
//! between logs.
//!
//! A file system may keep a file's length but lose unsynced pages, which then read as zeros.
//! RocksDB truncates a record that is cut short by the end of the file. However, it treats a record
//! with such a hole as corruption and refuses to open. It also skips a hole that begins between two
//! records, and so would apply later writes on top of lost ones.
//!
//! An fsync covers all earlier writes, so nothing from a hole onward was acknowledged. The
//! truncated data is still saved next to the logs, because a disk may lose synced data. Other
//! damage is left for RocksDB to reject, because acknowledged writes may follow it.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};

use crc_fast::{CrcAlgorithm, checksum};

// The format is defined in RocksDB's `db/log_format.h`. A log consists of blocks of records, and
// each record begins with a checksum, a length and a type. A write is one record or several
// consecutive ones.
const BLOCK: usize = 32 << 10;
const HEADER: usize = 7;
const WHOLE: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;

/// The size of a write batch's header (`db/write_batch.cc`): the sequence number of its first row,
/// and the row count.
const WRITE_HEADER: usize = 12;

/// The unit that a disk writes atomically. A hole therefore extends to the end of a sector.
const SECTOR: usize = 512;

/// The file that keeps the most recently truncated data.
const TORN: &str = "torn";

/// Repairs the closed database in `directory`, if there is one. It checks the `MANIFEST`, the
/// newest write-ahead log that contains a write, and any empty logs after it. Older logs are synced
/// before a write in a newer one is acknowledged, so a hole in them may be damage and is left for
/// RocksDB to reject.
pub(crate) fn repair(directory: &Path) -> io::Result<()> {
    let current = match fs::read_to_string(directory.join("CURRENT")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        current => current?,
    };
    let tables = directory.join(current.trim());
    // RocksDB reports a missing `MANIFEST` itself.
    if tables.exists() {
        repair_log(&tables)?;
    }
    for log in write_ahead_logs(directory)?.iter().rev() {
        if repair_log(log)?.is_some() {
            break;
        }
    }
    Ok(())
}

/// Returns whether each write-ahead log of a closed database begins where the previous one ends.
///
/// RocksDB syncs a finished log shortly after it starts the next. A power failure in between may
/// keep the new log and lose all or the end of the previous one, which a sequential replay does not
/// detect. RocksDB never starts a new log while the current one is empty.
pub(crate) fn is_gapless(directory: &Path) -> io::Result<bool> {
    let logs = write_ahead_logs(directory)?;
    let logs = logs.iter().map(|log| Ok(Contents::read(log)?.rows));
    let logs = logs.collect::<io::Result<Vec<_>>>()?;
    Ok(logs.windows(2).all(|pair| match pair {
        [Some(former), Some(next)] => former.end == next.start,
        [None, Some(_)] => false,
        _ => true,
    }))
}

/// A summary of a log, up to its first invalid record.
#[derive(Default)]
struct Contents {
    /// The sequence numbers of the written rows, or `None` if the log contains no write.
    /// Meaningless for the `MANIFEST`, whose records are not write batches.
    rows: Option<Range<u64>>,
    /// The offset of the first invalid record, if that record has a hole.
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

/// Returns the paths of the write-ahead logs, oldest first.
fn write_ahead_logs(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut logs = Vec::new();
    for file in fs::read_dir(directory)? {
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

/// Truncates a log where it is torn, and returns the sequence numbers of its rows.
fn repair_log(path: &Path) -> io::Result<Option<Range<u64>>> {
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

/// Iterates over the type and payload of each record in a block, up to the first invalid one.
struct Records<'b> {
    block: &'b [u8],
    at: usize,
}

impl<'b> Records<'b> {
    fn new(block: &'b [u8]) -> Self {
        Self { block, at: 0 }
    }

    /// Returns the offset of the invalid record that ended the iteration. A remainder shorter than
    /// a header is block padding or the end of the file.
    fn broken_at(&self) -> Option<usize> {
        (self.at + HEADER <= self.block.len()).then_some(self.at)
    }
}

impl<'b> Iterator for Records<'b> {
    type Item = (u8, &'b [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let (sum, rest) = self.block.get(self.at..)?.split_at_checked(4)?;
        let length = length(self.block.get(self.at..self.at + HEADER)?);
        // The checksum covers the type and the payload.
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

/// Returns the checksum of a type and payload in its stored form. RocksDB masks checksums, because
/// a payload may itself contain checksums.
fn masked_checksum(bytes: &[u8]) -> [u8; 4] {
    let sum = checksum(CrcAlgorithm::Crc32Iscsi, bytes) as u32;
    sum.rotate_right(15).wrapping_add(0xa282_ead8).to_le_bytes()
}

/// Returns whether the record at `at` has a hole: a sector that is all zeros, not counting bytes
/// before the record.
fn is_torn(block: &[u8], at: usize) -> bool {
    let end = (at + HEADER + length(&block[at..])).min(block.len());
    let sectors = (at / SECTOR..end.div_ceil(SECTOR)).map(|number| number * SECTOR);
    let parts = sectors.map(|start| &block[start.max(at)..block.len().min(start + SECTOR)]);
    // A first sector that holds only part of the checksum may be zero by chance. Its loss explains
    // the mismatch only if the rest of the checksum is correct.
    let lead = SECTOR - at % SECTOR;
    let is_damaged_later = lead < 4
        && masked_checksum(&block[at + HEADER - 1..end])[lead..] != block[at + lead..at + 4];
    let mut parts = parts.skip(usize::from(is_damaged_later));
    parts.any(|part| part.iter().all(|byte| *byte == 0))
}
