//! Tracks when the infrequent background work is due, by this node's monotonic clock.

use std::time::Duration;

use roadstead_storage::Backoff;
use tokio::time::Instant;

use crate::gc::limits::{REPEAT_INTERVAL, first_sweep};
use crate::gc::options::Options;
use crate::gc::{CollectionError, Run};

#[derive(Debug)]
pub(super) struct Schedule {
    // Whether a scheduled job of each kind is queued or running. Requested runs do not count.
    pub(super) is_scanning: bool,
    pub(super) is_deleting: bool,
    pub(super) is_sweeping: bool,
    uploads_due: Instant,
    manifests_due: Instant,
    sweep_due: Instant,
    sweeps_failed: u32,
    options: Options,
}

impl Schedule {
    pub(super) fn new(options: Options) -> Self {
        let now = Instant::now();
        Self {
            is_scanning: false,
            is_deleting: false,
            is_sweeping: false,
            uploads_due: now,
            manifests_due: now,
            sweep_due: now + options.sweep.min(first_sweep()),
            sweeps_failed: 0,
            options,
        }
    }

    /// Returns the optional parts of a scan that are due.
    pub(super) fn next_scan(&self) -> Run {
        let now = Instant::now();
        Run {
            uploads: now >= self.uploads_due,
            manifests: now >= self.manifests_due,
            ..Run::default()
        }
    }

    pub(super) fn is_sweep_due(&self) -> bool {
        Instant::now() >= self.sweep_due
    }

    /// Reschedules the parts of `run`: after their interval on success, and sooner on failure. A
    /// sweep lists the whole store, so its retry delay doubles each time that the store fails it.
    pub(super) fn reschedule(&mut self, run: Run, error: Option<&CollectionError>) {
        let (now, options) = (Instant::now(), &self.options);
        let next = |interval: Duration, retry: Duration| {
            now + error.map_or(interval, |_| retry.min(interval))
        };
        if run.uploads {
            self.uploads_due = next(options.purging.interval, REPEAT_INTERVAL);
        }
        if run.manifests {
            self.manifests_due = next(options.untagged_look, REPEAT_INTERVAL);
        }
        if run.sweep {
            let retry = Backoff::new(REPEAT_INTERVAL, options.sweep).delay(self.sweeps_failed);
            self.sweep_due = next(options.sweep, retry);
            match error {
                None => self.sweeps_failed = 0,
                Some(CollectionError::Store(_) | CollectionError::Undeleted(_)) => {
                    self.sweeps_failed += 1;
                }
                Some(_) => {}
            }
        }
    }
}
