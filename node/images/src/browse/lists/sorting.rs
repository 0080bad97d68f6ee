//! The orders whose values take further reads for each image.

use std::time::{Duration, Instant};

use roadstead_cluster::activity;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_crash::bound;

use crate::browse::artifact::document;
use crate::browse::limits::SORT_TIMEOUT_MS;
use crate::browse::{Error, Sort};

/// Reads the sorted value of each row of one listing.
pub(crate) struct Values<'a> {
    view: &'a dyn View,
    repository: &'a str,
    sort: Sort,
    deadline: Instant,
    /// The last digest that was read, and its value. The tags of an image can share one read.
    last: (String, u64),
    is_late: bool,
}

impl<'a> Values<'a> {
    pub(crate) fn new(view: &'a dyn View, repository: &'a str, sort: Sort) -> Self {
        let timeout_ms = bound("ROADSTEAD_SORT_TIMEOUT_MS", SORT_TIMEOUT_MS);
        Self {
            view,
            repository,
            sort,
            deadline: Instant::now() + Duration::from_millis(timeout_ms),
            last: Default::default(),
            is_late: false,
        }
    }

    /// Returns whether the order needs [`Self::of`].
    pub(crate) fn are_needed(&self) -> bool {
        matches!(self.sort, Sort::Size | Sort::Pulled)
    }

    /// Returns the size or the last pull of an image. Reads are fastest in the order of digests.
    pub(crate) fn of(&mut self, digest: &str) -> Result<u64, Fault> {
        self.is_late |= Instant::now() >= self.deadline;
        if self.last.0 != digest && !self.is_late {
            let value = match self.sort {
                Sort::Size => document::size(self.view, self.repository, digest)?.unwrap_or(0),
                _ => activity::of(self.view, self.repository, digest)?.pulled_at_unix_ms,
            };
            self.last = (digest.to_owned(), value);
        }
        Ok(self.last.1)
    }

    /// Fails if the time ran out, so that some values were wrong.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if !self.is_late {
            return Ok(());
        }
        let message = "sorting this many images takes too long; filter them first";
        Err(Error::Invalid(message.to_owned()))
    }
}
