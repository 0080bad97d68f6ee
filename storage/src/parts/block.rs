//! Byte buffers in their own memory mappings, which return to the operating system when dropped.
//!
//! Parts are megabytes in size and short-lived. An allocator keeps freed memory in per-thread
//! arenas, so the process would use several times as much memory as its uploads hold.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use memmap2::{Advice, MmapMut};

use crate::limits::{BLOCK_BYTES_FIRST, BLOCK_BYTES_GROWN};

/// A growable byte buffer. Unused capacity takes no physical memory.
#[derive(Debug, Default)]
pub(super) struct Block {
    // `None` until capacity is first reserved.
    map: Option<MmapMut>,
    length: usize,
}

impl Block {
    pub(super) fn len(&self) -> usize {
        self.length
    }

    fn capacity(&self) -> usize {
        self.map.as_ref().map_or(0, |map| map.len())
    }

    /// Grows the total capacity to at least `bytes`.
    ///
    /// # Errors
    ///
    /// Fails if the system is out of memory. The block is then unchanged.
    fn ensure_capacity(&mut self, bytes: usize) -> io::Result<()> {
        if bytes > self.capacity() {
            let capacity = if bytes <= BLOCK_BYTES_FIRST {
                BLOCK_BYTES_FIRST
            } else {
                bytes.saturating_mul(2).max(BLOCK_BYTES_GROWN)
            };
            let mut map = MmapMut::map_anon(capacity)?;
            // A huge page would take memory that the budget does not count. The call fails on a
            // kernel that has no huge pages.
            let _ = map.advise(Advice::NoHugePage);
            map[..self.length].copy_from_slice(self.as_ref());
            self.map = Some(map);
        }
        Ok(())
    }

    /// Appends bytes, growing the capacity if necessary.
    pub(super) fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        let end = self.length + bytes.len();
        self.ensure_capacity(end)?;
        if let Some(map) = &mut self.map {
            map[self.length..end].copy_from_slice(bytes);
            self.length = end;
        }
        Ok(())
    }

    /// Inserts chunks before the contents, growing the capacity if necessary.
    pub(super) fn prepend(&mut self, chunks: &[Bytes]) -> io::Result<()> {
        let added: usize = chunks.iter().map(Bytes::len).sum();
        self.ensure_capacity(self.length + added)?;
        if let Some(map) = &mut self.map {
            map.copy_within(..self.length, added);
            let mut start = 0;
            for chunk in chunks {
                map[start..start + chunk.len()].copy_from_slice(chunk);
                start += chunk.len();
            }
            self.length += added;
        }
        Ok(())
    }

    /// Discards the contents and keeps their memory.
    pub(super) fn clear(&mut self) {
        self.length = 0;
    }
}

impl AsRef<[u8]> for Block {
    fn as_ref(&self) -> &[u8] {
        self.map.as_ref().map_or(&[], |map| &map[..self.length])
    }
}

/// Returns the contents of a block without copying, for readers that may outlive its owner.
pub(super) fn shared(block: &Arc<Block>) -> Bytes {
    struct Reader(Arc<Block>);
    impl AsRef<[u8]> for Reader {
        fn as_ref(&self) -> &[u8] {
            self.0.as_ref().as_ref()
        }
    }
    Bytes::from_owner(Reader(Arc::clone(block)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growing_preserves_the_contents() {
        let mut block = Block::default();
        let mut expected = Vec::new();
        for number in 0..40_u8 {
            let chunk = vec![number; usize::from(number) * 3331];
            block.push(&chunk).unwrap();
            expected.extend_from_slice(&chunk);
            assert!(block.as_ref() == expected);
        }
        assert_eq!(block.len(), expected.len());
    }

    #[test]
    fn filling_a_part_moves_the_contents_once() {
        let (mut block, chunk) = (Block::default(), [7; 1 << 16]);
        let mut capacities = Vec::new();
        while block.len() as u64 <= crate::limits::PART_BYTES_DEFAULT {
            block.push(&chunk).unwrap();
            capacities.push(block.capacity());
        }
        capacities.dedup();
        assert_eq!(capacities, [BLOCK_BYTES_FIRST, BLOCK_BYTES_GROWN]);
    }

    #[test]
    fn reader_keeps_the_block_alive() {
        let mut block = Block::default();
        block.push(b"abc").unwrap();
        let block = Arc::new(block);
        let reader = shared(&block);
        assert!(Arc::try_unwrap(block).is_err(), "somebody reads it");
        assert_eq!(reader, "abc");
    }

    #[test]
    fn empty_block_shares_empty_bytes() {
        let block = Arc::new(Block::default());
        assert_eq!(shared(&block), "");
    }
}
