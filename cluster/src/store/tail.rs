//! Keeps the newest log entries in memory.
//!
//! Raft reads each entry again to apply it, and the leader once more for each follower. This saves
//! a RocksDB iterator and the decoding for those reads.

use std::collections::VecDeque;
use std::ops::Range;

use crate::consensus::Entry;
use crate::limits::{LOG_TAIL_BYTES_MAX, LOG_TAIL_ENTRIES_MAX};

/// Consecutive entries that are also in the database, each with its encoded size.
#[derive(Debug, Default)]
pub(super) struct Tail {
    entries: VecDeque<(Entry, usize)>,
    bytes: usize,
}

impl Tail {
    /// Adds an entry that was written, and evicts the oldest entries above the limits.
    pub(super) fn push(&mut self, entry: Entry, bytes: usize) {
        let last = self.entries.back();
        if last.is_some_and(|(last, _)| last.log_id.index + 1 != entry.log_id.index) {
            self.clear();
        }
        self.entries.push_back((entry, bytes));
        self.bytes += bytes;
        while (self.bytes > LOG_TAIL_BYTES_MAX || self.entries.len() > LOG_TAIL_ENTRIES_MAX)
            && let Some((_, bytes)) = self.entries.pop_front()
        {
            self.bytes -= bytes;
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Returns the entries of `range`, or `None` unless all of them are here.
    pub(super) fn get(&self, range: Range<u64>) -> Option<Vec<Entry>> {
        let first = self.entries.front()?.0.log_id.index;
        let position = |index: u64| usize::try_from(index.checked_sub(first)?).ok();
        let (start, end) = (position(range.start)?, position(range.end)?);
        (start <= end && end <= self.entries.len()).then(|| {
            let found = self.entries.range(start..end);
            found.map(|(entry, _)| entry.clone()).collect()
        })
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;
    use roadstead_proto::rpc::raft;

    use super::*;
    use crate::consensus::decode_log_id;

    fn push(tail: &mut Tail, term: u64, indexes: Range<u64>, bytes: usize) {
        for index in indexes {
            let log_id = decode_log_id(&raft::LogId { term, index });
            let payload = EntryPayload::Blank;
            tail.push(Entry { log_id, payload }, bytes);
        }
    }

    fn terms(tail: &Tail, range: Range<u64>) -> Option<Vec<u64>> {
        let entries = tail.get(range)?.into_iter();
        Some(entries.map(|it| it.log_id.leader_id.term).collect())
    }

    #[test]
    fn only_complete_ranges_are_served() {
        let mut tail = Tail::default();
        push(&mut tail, 1, 5..7, 1);
        push(&mut tail, 2, 7..8, 1);
        assert_eq!(terms(&tail, 6..8), Some(vec![1, 2]));
        assert_eq!((terms(&tail, 4..6), terms(&tail, 6..9)), (None, None));
    }

    #[test]
    fn overwritten_entries_are_not_served() {
        let mut tail = Tail::default();
        push(&mut tail, 1, 5..8, 1);
        push(&mut tail, 2, 6..7, 1);
        assert_eq!(terms(&tail, 6..7), Some(vec![2]));
        assert_eq!(terms(&tail, 7..8), None);
    }

    #[test]
    fn entries_and_bytes_are_bounded() {
        let mut tail = Tail::default();
        push(&mut tail, 1, 0..LOG_TAIL_ENTRIES_MAX as u64 + 1, 1);
        assert_eq!(tail.entries.len(), LOG_TAIL_ENTRIES_MAX);
        push(&mut tail, 2, 0..3, LOG_TAIL_BYTES_MAX / 2);
        assert_eq!(tail.entries.len(), 2);
        push(&mut tail, 2, 3..4, LOG_TAIL_BYTES_MAX + 1);
        assert_eq!((tail.entries.len(), tail.bytes), (0, 0));
    }
}
