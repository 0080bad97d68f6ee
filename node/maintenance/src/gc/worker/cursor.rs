//! Cursors and time slices, with which a worker goes through a queue in several turns.

use tokio::time::Instant;

use super::Run;
use crate::gc::limits::COLLECTION_TURN;

/// A position in a time-ordered queue. The upper bound is fixed by the first turn. Otherwise a
/// queue that grows faster than it is processed would never end, and its start would never be
/// revisited.
#[derive(Debug, Clone)]
pub(crate) struct Cursor {
    pub(crate) from: Vec<u8>,
    pub(crate) until_ms: u64,
}

impl Cursor {
    /// Returns the cursor for the next step: the saved one, or the start of the queue. The upper
    /// bound is lowered to `until_ms`, which spares items that an increased delay now protects.
    pub(crate) fn next(cursor: Option<Self>, until_ms: u64) -> Self {
        let from = Vec::new();
        cursor.map_or(Self { from, until_ms }, |cursor| Self {
            until_ms: cursor.until_ms.min(until_ms),
            ..cursor
        })
    }
}

/// The time slice that a worker spends on one queue. A dry run has no time limit.
#[derive(Debug)]
pub(crate) struct Turn {
    deadline: Option<Instant>,
}

impl Turn {
    pub(crate) fn begin(run: Run) -> Self {
        let deadline = (!run.is_dry).then(|| Instant::now() + COLLECTION_TURN);
        Self { deadline }
    }

    pub(crate) fn is_over(&self) -> bool {
        self.deadline
            .is_some_and(|deadline| Instant::now() >= deadline)
    }
}
