//! Files that clients read while a blob is still being downloaded into them.
//!
//! The pull-through cache and the blob cache share one rule: the end of a blob is withheld until its
//! digest is checked, so a client never receives a complete response with wrong content.

pub mod limits;

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use bytes::Bytes;

use self::limits::{READ_BYTES, WITHHELD_BYTES};

/// Returns the offset up to which an unverified blob of `size` bytes may be read.
pub fn released(size: u64, written: u64) -> u64 {
    size.saturating_sub(WITHHELD_BYTES).min(written)
}

/// Reads one chunk from the start of `range`. Blocks on the disk.
pub fn read_chunk(file: &File, range: Range<u64>) -> io::Result<Bytes> {
    let mut data = vec![0; (range.end - range.start).min(READ_BYTES) as usize];
    file.read_exact_at(&mut data, range.start)?;
    Ok(data.into())
}
