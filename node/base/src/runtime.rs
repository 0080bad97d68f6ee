//! Concurrency building blocks: actor threads, bounded mailboxes and leader-only workers.
//!
//! Architecture invariant: actors provide concurrency, not correctness. A rule that must hold
//! across nodes is decided in `apply`. Blob data does not pass through mailboxes.

pub mod byte_rate;
pub mod leader;
pub mod limits;
pub mod mailbox;
pub mod mutex;
pub mod polling;
pub mod quorum;
pub mod task;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use actix_rt::ArbiterHandle;

/// The pool of threads that actors run on.
#[derive(Debug, Clone)]
pub struct Arbiters {
    handles: Arc<[ArbiterHandle]>,
    next: Arc<AtomicUsize>,
}

impl Arbiters {
    /// Creates a pool from `handles`, which must not be empty.
    pub fn new(handles: Vec<ArbiterHandle>) -> Self {
        assert!(!handles.is_empty(), "at least one actor thread is required");
        Self {
            handles: handles.into(),
            next: Arc::default(),
        }
    }

    /// Returns the next thread in round-robin order.
    pub fn pick(&self) -> &ArbiterHandle {
        let turn = self.next.fetch_add(1, Ordering::Relaxed);
        &self.handles[turn % self.handles.len()]
    }
}
