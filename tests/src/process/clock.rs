//! Advances a node's clocks, so that a test need not wait for something to grow old.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use super::Registry;

impl Registry {
    /// Sets cluster time and the node's wall clock ahead, also for later starts.
    ///
    /// Ages and deadlines in the metadata follow at once. Periodic jobs keep their intervals.
    pub fn advance_clock(&self, by: Duration) {
        let text = fs::read_to_string(self.clock()).unwrap_or_default();
        let skipped = text.parse::<u128>().unwrap_or_default() + by.as_millis();
        // The node must never read an empty file, because its clocks would go back.
        let next = self.clock().with_extension("next");
        fs::write(&next, skipped.to_string()).expect("the clock can be written");
        fs::rename(next, self.clock()).expect("the clock can be replaced");
    }

    pub(super) fn clock(&self) -> PathBuf {
        self.directory().join("clock")
    }
}
