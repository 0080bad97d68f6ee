//! Concurrency building blocks: actor threads, bounded mailboxes and leader-only workers.
//!
//! Architecture invariant: actors provide concurrency, not correctness. A rule that must hold
//! across nodes is decided in `apply`. Blob data does not pass through mailboxes.

pub(crate) mod leader;
pub(crate) mod limits;
pub(crate) mod mailbox;
pub(crate) mod polling;
pub(crate) mod quorum;

use actix_rt::ArbiterHandle;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The pool of threads that actors run on.
#[derive(Debug, Clone)]
pub(crate) struct Arbiters {
    handles: Arc<[ArbiterHandle]>,
    next: Arc<AtomicUsize>,
}

impl Arbiters {
    /// Creates a pool from `handles`, which must not be empty.
    pub(crate) fn new(handles: Vec<ArbiterHandle>) -> Self {
        assert!(!handles.is_empty(), "at least one actor thread is required");
        Self {
            handles: handles.into(),
            next: Arc::default(),
        }
    }

    /// Returns the next thread in round-robin order.
    pub(crate) fn pick(&self) -> &ArbiterHandle {
        let turn = self.next.fetch_add(1, Ordering::Relaxed);
        &self.handles[turn % self.handles.len()]
    }
}
