//! Runs `roadstead verify` repeatedly during the stress test.

use std::time::Duration;

use roadstead_tests::{Rng, process, wait};
use serde_json::Value;

use super::worker::{Common, count};

/// The maximum delay between two runs.
const DELAY_MAX: Duration = Duration::from_millis(500);

/// Verifies until the clients finish. Concurrent pushes and collection must not be reported as
/// damage.
pub(super) fn verify(common: &Common, mut rng: Rng) -> Result<(), String> {
    while common.is_running() {
        wait::sleep_random(&mut rng, DELAY_MAX);
        let mut command = process::command();
        command.args(["verify", "--hash", "--output", "json"]);
        command.args(["--address", &common.deleter.address]);
        let output = command.output().map_err(|error| error.to_string())?;
        let events = String::from_utf8_lossy(&output.stdout);
        let last = events.lines().last().unwrap_or_default();
        let last: Value = serde_json::from_str(last).unwrap_or_default();
        // A kill interrupted the run.
        let Some(report) = last.get("report") else {
            continue;
        };
        let damage = ["missing", "wrong_size", "wrong_hash", "marked_before"];
        if damage.iter().any(|kind| report[kind] != 0) {
            return Err(format!("found damage where there is none: {events}"));
        }
        count(&common.counts.verified);
    }
    Ok(())
}
