//! Direct I/O for large uploads.
//!
//! A buffered write makes the kernel allocate, fill and later write back a page for every 4 KiB,
//! which costs more CPU time than hashing the data. A direct write sends an aligned buffer to the
//! disk, and the buffer is then used again. It still needs an fsync to be durable.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use bytes::{Buf, Bytes};
use memmap2::{Advice, MmapMut};
use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl, statfs};
use rustix::io::Errno;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::{
    DIRECT_BATCH_BYTES, DIRECT_BLOCK_BYTES, DIRECT_UNUSED_MAX, DIRECT_UPLOADS_MAX,
};
use crate::mutex::lock;

/// The `statfs` types of ext4 and XFS. On network and FUSE file systems, each direct write would
/// wait for a round trip, and copy-on-write file systems would skip compression.
const FILE_SYSTEMS: [u32; 2] = [0xEF53, 0x5846_5342];

/// Returns the permits for direct I/O under `root`. There are none on other file systems.
pub(super) fn permits(root: &Path) -> Semaphore {
    let kind = statfs(root).ok().and_then(|it| it.f_type.try_into().ok());
    let is_suitable = kind.is_some_and(|kind: u32| FILE_SYSTEMS.contains(&kind));
    Semaphore::new(if is_suitable { DIRECT_UPLOADS_MAX } else { 0 })
}

/// Memory for the next buffers, because the kernel would clear every page of new ones. Poisoning is
/// harmless: every change is a single step.
static UNUSED: Mutex<Vec<MmapMut>> = Mutex::new(Vec::new());

/// Returns memory in which a buffer can be one huge page. The disk then gets one segment instead of
/// 512, which a virtual one writes twice as fast. Only that page is ever touched.
fn map() -> Option<MmapMut> {
    let memory = MmapMut::map_anon(2 * DIRECT_BATCH_BYTES).ok()?;
    // The call fails on a kernel that has no huge pages.
    let _ = memory.advise(Advice::HugePage);
    Some(memory)
}

/// The buffers of one upload: one is filled while the other is written.
#[derive(Debug)]
pub(super) struct Buffers {
    _permit: OwnedSemaphorePermit,
}

impl Buffers {
    /// Returns `None` if no permit is available.
    pub(super) fn acquire(permits: &Arc<Semaphore>) -> Option<Arc<Self>> {
        Some(Arc::new(Self {
            _permit: Arc::clone(permits).try_acquire_owned().ok()?,
        }))
    }

    /// Returns an empty buffer, or `None` if no memory is available.
    pub(super) fn take(self: &Arc<Self>) -> Option<Buffer> {
        let unused = lock(&UNUSED).pop();
        let memory = unused.or_else(map)?;
        Some(Buffer {
            start: memory.as_ptr().align_offset(DIRECT_BATCH_BYTES),
            memory,
            length: 0,
            _owner: Arc::clone(self),
        })
    }
}

/// Bytes to write at an aligned position.
#[derive(Debug)]
pub(super) struct Buffer {
    memory: MmapMut,
    /// The offset of the first byte in `memory`.
    start: usize,
    length: usize,
    _owner: Arc<Buffers>,
}

impl Buffer {
    pub(super) fn bytes(&self) -> &[u8] {
        &self.memory[self.start..][..self.length]
    }

    pub(super) fn is_full(&self) -> bool {
        self.length == DIRECT_BATCH_BYTES
    }

    /// Moves as many bytes as fit from the start of `chunk`.
    pub(super) fn fill(&mut self, chunk: &mut Bytes) {
        let end = DIRECT_BATCH_BYTES.min(self.length + chunk.len());
        chunk.copy_to_slice(&mut self.memory[self.start..][self.length..end]);
        self.length = end;
    }

    /// Tries to write the buffer directly, and returns the bytes that remain for a buffered write.
    /// No other write to the file may be in progress.
    pub(super) fn write(&self, file: &File, position: u64) -> io::Result<&[u8]> {
        let flags = fcntl_getfl(file)?;
        let blocks = &self.bytes()[..self.length - self.length % DIRECT_BLOCK_BYTES];
        if blocks.is_empty() || fcntl_setfl(file, flags | OFlags::DIRECT).is_err() {
            return Ok(self.bytes());
        }
        let written = rustix::io::pwrite(file, blocks, position);
        fcntl_setfl(file, flags)?;
        match written {
            Ok(written) => Ok(&self.bytes()[written..]),
            // `EINVAL` means that the device needs another alignment.
            Err(Errno::INVAL | Errno::INTR) => Ok(self.bytes()),
            Err(error) => Err(error.into()),
        }
    }

    /// Keeps the memory for another buffer.
    pub(super) fn recycle(self) {
        let mut unused = lock(&UNUSED);
        if unused.len() < DIRECT_UNUSED_MAX {
            unused.push(self.memory);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn a_buffer_is_one_huge_page() {
        let buffers = Buffers::acquire(&Arc::new(Semaphore::new(1))).unwrap();
        let mut buffer = buffers.take().unwrap();
        buffer.fill(&mut Bytes::from(vec![7; 3 << 20]));
        let bytes = buffer.bytes();
        assert_eq!(
            (bytes.as_ptr().addr() % (2 << 20), bytes.len()),
            (0, 2 << 20)
        );
    }

    #[test]
    fn rejected_direct_write_is_left_for_a_buffered_write() {
        let whole = Bytes::from(vec![7; DIRECT_BATCH_BYTES]);
        let buffers = Buffers::acquire(&Arc::new(Semaphore::new(1))).unwrap();
        let mut buffer = buffers.take().unwrap();
        buffer.fill(&mut whole.slice(..));
        let file = tempfile::NamedTempFile::new().unwrap();
        // Disks reject this position.
        let rest = buffer.write(file.as_file(), 1).unwrap();
        let position = 1 + whole.len() - rest.len();
        file.as_file().write_all_at(rest, position as u64).unwrap();
        assert!(std::fs::read(file.path()).unwrap()[1..] == whole[..]);
    }
}
